//! Remembers the version vectors at the moments for which this incarnation gave positions.
//!
//! Only the newest moment has a whole state. Each older one has the entries in which it differs
//! from a later moment. So its size does not depend on the length of the vectors, which grow with
//! each restart in the cluster. A client whose moment is forgotten continues from a checkpoint.
//!
//! Invariant: the oldest moments are forgotten first, and the newest never.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::{ReplicaId, Seq};
use grapevine_model::{Cut, PARTITIONS, PartitionId, PartitionSet};
use grapevine_store::State;

/// Maximum number of moments beside the newest.
const MAX_MOMENTS: usize = 2_048;
/// Maximum number of entries in all differences. They take 2 MiB.
const MAX_ENTRIES: usize = 65_536;

/// Moments by the number of their commit.
#[derive(Debug, Default)]
pub(super) struct MomentCache {
    newest: Option<(u64, State)>,
    older: BTreeMap<u64, Difference>,
    /// The number of entries in `older`.
    entries: usize,
}

/// The entries that turn the vectors of the later moment `base` into those of an earlier one.
#[derive(Debug)]
struct Difference {
    base: u64,
    entries: Box<[(PartitionId, ReplicaId, Seq)]>,
}

impl MomentCache {
    pub(super) fn contains(&self, commit: u64) -> bool {
        self.older.contains_key(&commit)
            || self.newest().is_some_and(|(newest, _)| newest == commit)
    }

    pub(super) fn newest(&self) -> Option<(u64, &State)> {
        let (commit, state) = self.newest.as_ref()?;
        Some((*commit, state))
    }

    /// Returns the vectors of `partitions` at `commit`. The other vectors are empty.
    pub(super) fn cut(&self, mut commit: u64, partitions: PartitionSet) -> Option<Cut> {
        let (newest, state) = self.newest()?;
        // An old moment needs thousands of look-ups here, so this is a table of sorted lists.
        let mut earlier = vec![Vec::<(ReplicaId, Seq)>::new(); PARTITIONS];
        while commit != newest {
            let Difference { base, entries } = self.older.get(&commit)?;
            for (id, replica, seq) in entries.iter().filter(|(id, ..)| partitions.contains(*id)) {
                let vector = &mut earlier[id.index()];
                if let Err(index) = vector.binary_search_by(|(other, _)| other.cmp(replica)) {
                    vector.insert(index, (*replica, *seq));
                }
            }
            commit = *base;
        }
        let mut cut = Cut::default();
        for id in partitions.iter() {
            let entries = earlier[id.index()].iter().copied();
            cut.set(id, state.partition(id).vector.with(entries));
        }
        Some(cut)
    }

    /// Adds `commit`, unless it is there. Commits may come in any order.
    pub(super) fn insert(&mut self, commit: u64, state: &State) {
        if self.contains(commit) {
            return;
        }
        let mut later = (commit, state.clone());
        if let Some(mut earlier) = self.newest.take() {
            if earlier.0 > later.0 {
                std::mem::swap(&mut earlier, &mut later);
            }
            let base = later.0;
            let entries = differing_entries(&earlier.1, &later.1);
            self.entries += entries.len();
            self.older.insert(earlier.0, Difference { base, entries });
        }
        self.newest = Some(later);
        while (self.older.len() > MAX_MOMENTS || self.entries > MAX_ENTRIES)
            && let Some((_, oldest)) = self.older.pop_first()
        {
            self.entries -= oldest.entries.len();
        }
    }
}

/// Returns the entries of `state` that differ in `base`. A missing entry has [`Seq::ZERO`].
fn differing_entries(state: &State, base: &State) -> Box<[(PartitionId, ReplicaId, Seq)]> {
    let mut entries = Vec::new();
    for (id, partition) in state.partitions() {
        if !Arc::ptr_eq(partition, base.partition(id)) {
            let ours = &partition.vector;
            let theirs = &base.partition(id).vector;
            let differing = theirs.raised_above(ours).chain(ours.raised_above(theirs));
            entries.extend(differing.map(|(replica, _)| (id, replica, ours.get(replica))));
        }
    }
    entries.into()
}

#[cfg(test)]
mod tests {
    use grapevine_model::PartitionState;
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn set_entry(state: &mut State, id: PartitionId, replica: u8, seq: u64) {
        let entry = (ReplicaId::from_bytes([replica; 16]), Seq::new(seq));
        let partition = PartitionState {
            vector: state.partition(id).vector.with([entry]),
            ..PartitionState::default()
        };
        state.set(id, partition);
    }

    /// Returns the number of moments that are remembered, if each one changes `changed` partitions.
    fn remembered(moments: u64, changed: usize, incarnations: u8) -> usize {
        let mut cache = MomentCache::default();
        let mut state = State::default();
        for id in PartitionId::all().take(changed) {
            (0..incarnations).for_each(|replica| set_entry(&mut state, id, replica, 1));
        }
        for commit in 0..moments {
            for id in PartitionId::all().take(changed) {
                set_entry(&mut state, id, 0, commit + 2);
            }
            cache.insert(commit, &state);
        }
        let count = (0..moments)
            .rev()
            .take_while(|commit| cache.contains(*commit));
        let count = count.count();
        assert_eq!(count, cache.older.len() + 1, "the latest moments stay");
        count
    }

    #[test]
    #[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
    fn the_limits_do_not_depend_on_the_number_of_incarnations() {
        for incarnations in [1, 40] {
            let busy = remembered(300, PARTITIONS, incarnations);
            assert_eq!(busy, MAX_ENTRIES / PARTITIONS + 1);
            assert_eq!(remembered(3_000, 2, incarnations), MAX_MOMENTS + 1);
        }
    }

    proptest! {
        #[test]
        fn a_moment_has_the_vectors_with_which_it_was_first_added(
            moments in vec((0..20_u64, vec((0..3_u8, 0..3_u8, 0..5_u64), 0..4)), 1..20),
        ) {
            let mut cache = MomentCache::default();
            let mut state = State::default();
            let mut model = BTreeMap::new();
            for (commit, changes) in moments {
                for (partition, replica, seq) in changes {
                    set_entry(&mut state, PartitionId::new(partition), replica, seq);
                }
                cache.insert(commit, &state);
                model.entry(commit).or_insert_with(|| state.cut());
            }
            for commit in 0..20 {
                prop_assert_eq!(cache.cut(commit, PartitionSet::ALL), model.remove(&commit));
            }
        }
    }
}
