//! This node, as every part of the service needs it: its store, its clock, and whether it can serve
//! a request now. It knows no other part.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    thread::available_parallelism,
    time::Duration,
};

use grapevine_access::LimitKind;
use grapevine_cluster::{ClusterView, Member, MemberList, registry::Registry};
use grapevine_crdt::raw::ReplicaId;
use grapevine_data::{Caller, Features, LongReads, ServiceError};
use grapevine_model::{Origin, Role};
use grapevine_positions::Checkpoints;
use grapevine_secret::Keyring;
use grapevine_store::Store;
use grapevine_util::{clock::WallClock, future::BoxFuture};
use prometheus_client::metrics::counter::Counter;
use tokio::{
    sync::{RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

/// The maximum wait for a node that has just started to catch up.
const MAX_CATCH_UP_WAIT: Duration = Duration::from_secs(30);
/// The pause between two checks whether the node has caught up.
const CATCH_UP_CHECK_PERIOD: Duration = Duration::from_millis(50);

/// The node on which the service runs. Its fields check no access rights.
pub struct LocalNode {
    /// The partitions that this node has.
    pub store: Store,
    /// The members, and whether this node is in contact with them.
    pub cluster: Arc<dyn ClusterView>,
    /// The checkpoints, to which the positions of clients refer.
    pub checkpoints: Arc<Checkpoints>,
    /// The features with which this node was started.
    pub features: Features,
    /// The cluster secrets, or the key of this leaf.
    pub keyring: Keyring,
    /// The threads for lists, and for other reads that block.
    pub long_reads: Arc<LongReads>,
    /// Cancelled when listeners and waiting requests must end.
    pub closing: CancellationToken,
    /// The time of day. It can jump, so deletions by age use the confirmed clock of the store.
    pub clock: Arc<dyn WallClock>,
    /// Writes in progress hold it for reading. A node that leaves its cluster holds it for writing,
    /// so no write is acknowledged that the others do not get.
    writing: RwLock<()>,
    pub(crate) schema_refusals: Counter,
}

impl LocalNode {
    /// `clock` is the time of day, which decides when values expire.
    #[must_use]
    pub fn new(
        store: Store,
        cluster: Arc<dyn ClusterView>,
        checkpoints: Arc<Checkpoints>,
        features: Features,
        keyring: Keyring,
        clock: Arc<dyn WallClock>,
    ) -> Self {
        Self {
            long_reads: Arc::new(LongReads::new(cores())),
            writing: RwLock::new(()),
            schema_refusals: Counter::default(),
            closing: CancellationToken::new(),
            store,
            cluster,
            checkpoints,
            features,
            keyring,
            clock,
        }
    }

    /// Returns the id of this node's store, by which other nodes call it.
    #[must_use]
    pub fn store_id(&self) -> Uuid {
        self.store.identity().store_id
    }

    /// Returns the time of day, in milliseconds since 1970.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.clock.unix_ms()
    }

    /// Like [`Caller::long_read`], for a read that no user pays for.
    pub fn long_read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, ServiceError> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, ServiceError>> {
        self.long_reads.clone().run(None, read)
    }

    /// Begins writes. Refuses them while the clock is wrong, or if this node is leaving its
    /// cluster or is locked out. Keep the returned guard until the writes are durable: the node
    /// does not leave before.
    pub fn begin_writing(&self) -> Result<RwLockReadGuard<'_, ()>, ServiceError> {
        self.check_clock()?;
        if let Some(reason) = self.cluster.revocation() {
            return Err(ServiceError::Unavailable(reason.to_owned()));
        }
        match self.writing.try_read() {
            Ok(writing) if !self.cluster.is_leaving() => Ok(writing),
            _ => {
                let detail = "this node stops, is leaving its cluster, or has left it; write to another node";
                Err(ServiceError::Unavailable(detail.to_owned()))
            }
        }
    }

    /// Waits for the writes in progress, and refuses new ones until the result is dropped.
    pub async fn refuse_writes(&self) -> RwLockWriteGuard<'_, ()> {
        self.writing.write().await
    }

    /// Refuses a request that needs to know the other members, until this node has met its cluster.
    pub fn require_cluster(&self) -> Result<(), ServiceError> {
        let reason = self.cluster.unmet();
        reason.map_or(Ok(()), |reason| Err(ServiceError::Unavailable(reason)))
    }

    /// Refuses writes while the clock is wrong.
    pub fn check_clock(&self) -> Result<(), ServiceError> {
        let fault = self.cluster.clock_fault();
        fault.map_or(Ok(()), |fault| Err(ServiceError::ClockOff(fault)))
    }

    /// Waits for `waiting`. If this node shuts down first, the error tells the client to ask
    /// another node.
    pub async fn unless_closing<T>(
        &self,
        waiting: impl Future<Output = T>,
    ) -> Result<T, ServiceError> {
        let waited = self.closing.run_until_cancelled(waiting).await;
        waited.ok_or_else(ServiceError::closing)
    }

    /// Waits, for a limited time, until a node that has just started has the data of the others.
    pub async fn wait_until_caught_up(&self) -> Result<(), ServiceError> {
        let deadline = Instant::now() + MAX_CATCH_UP_WAIT;
        while let Some(reason) = self.cluster.catching_up() {
            if Instant::now() >= deadline {
                let detail = format!("this node is catching up: {reason}; try again later");
                return Err(ServiceError::Unavailable(detail));
            }
            let pause = sleep(CATCH_UP_CHECK_PERIOD);
            self.unless_closing(pause).await?;
        }
        Ok(())
    }

    /// Fails with `behind` while missing writes of `writers` may still arrive. A member that cannot
    /// be reached may have them, however long it has been silent.
    pub async fn require_all_heard(&self, writers: &BTreeSet<Origin>) -> Result<(), ServiceError> {
        let members = self.cluster.members().await;
        let awaited = members.iter().find(|member| {
            let has_sent_all = member.agrees || member.transfer.missing == Some(0);
            !member.alive || !has_sent_all || writers.contains(&member.replica.into())
        });
        let reason = awaited
            .map(|member| format!("{} may have them", member.name))
            .or_else(|| self.cluster.unmet())
            .or_else(|| self.cluster.catching_up());
        reason.map_or(Ok(()), |reason| {
            Err(ServiceError::Behind {
                field: "since".to_owned(),
                detail: format!(
                    "writes of this position have not reached this node yet: {reason}; try again, \
                     or ask another node"
                ),
            })
        })
    }

    /// Refuses a client that is no admin, and every client of a leaf with a key. Hubs take no
    /// tokens, rules or members from such a leaf, so its change would be lost (invariant 42).
    pub fn require_hub_admin(&self, caller: &Caller) -> Result<(), ServiceError> {
        caller.rights().require(Role::Admin)?;
        if self.keyring.leaf().is_some() {
            let detail = "this node is a leaf, and only hubs manage the cluster; send the request \
                          to a hub, for example with `--node`";
            return Err(ServiceError::conflict(None, detail));
        }
        Ok(())
    }

    /// Returns the invitations and the keys of leaves. It checks no access rights.
    #[must_use]
    pub fn registry(&self) -> Registry {
        Registry::new(self.store.clone(), self.keyring.clone())
    }

    /// Returns the newest entry of each store on the member list.
    pub async fn member_entries(&self) -> Result<BTreeMap<Uuid, Member>, ServiceError> {
        let member_list = MemberList::new(self.store.clone());
        self.long_read(move || Ok(member_list.read()?.into_stores()))
            .await
    }

    /// Returns the entries on the member list, and the last entries of the absent members.
    pub async fn members_and_absent(&self) -> Result<BTreeMap<ReplicaId, Member>, ServiceError> {
        let member_list = MemberList::new(self.store.clone());
        self.long_read(move || Ok(member_list.read()?.into_members_and_absent().collect()))
            .await
    }

    /// Counts a refusal, and hides its details from a user. A protocol does that for the error of a
    /// whole request, but not for those inside a batch.
    pub fn note_refusal(&self, caller: &Caller, error: &mut ServiceError) {
        match error {
            ServiceError::SchemaViolation { .. } => drop(self.schema_refusals.inc()),
            ServiceError::QuotaExceeded {
                is_allowance: true, ..
            } => caller.limits().note_refusal(LimitKind::Allowance),
            ServiceError::QuotaExceeded { .. } => caller.limits().note_refusal(LimitKind::Quota),
            _ => {}
        }
        if caller.is_user() {
            error.redact();
        }
    }

    /// Returns true if this node is a leaf, and false on a hub.
    pub fn is_leaf(&self) -> bool {
        self.cluster
            .driver()
            .is_some_and(|driver| driver.local().is_leaf)
    }

    /// Returns the store of the only peer of this leaf.
    pub(crate) fn connected_hub(&self) -> Option<Uuid> {
        let our_store = self.store_id();
        let connected = self.cluster.driver()?.peers.conditions();
        connected.keys().copied().find(|store| *store != our_store)
    }
}

pub(crate) fn cores() -> usize {
    available_parallelism().map_or(1, usize::from)
}
