//! Remembers the state of the store at the moments for which this incarnation gave positions.
//!
//! States share the partitions that did not change between them. So a moment costs almost nothing
//! on a quiet node, and a copy of every version vector on a busy one. Both the moments and the
//! copies have a limit. A client whose moment is forgotten continues from a checkpoint.
//!
//! Invariant: the newest moment is never forgotten.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_store::State;

/// Maximum number of moments.
const MAX_MOMENTS: usize = 2_048;
/// Maximum size of the copies of partition states in all moments.
const MAX_BYTES: usize = 12 * 1024 * 1024;
/// The approximate size of a copy, and what each entry of its version vector and GC frontier adds.
const COPY_BYTES: usize = 384;
const ENTRY_BYTES: usize = 80;
/// Copies share the entries of a longer vector.
const MAX_COPIED_ENTRIES: usize = 64;

/// States by the number of their commit.
#[derive(Debug, Default)]
pub(super) struct MomentCache {
    states: BTreeMap<u64, State>,
    /// The size of the partition states that a moment does not share with the one before.
    bytes: usize,
}

impl MomentCache {
    pub(super) fn get(&self, group: u64) -> Option<&State> {
        self.states.get(&group)
    }

    pub(super) fn newest(&self) -> Option<(u64, &State)> {
        let (group, state) = self.states.last_key_value()?;
        Some((*group, state))
    }

    /// Returns the state of the commit `group`. If there is none yet, that is `state`.
    pub(super) fn get_or_insert(&mut self, group: u64, state: &State) -> State {
        if let Some(stored) = self.get(group) {
            return stored.clone();
        }
        let previous = self.states.range(..group).next_back();
        self.bytes += copied_bytes(previous.map(|(_, previous)| previous), state);
        self.states.insert(group, state.clone());
        if self.states.len() > MAX_MOMENTS || self.bytes > MAX_BYTES {
            self.thin_out();
            // Counting takes time, so make space for more than the next moment.
            while self.bytes > MAX_BYTES / 8 * 7 {
                self.thin_out();
            }
        }
        state.clone()
    }

    /// Forgets every other moment of the older half.
    fn thin_out(&mut self) {
        let older = self.states.keys().copied().take(self.states.len() / 2);
        for group in older.step_by(2).collect::<Vec<_>>() {
            self.states.remove(&group);
        }
        let mut previous = None;
        let copies = (self.states.values()).map(|it| copied_bytes(previous.replace(it), it));
        self.bytes = copies.sum();
    }
}

/// Returns the size of the partitions that `state` does not share with `previous`.
fn copied_bytes(previous: Option<&State>, state: &State) -> usize {
    let copies = state.partitions().filter(|(id, partition)| {
        previous.is_none_or(|previous| !Arc::ptr_eq(previous.partition(*id), partition))
    });
    let entries = copies.map(|(_, copy)| copy.vector.len().min(MAX_COPIED_ENTRIES));
    entries.map(|count| COPY_BYTES + count * ENTRY_BYTES).sum()
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::{ReplicaId, Seq};
    use grapevine_model::{PARTITIONS, PartitionId, PartitionState};

    use super::*;

    /// Inserts moments that each change `changed` partitions. Returns the cache, and the number of
    /// partition states that it keeps in memory.
    fn fill(moments: usize, changed: usize, incarnations: u8) -> (MomentCache, usize) {
        let mut partition = PartitionState::default();
        for number in 0..incarnations {
            partition.advance(ReplicaId::from_bytes([number; 16]), Seq::new(1));
        }
        let (mut cache, mut state) = (MomentCache::default(), State::default());
        let all: Vec<_> = PartitionId::all().collect();
        let mut ids = all.iter().copied().cycle();
        let mut copies = Vec::new();
        for group in (0..).take(moments) {
            for id in ids.by_ref().take(changed) {
                state.set(id, partition.clone());
                copies.push(Arc::downgrade(state.partition(id)));
            }
            cache.get_or_insert(group, &state);
            assert_eq!(cache.newest().map(|(newest, _)| newest), Some(group));
        }
        let retained = copies.iter().filter(|copy| copy.strong_count() > 0);
        (cache, retained.count())
    }

    #[test]
    fn a_busy_node_keeps_its_latest_moments_in_limited_memory() {
        for (changed, incarnations, max_copies) in [(PARTITIONS, 5, 16_500), (40, 60, 2_500)] {
            let (cache, copies) = fill(1_000, changed, incarnations);
            assert!(copies <= max_copies, "{copies} copies");
            assert!((980..1_000).all(|group| cache.get(group).is_some()));
        }
    }

    #[test]
    fn a_quiet_node_keeps_all_moments_up_to_their_limit() {
        assert_eq!(fill(MAX_MOMENTS, 4, 5).0.states.len(), MAX_MOMENTS);
        assert!(fill(MAX_MOMENTS + 1, 4, 5).0.states.len() < MAX_MOMENTS);
    }
}
