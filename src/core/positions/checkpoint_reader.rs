//! Finds the cut that a moment stands for, in the stored checkpoints.
//!
//! A checkpoint has a hash for each past incarnation. The reader keeps its own hashes and the
//! latest results, so that the cost of a request does not grow with the number of past starts.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use grapevine_model::{
    Checkpoint, CheckpointKey, Cut, EntityId, Horizon, Moment, Origin, PartitionId, StoredWrites,
};
use grapevine_store::{Rows, State, StoreError, read_entity};

use crate::checkpoint_rows::{retains_deletions, stored_ids};

/// Maximum number of checkpoints whose cuts are kept.
const MAX_CUTS: usize = 8;

/// Reads checkpoints. It works on any rows, so the simulation uses it too.
#[derive(Debug, Default)]
pub struct CheckpointReader {
    writes: Mutex<StoredWrites>,
    /// A cache of the exact cuts of checkpoints. The newest entry is at the front.
    cuts: Mutex<VecDeque<(EntityId, Arc<Cut>)>>,
}

impl CheckpointReader {
    /// Returns the writes of `state` with their hashes.
    pub fn writes(&self, state: &State) -> MutexGuard<'_, StoredWrites> {
        let mut writes = self.writes.lock().unwrap_or_else(PoisonError::into_inner);
        writes.update(&state.cut());
        writes
    }

    /// Returns the cut of the checkpoint `id`, and whether it is exact. If the hash of a past
    /// incarnation has no match in `state`, the cut lacks that incarnation and is not exact.
    fn read(
        &self,
        rows: &dyn Rows,
        state: &State,
        id: &EntityId,
    ) -> Result<Option<(Arc<Cut>, bool)>, StoreError> {
        let cuts = || self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, cut)) = cuts().iter().find(|(cached, _)| cached == id) {
            return Ok(Some((Arc::clone(cut), true)));
        }
        let Some(checkpoint) = read_entity(rows, id)?.as_ref().and_then(Checkpoint::read) else {
            return Ok(None);
        };
        let ours = self.writes(state);
        let cut = Arc::new(checkpoint.cut(&ours));
        let is_exact = checkpoint.is_explained_by(&ours);
        if is_exact {
            cuts().push_front((id.clone(), Arc::clone(&cut)));
            cuts().truncate(MAX_CUTS);
        }
        Ok(Some((cut, is_exact)))
    }

    /// Returns the cut of the last checkpoint at or before `moment`. `None` if there is no such
    /// checkpoint, or if later deletions may have been garbage-collected.
    pub fn cut_at(
        &self,
        rows: &dyn Rows,
        state: &State,
        moment: Moment,
        horizon: &Horizon,
    ) -> Result<Option<Cut>, StoreError> {
        let [from, to] = Checkpoint::keys_upto(moment);
        let Some(last) = stored_ids(rows, &from, &to)?.pop() else {
            return Ok(None);
        };
        let cut = self
            .read(rows, state, &last)?
            .map(|(cut, _)| Arc::unwrap_or_clone(cut));
        Ok(cut.filter(|cut| retains_deletions(state, horizon, cut)))
    }

    /// Returns a cut that includes all writes of `moment`. It tries two of the checkpoints at or
    /// after that moment: the first and the last. `None` if neither has an exact cut for which
    /// `accepts` returns true.
    pub(crate) fn cut_after(
        &self,
        rows: &dyn Rows,
        state: &State,
        moment: Moment,
        accepts: impl Fn(&Cut) -> bool,
    ) -> Result<Option<Arc<Cut>>, StoreError> {
        let [from, to] = Checkpoint::keys_from(moment);
        let ids = stored_ids(rows, &from, &to)?;
        for id in ids.first().into_iter().chain(ids.last()) {
            if let Some((cut, true)) = self.read(rows, state, id)?
                && accepts(&cut)
            {
                return Ok(Some(cut));
            }
        }
        Ok(None)
    }

    /// Returns true if a checkpoint proves that `state` has all writes of `moment`.
    pub(crate) fn includes(
        &self,
        rows: &dyn Rows,
        state: &State,
        moment: Moment,
    ) -> Result<bool, StoreError> {
        let is_stored = |cut: &Cut| {
            PartitionId::user_partitions()
                .all(|id| state.partition(id).vector.includes(cut.vector(id)))
        };
        // Any later checkpoint covers the moment, so many sessions can share the newest one.
        let [from, to] = Checkpoint::keys_from(moment);
        let cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        let later = cuts
            .iter()
            .find(|(id, _)| (&*from..&*to).contains(&id.key()));
        let later = later.map(|(_, cut)| Arc::clone(cut));
        drop(cuts);
        Ok(later.is_some_and(|cut| is_stored(&cut))
            || self.cut_after(rows, state, moment, is_stored)?.is_some())
    }

    /// Returns a moment whose writes this node is sure to have. It tries `moment` first, and then
    /// the last checkpoint before it. `ours` is the incarnation of this node.
    pub(crate) fn covered_moment(
        &self,
        rows: &dyn Rows,
        state: &State,
        ours: Option<Origin>,
        moment: Moment,
    ) -> Result<Option<Moment>, StoreError> {
        if ours == Some(moment.origin) || self.includes(rows, state, moment)? {
            return Ok(Some(moment));
        }
        let [from, to] = Checkpoint::keys_upto(moment);
        let ids = stored_ids(rows, &from, &to)?;
        let Some((_, CheckpointKey { group, .. })) =
            ids.last().and_then(|id| Checkpoint::read_key(id.key()))
        else {
            return Ok(None);
        };
        let earlier = Moment { group, ..moment };
        Ok(self.includes(rows, state, earlier)?.then_some(earlier))
    }
}
