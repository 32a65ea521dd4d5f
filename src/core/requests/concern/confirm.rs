//! The call `Confirm`: a replica responds when some writes are durable on it.

use std::{fmt::Debug, time::Duration};

use grapevine_cluster::calls::{Call, Handler};
use grapevine_data::{Caller, ServiceError};
use grapevine_model::{PartitionId, PartitionSet};
use grapevine_store::{RequiredWrites, Snapshot};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, interval_at};

use crate::{Confirmations, LocalNode, ServiceCall};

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

impl Handler<ConfirmCall> for Confirmations {
    async fn handle(&self, call: ConfirmCall) -> Result<RequiredWrites, ServiceError> {
        let partitions = call.needs.partitions().union(call.read);
        let mut commits = self.local.store.changes();
        let mut probes = interval_at(Instant::now() + PROBE_PERIOD, PROBE_PERIOD);
        loop {
            commits.borrow_and_update();
            // A snapshot has only durable writes.
            let snapshot = self.local.store.snapshot();
            snapshot.require(partitions)?;
            if call.needs.lacking(&snapshot) == 0 {
                self.replicas.current().check_can_confirm()?;
                return Ok(writes_to_confirm(&self.local, &snapshot, call.read));
            }
            drop(snapshot);
            tokio::select! {
                changed = commits.changed() => changed.map_err(|_| ServiceError::closing())?,
                _ = probes.tick() => match self.local.store.disk_fault() {
                    None if self.local.closing.is_cancelled() => {
                        return Err(ServiceError::closing());
                    }
                    None => self.sessions.request_sync(None),
                    // This node could not store the writes that a probe finds.
                    Some(_) => {}
                },
            }
        }
    }
}

/// Returns the writes that `snapshot` has in `partitions`. Each partition gets an entry.
///
/// The long vector of an old cluster lacks the entries that every member has reported. Only its
/// oldest entry stays, which a new member gets together with all of them.
pub fn writes_to_confirm(
    local: &LocalNode,
    snapshot: &Snapshot,
    partitions: PartitionSet,
) -> RequiredWrites {
    let stable = local.cluster.driver().map(|driver| driver.gc.stable());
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

/// Makes the write concern of `caller` cover what this node has in a partition of the system.
pub fn confirm_system_writes(local: &LocalNode, caller: &Caller, partition: PartitionId) {
    if let Some(tracker) = caller.tracker() {
        tracker.add_writes(&writes_to_confirm(
            local,
            &local.store.snapshot(),
            partition.into(),
        ));
    }
}
