//! Stores the writes that the hashes of a checkpoint stand for.
//!
//! Invariant: a checkpoint has a hash only if its preimage is stored, or if the horizon covers its
//! writes. Otherwise a node with more writes of that incarnation would refuse valid positions.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::Checkpoint;
use grapevine_store::{StoreError, WriteMode};

use super::{Checkpoints, LastCheckpoint, WRITES_PER_COMMIT, store_error};
use crate::{CutView, missing_preimages};

impl Checkpoints {
    /// Writes the missing preimages for `checkpoint`, which records `view`.
    pub(super) async fn write_preimages(
        &self,
        last: &mut LastCheckpoint,
        view: &CutView,
        checkpoint: &Checkpoint,
        writer: ReplicaId,
    ) -> Result<(), StoreError> {
        let mut hashes = checkpoint.hashes().to_vec();
        hashes.retain(|hash| last.hashes.binary_search(hash).is_err());
        if hashes.is_empty() {
            return Ok(());
        }
        let missing = {
            let horizon = self.positions.horizon(&view.snapshot)?;
            let ours = self.positions.reader().writes(&view.state);
            missing_preimages(&*view.snapshot, &ours, &horizon, &hashes)?
        };
        for preimages in missing.chunks(WRITES_PER_COMMIT) {
            let preimages = preimages.to_vec();
            let commit = self.store.write_batch(WriteMode::Background, move |batch| {
                preimages.iter().try_for_each(|(hash, preimage)| {
                    let id = Checkpoint::preimage_id(*hash, writer);
                    batch.write(&id, |edit| {
                        Ok((vec![preimage.put(edit.dot, edit.time)], ()))
                    })
                })
            });
            commit.await?.map_err(store_error)?;
        }
        last.hashes = checkpoint.hashes().to_vec();
        Ok(())
    }
}
