//! The call `Confirm`: a replica responds when some writes are durable on it.

use std::time::Duration;

use grapevine_cluster::driver::Driver;
use grapevine_model::PartitionSet;
use grapevine_positions::RequiredWrites;
use grapevine_store::Snapshot;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, interval_at};

use crate::{Call, Handler, Service, ServiceCall, ServiceError};

/// Writes arrive by push. After this time without them, the replica asks its peers.
const PROBE_PERIOD: Duration = Duration::from_millis(200);
/// A vector of at most this length is confirmed as a whole.
const MAX_WHOLE_ENTRIES: usize = 64;

/// Waits until the replica has `needs`. It has no time limit: it ends when its caller gives up.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ConfirmCall {
    pub(super) needs: RequiredWrites,
    /// The partitions whose version vectors the response has.
    pub(super) read: PartitionSet,
}

impl Call for ConfirmCall {
    const NAME: &'static str = "confirm";
    type Response = RequiredWrites;
    type Error = ServiceError;
}

impl ServiceCall for ConfirmCall {
    fn required_writes(&mut self) -> Vec<&mut RequiredWrites> {
        vec![&mut self.needs]
    }
}

impl Handler<ConfirmCall> for Service {
    async fn handle(&self, call: ConfirmCall) -> Result<RequiredWrites, ServiceError> {
        let partitions = call.needs.partitions().union(call.read);
        let mut commits = self.store.changes();
        let mut probes = interval_at(Instant::now() + PROBE_PERIOD, PROBE_PERIOD);
        loop {
            commits.borrow_and_update();
            // A snapshot has only durable writes.
            let snapshot = self.store.snapshot();
            snapshot.require(partitions)?;
            if call.needs.lacking(&snapshot) == 0 {
                check_not_evicted(self)?;
                return Ok(self.writes_to_confirm(&snapshot, call.read));
            }
            drop(snapshot);
            tokio::select! {
                changed = commits.changed() => changed.map_err(|_| ServiceError::closing())?,
                _ = probes.tick() => match self.store.disk_fault() {
                    None if self.closing.is_cancelled() => return Err(ServiceError::closing()),
                    None => self.limits.request_sync(&*self.cluster, None),
                    // This node could not store the writes that a probe finds.
                    Some(_) => {}
                },
            }
        }
    }
}

impl Service {
    /// Returns the writes that `snapshot` has in `partitions`. Each partition gets an entry.
    ///
    /// The long vector of an old cluster lacks the entries that every member has reported. Only its
    /// oldest entry stays, which a new member gets together with all of them.
    pub(crate) fn writes_to_confirm(
        &self,
        snapshot: &Snapshot,
        partitions: PartitionSet,
    ) -> RequiredWrites {
        let stable = self.cluster.driver().map(Driver::stable);
        let stable = stable.as_ref().map(|stable| stable.borrow());
        let vectors = partitions.iter().map(|id| {
            let vector = &snapshot.state().partition(id).vector;
            match stable.as_ref().and_then(|stable| stable.get(&id)) {
                Some(stable) if vector.len() > MAX_WHOLE_ENTRIES => {
                    let unstable = vector.raised_above(stable);
                    (id, unstable.chain(vector.iter().take(1)).collect())
                }
                Some(_) | None => (id, vector.clone()),
            }
        });
        RequiredWrites(vectors.collect())
    }
}

/// An evicted store confirms nothing (invariant 20).
fn check_not_evicted(service: &Service) -> Result<(), ServiceError> {
    let map = service.router.map();
    let local = map.as_ref().and_then(|map| map.nodes.get(&map.local));
    if local.is_some_and(|node| node.is_evicted) {
        let detail = "this node was evicted, and has not rejoined yet";
        return Err(ServiceError::NotReplica(detail.to_owned()));
    }
    Ok(())
}
