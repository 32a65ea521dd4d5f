//! Prepares the first writes of a new holder: verifies its fencing token, and waits for the writes
//! of earlier holders.

use grapevine_crdt::raw::Fence;
use grapevine_model::{FeatureName, HolderRecord, PartitionSet};
use grapevine_store::BatchWriter;

use super::checks::{holder_id, read_holder};
use crate::{Caller, Command, Service, ServiceError, Write};

impl Service {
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
                    let stored = self.store.snapshot().entity(&write.id)?;
                    stored.is_none_or(|entity| !entity.is_bound_to(holder))
                }
                None => matches!(write.command, Command::Unbind(_)),
            };
            if is_new_fence {
                partitions.insert(write.id.partition());
            }
        }
        let Some(hook) = self.lease_hook.as_ref().filter(|_| !partitions.is_empty()) else {
            return Ok(());
        };
        let lease = holder.map(|holder| holder.lease.clone());
        hook.wait_for_earlier_holders(self, caller, lease, partitions)
            .await
    }

    /// Returns true if the voters have given out the token, and no later holder has written. It
    /// asks them once, and stores the result for all nodes.
    async fn verify(&self, holder: &Fence) -> Result<bool, ServiceError> {
        let missing = || ServiceError::missing_feature(FeatureName::Lease.as_str());
        let hook = self.lease_hook.as_ref().ok_or_else(missing)?;
        let record = read_holder(&*self.store.snapshot(), &holder.lease)?;
        if record.accepts(holder) {
            return Ok(true);
        }
        if holder.token < record.token() || !hook.is_holder(holder).await? {
            return Ok(false);
        }
        let holder = holder.clone();
        self.store
            .write_batch(move |batch| record_holder(&holder, batch))
            .await?
    }
}

/// Stores a verified holder. Returns false if a later one has written meanwhile.
pub(crate) fn record_holder(
    holder: &Fence,
    batch: &mut BatchWriter<'_, '_>,
) -> Result<bool, ServiceError> {
    let record = read_holder(batch.rows(), &holder.lease)?;
    if record.accepts(holder) || holder.token < record.token() {
        return Ok(record.accepts(holder));
    }
    let fence = holder.in_epoch(record.0.epoch());
    Ok(
        batch.write_under(Some(&fence), &holder_id(&holder.lease)?, |edit| {
            Ok::<_, ServiceError>((vec![HolderRecord::cell(edit.dot, edit.time)], true))
        })?,
    )
}
