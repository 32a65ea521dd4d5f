//! Prepares the first writes of a new holder: verifies its fencing token, and waits for the writes
//! of earlier holders.

use std::{
    fmt::Debug,
    sync::{Arc, OnceLock},
    time::Duration,
};

use grapevine_cluster::calls::{Call, Endpoint, Handler, PeerInfo};
use grapevine_crdt::raw::Fence;
use grapevine_data::{
    Caller, Command, ServiceError, Write, check_lease_text, read_holder, record_holder,
};
use grapevine_model::{FeatureName, LeafId, PartitionSet};
use grapevine_store::WriteMode;
use grapevine_telemetry::metrics::Exposition;
use grapevine_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{Calls, LocalNode, ServiceCall};

/// How long a leaf waits for the response of its hub, and then for the record of the holder.
const HUB_TIMEOUT: Duration = Duration::from_secs(10);

/// Asks a hub to verify and to store a holder, because it takes no fence from a leaf with a key.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VerifyHolderCall(Fence);

impl Call for VerifyHolderCall {
    const NAME: &'static str = "verify-holder";
    type Response = bool;
    type Error = ServiceError;
}

impl ServiceCall for VerifyHolderCall {}

impl Handler<VerifyHolderCall> for Holders {
    async fn admit_leaf(
        &self,
        leaf: &PeerInfo,
        call: VerifyHolderCall,
    ) -> Option<VerifyHolderCall> {
        let is_valid = check_lease_text("lease", &call.0.lease).is_ok();
        (is_valid && !LeafId::is_scoped(leaf.replica)).then_some(call)
    }

    async fn handle(&self, call: VerifyHolderCall) -> Result<bool, ServiceError> {
        self.verify(&call.0).await
    }
}

/// The interface of the service to the feature `lease`.
pub trait LeaseHook: Send + Sync {
    /// Asks the voters whether the lease of `holder` has its token now.
    fn is_holder<'a>(&'a self, holder: &'a Fence) -> BoxFuture<'a, Result<bool, ServiceError>>;

    /// Waits until this node has what earlier holders wrote to `partitions`: all that its
    /// neighbours have, and what the last release of `lease` has recorded.
    fn wait_for_earlier_holders<'a>(
        &'a self,
        caller: &'a Caller,
        lease: Option<String>,
        partitions: PartitionSet,
    ) -> BoxFuture<'a, Result<(), ServiceError>>;

    /// Adds the metrics of the leases.
    fn measure(&self, out: &mut Exposition);
}

/// Verifies the holders of leases before their writes.
///
/// Invariant 33: only a token that the voters have given out becomes a fence.
pub struct Holders {
    local: Arc<LocalNode>,
    calls: Arc<Calls>,
    hook: OnceLock<Box<dyn LeaseHook>>,
}

impl Holders {
    /// Refuses all writes under a lease until [`Self::set_hook`].
    #[must_use]
    pub fn new(local: Arc<LocalNode>, calls: Arc<Calls>) -> Self {
        Self {
            hook: OnceLock::new(),
            local,
            calls,
        }
    }

    /// Connects the feature `lease`. Later calls change nothing.
    pub fn set_hook(&self, hook: Box<dyn LeaseHook>) {
        self.hook.get_or_init(|| hook);
    }

    /// Lets leaves ask this hub to verify a holder.
    pub fn register_calls(self: &Arc<Self>, endpoint: &mut Endpoint) {
        self.calls
            .register::<VerifyHolderCall>(endpoint, self.clone());
    }

    /// Adds the metrics of the leases.
    pub fn measure(&self, out: &mut Exposition) {
        if let Some(hook) = self.hook.get() {
            hook.measure(out);
        }
    }

    /// Prepares the writes that give an entity a new fence. Such a write replaces the entity by
    /// what this node has, so the node first waits for the writes of earlier holders.
    pub(crate) async fn prepare_fenced(
        &self,
        caller: &Caller,
        writes: &[Result<Write, ServiceError>],
    ) -> Result<(), ServiceError> {
        let writes = || writes.iter().flatten();
        // All writes of a request name the same lease.
        let holder = writes().find_map(|write| write.preconditions.lease.as_ref());
        if let Some(holder) = holder
            && !Box::pin(self.verify(holder)).await?
        {
            // The commit refuses each of the writes.
            return Ok(());
        }
        let mut partitions = PartitionSet::EMPTY;
        for write in writes() {
            let is_new_fence = match holder {
                Some(holder) => {
                    let stored = self.local.store.snapshot().entity(&write.id)?;
                    stored.is_none_or(|entity| !entity.is_bound_to(holder))
                }
                None => matches!(write.command, Command::Unbind(_)),
            };
            if is_new_fence {
                partitions.insert(write.id.partition());
            }
        }
        let Some(hook) = self.hook.get().filter(|_| !partitions.is_empty()) else {
            return Ok(());
        };
        let lease = holder.map(|holder| holder.lease.clone());
        hook.wait_for_earlier_holders(caller, lease, partitions)
            .await
    }

    /// Returns true if the voters have given out the token, and no later holder has written. It
    /// asks them once, and stores the result for all nodes.
    async fn verify(&self, holder: &Fence) -> Result<bool, ServiceError> {
        let missing = || ServiceError::missing_feature(FeatureName::Lease.as_str());
        let hook = self.hook.get().ok_or_else(missing)?;
        let record = read_holder(&*self.local.store.snapshot(), &holder.lease)?;
        if record.accepts(holder) {
            return Ok(true);
        }
        if holder.token < record.token() {
            return Ok(false);
        }
        if self.local.store.identity().leaf.is_some() {
            return self.verify_at_hub(holder).await;
        }
        if !hook.is_holder(holder).await? {
            return Ok(false);
        }
        let holder = holder.clone();
        self.local
            .store
            .write_batch(WriteMode::Queued, move |batch| {
                record_holder(&holder, batch)
            })
            .await?
    }

    /// Lets the hub verify a holder, and waits until sync has brought its record.
    async fn verify_at_hub(&self, holder: &Fence) -> Result<bool, ServiceError> {
        let unavailable = || {
            let detail = "the hub of this leaf has not confirmed the fencing token; try again";
            ServiceError::Unavailable(detail.to_owned())
        };
        let hub = self.local.connected_hub().ok_or_else(unavailable)?;
        let call = VerifyHolderCall(holder.clone());
        let response = self.calls.call_member(hub, call, HUB_TIMEOUT).await;
        if !response.map_err(|_| unavailable())? {
            return Ok(false);
        }
        let mut changes = self.local.store.changes();
        let arrival = async {
            loop {
                let record = read_holder(&*self.local.store.snapshot(), &holder.lease)?;
                if record.token() >= holder.token {
                    return Ok::<_, ServiceError>(record.accepts(holder));
                }
                changes.changed().await.map_err(|_| unavailable())?;
            }
        };
        timeout(HUB_TIMEOUT, arrival)
            .await
            .map_err(|_| unavailable())?
    }
}
