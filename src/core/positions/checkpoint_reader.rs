//! Finds the cut that a moment stands for, in the stored checkpoints.
//!
//! A checkpoint has a hash for each past incarnation. The reader keeps its own hashes and the
//! latest results, so that the cost of a request does not grow with the number of past starts.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard},
};

use grapevine_model::{
    Checkpoint, CheckpointKey, Cut, EntityId, Horizon, Moment, Origin, PartitionId, PartitionSet,
    StoredWrites,
};
use grapevine_store::{Rows, State, StoreError};
use grapevine_util::mutex::lock;

use crate::checkpoint_rows::{read_checkpoint, retains_deletions, stored_ids, stored_preimages};

/// Maximum number of checkpoints whose cuts are kept.
const MAX_CUTS: usize = 8;
/// The maximum number of checkpoints that are read to find the cut of one position.
const MAX_TRIED_CHECKPOINTS: usize = 16;

/// Reads checkpoints. It works on any rows, so the simulation uses it too.
#[derive(Debug, Default)]
pub struct CheckpointReader {
    writes: Mutex<StoredWrites>,
    /// A cache of the exact cuts of checkpoints. The newest entry is at the front.
    cuts: Mutex<VecDeque<CachedCut>>,
}

/// The exact cut of the checkpoint `id`, which records `moment`.
#[derive(Debug)]
struct CachedCut {
    id: EntityId,
    moment: Moment,
    cut: Arc<Cut>,
    /// The last state that had all writes of the cut.
    verified_state: Option<State>,
}

impl CachedCut {
    /// Returns true if `state` has all writes of the cut.
    ///
    /// A session asks this in each request, so the check skips the partitions that `state` shares
    /// with the verified state. Shared partitions are immutable, so the result is also correct for
    /// an older snapshot, or after a vector has fallen.
    fn verify(&mut self, state: &State) -> bool {
        let is_stored = match &self.verified_state {
            Some(verified) => has_writes(state, &self.cut, state.unshared_partitions(verified)),
            None => has_writes(state, &self.cut, PartitionId::all()),
        };
        if is_stored {
            self.verified_state = Some(state.clone());
        }
        is_stored
    }
}

/// Returns true if `state` has the writes of `cut` to the user data in `partitions`.
fn has_writes(state: &State, cut: &Cut, partitions: impl Iterator<Item = PartitionId>) -> bool {
    partitions
        .filter(|id| PartitionSet::USER.contains(*id))
        .all(|id| state.partition(id).vector.includes(cut.vector(id)))
}

impl CheckpointReader {
    /// Returns the writes of `state` with their hashes.
    pub fn writes(&self, state: &State) -> MutexGuard<'_, StoredWrites> {
        let mut writes = lock(&self.writes);
        writes.update(&state.cut());
        writes
    }

    /// Returns the cut of the checkpoint `id`, and whether it is exact. If the hash of a past
    /// incarnation has no match in `state`, in the preimages or in `horizon`, the cut lacks that
    /// incarnation and is not exact.
    fn read(
        &self,
        rows: &dyn Rows,
        state: &State,
        origin: Origin,
        id: &EntityId,
        horizon: Option<&Horizon>,
    ) -> Result<Option<(Arc<Cut>, bool)>, StoreError> {
        let cuts = || lock(&self.cuts);
        if let Some(cached) = cuts().iter().find(|cached| cached.id == *id) {
            return Ok(Some((Arc::clone(&cached.cut), true)));
        }
        let Some(mut checkpoint) = read_checkpoint(rows, id)? else {
            return Ok(None);
        };
        let ours = self.writes(state);
        if !checkpoint.is_explained_by(&ours) {
            for (hash, preimage_id) in stored_preimages(rows)? {
                if !ours.has_hash(hash)
                    && checkpoint.hashes().binary_search(&hash).is_ok()
                    && let Some(preimage) = read_checkpoint(rows, &preimage_id)?
                {
                    checkpoint.expand(preimage);
                }
            }
        }
        if let Some(horizon) = horizon
            && !checkpoint.is_explained_by(&ours)
        {
            checkpoint.expand(horizon.preimages(&ours));
        }
        let cut = Arc::new(checkpoint.cut(&ours));
        let is_exact = checkpoint.is_explained_by(&ours);
        if is_exact && let Some((_, CheckpointKey { commit, .. })) = Checkpoint::read_key(id.key())
        {
            cuts().push_front(CachedCut {
                id: id.clone(),
                moment: Moment { origin, commit },
                cut: Arc::clone(&cut),
                verified_state: None,
            });
            cuts().truncate(MAX_CUTS);
        }
        Ok(Some((cut, is_exact)))
    }

    /// Returns the cut of the last usable checkpoint at or before `moment`. `None` if there is no
    /// such checkpoint, or if later deletions may have been garbage-collected.
    pub fn cut_at(
        &self,
        rows: &dyn Rows,
        state: &State,
        moment: Moment,
        horizon: &Horizon,
    ) -> Result<Option<Cut>, StoreError> {
        let [from, to] = Checkpoint::keys_upto(moment);
        let ids = stored_ids(rows, &from, &to)?;
        // A checkpoint can arrive before a preimage that another node wrote. Until then, an earlier
        // checkpoint can say more.
        for id in ids.iter().rev().take(MAX_TRIED_CHECKPOINTS) {
            let Some((cut, is_exact)) = self.read(rows, state, moment.origin, id, Some(horizon))?
            else {
                break;
            };
            if retains_deletions(state, horizon, &cut) {
                return Ok(Some(Arc::unwrap_or_clone(cut)));
            }
            if is_exact {
                break;
            }
        }
        Ok(None)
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
            if let Some((cut, true)) = self.read(rows, state, moment.origin, id, None)?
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
        // Any later checkpoint covers the moment, so many sessions can share the newest one.
        let mut cuts = lock(&self.cuts);
        let later = cuts.iter_mut().find(|cached| {
            cached.moment.origin == moment.origin && cached.moment.commit >= moment.commit
        });
        if later.is_some_and(|cached| cached.verify(state)) {
            return Ok(true);
        }
        drop(cuts);
        let is_stored = |cut: &Cut| has_writes(state, cut, PartitionId::all());
        Ok(self.cut_after(rows, state, moment, is_stored)?.is_some())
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
        let Some((_, CheckpointKey { commit, .. })) =
            ids.last().and_then(|id| Checkpoint::read_key(id.key()))
        else {
            return Ok(None);
        };
        let earlier = Moment { commit, ..moment };
        Ok(self.includes(rows, state, earlier)?.then_some(earlier))
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Seq};
    use grapevine_model::PartitionState;
    use grapevine_store::MemoryRows;

    use super::*;

    fn moment(replica: u8, commit: u64) -> Moment {
        let origin = Origin::from(ReplicaId::from_bytes([replica; 16]));
        Moment { origin, commit }
    }

    fn with_seq(state: &State, id: PartitionId, seq: u64) -> State {
        let mut partition = PartitionState::default();
        partition.advance(ReplicaId::from_bytes([1; 16]), Seq::new(seq));
        let mut state = state.clone();
        state.set(id, partition);
        state
    }

    fn cached_cut(moment: Moment, state: &State) -> CachedCut {
        let key = CheckpointKey {
            commit: moment.commit,
            unix_ms: 0,
        };
        CachedCut {
            id: Checkpoint::id(moment.origin, key),
            moment,
            cut: Arc::new(state.cut()),
            verified_state: None,
        }
    }

    #[test]
    fn a_cut_is_verified_again_in_each_partition_that_changes() {
        for id in PartitionId::user_partitions() {
            let state = with_seq(&State::default(), id, 5);
            let behind = with_seq(&state, id, 4);
            assert_eq!(behind.unshared_partitions(&state).collect::<Vec<_>>(), [id]);
            let mut cached = cached_cut(moment(1, 9), &state);
            assert!(!cached.verify(&behind));
            assert!(cached.verify(&state));
            assert!(!cached.verify(&behind));
            assert!(!cached.verify(&behind), "a failure verifies nothing");
            assert!(cached.verify(&with_seq(&behind, id, 6)));
        }
    }

    #[test]
    fn a_cached_cut_covers_no_later_moment_and_no_other_origin() {
        let state = State::default();
        let rows = MemoryRows::default();
        let reader = CheckpointReader {
            writes: Mutex::default(),
            cuts: Mutex::new(VecDeque::from([cached_cut(moment(1, 9), &state)])),
        };
        let moments = [moment(1, 8), moment(1, 9), moment(1, 10), moment(2, 9)];
        let results = moments.map(|moment| {
            reader
                .includes(&rows, &state, moment)
                .expect("rows can be read")
        });
        assert_eq!(results, [true, true, false, false]);
    }
}
