//! This node, as every part of the service needs it: its store, its clock, and whether it can serve
//! a request now. It knows no other part.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use grapevine_cluster::{ClusterView, Member, MemberList, registry::Registry};
use grapevine_model::Role;
use grapevine_secret::Keyring;
use grapevine_store::Store;
use grapevine_util::{clock::WallClock, future::BoxFuture};
use tokio::{
    sync::{RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::{
    Caller, ServiceError, ServiceOptions, read::long_read::LongReads, request::limits::cores,
};

/// The maximum wait for a node that has just started to catch up.
const MAX_CATCH_UP_WAIT: Duration = Duration::from_secs(30);
/// The pause between two checks whether the node has caught up.
const CATCH_UP_CHECK_PERIOD: Duration = Duration::from_millis(50);

/// The node on which the service runs.
pub struct LocalNode {
    pub(crate) store: Store,
    pub(crate) cluster: Arc<dyn ClusterView>,
    pub(crate) clock: Arc<dyn WallClock>,
    /// The cluster secrets, or the key of this leaf.
    pub(crate) keyring: Keyring,
    /// The threads for lists, and for other reads that block.
    pub(crate) long_reads: Arc<LongReads>,
    /// Writes in progress hold it for reading. A node that leaves its cluster holds it for writing,
    /// so no write is acknowledged that the others do not get.
    writing: RwLock<()>,
    /// Cancelled when waiting requests must end.
    pub(crate) closing: CancellationToken,
}

impl LocalNode {
    pub(crate) fn new(
        store: Store,
        cluster: Arc<dyn ClusterView>,
        options: &ServiceOptions,
    ) -> Self {
        Self {
            clock: options.clock.clone(),
            keyring: options
                .peers
                .clone()
                .unwrap_or_else(Keyring::without_secret),
            long_reads: Arc::new(LongReads::new(cores())),
            writing: RwLock::new(()),
            closing: CancellationToken::new(),
            store,
            cluster,
        }
    }

    pub(crate) fn now_ms(&self) -> u64 {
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
    /// cluster. Keep the returned guard until the writes are durable: the node does not leave
    /// before.
    pub fn begin_writing(&self) -> Result<RwLockReadGuard<'_, ()>, ServiceError> {
        self.check_clock()?;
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
    pub(crate) fn check_clock(&self) -> Result<(), ServiceError> {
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
    pub(crate) async fn wait_until_caught_up(&self) -> Result<(), ServiceError> {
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

    /// Refuses a client that is no admin, and every client of a leaf with a key. Hubs take no
    /// tokens, rules or members from such a leaf, so its change would be lost (invariant 42).
    pub fn require_hub_admin(&self, caller: &Caller) -> Result<(), ServiceError> {
        caller.require(Role::Admin)?;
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

    pub(crate) fn is_leaf(&self) -> bool {
        self.cluster
            .driver()
            .is_some_and(|driver| driver.local().metered)
    }

    /// Returns the store of the only peer of this leaf.
    pub(crate) fn connected_hub(&self) -> Option<Uuid> {
        let our_store = self.store.identity().store_id;
        let connected = self.cluster.driver()?.conditions();
        connected.keys().copied().find(|store| *store != our_store)
    }
}
