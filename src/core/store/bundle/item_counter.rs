//! Counts the items that an import has created, changed and deleted.
//!
//! Several operations can change one item: a rejoin first merges it, and may then delete it. So the
//! changes of a partition are combined before they are counted.

use std::collections::BTreeMap;

use grapevine_model::PartitionId;

use super::stats::ItemCounts;
use crate::kernel::ItemChange;

/// Bounds the memory. If more items of one partition change, a rejoin can count an item twice.
const MAX_PENDING_ITEMS: usize = 50_000;

#[derive(Default)]
pub(super) struct ItemCounter {
    partition: Option<PartitionId>,
    pending: BTreeMap<(&'static str, u128), ItemChange>,
    counts: BTreeMap<&'static str, ItemCounts>,
}

impl ItemCounter {
    /// Adds the changes of the next operation.
    pub(super) fn add(&mut self, partition: PartitionId, changes: Vec<ItemChange>) {
        if self.partition.replace(partition) != Some(partition) {
            self.flush();
        }
        for mut change in changes {
            let key = (change.kind, change.key_hash);
            match self.pending.remove(&key) {
                Some(earlier) if earlier.after == change.before => change.before = earlier.before,
                // Another writer has changed the item in between, and that must not count.
                Some(earlier) => self.count(earlier),
                None if self.pending.len() >= MAX_PENDING_ITEMS => self.flush(),
                None => {}
            }
            self.pending.insert(key, change);
        }
    }

    /// Returns the counts of each kind that has any.
    pub(super) fn finish(mut self) -> BTreeMap<&'static str, ItemCounts> {
        self.flush();
        self.counts
            .retain(|_, counts| *counts != ItemCounts::default());
        self.counts
    }

    fn flush(&mut self) {
        for change in std::mem::take(&mut self.pending).into_values() {
            self.count(change);
        }
    }

    fn count(&mut self, change: ItemChange) {
        let counts = self.counts.entry(change.kind).or_default();
        let [(old, old_conflicts), (new, new_conflicts)] = [change.before, change.after]
            .map(|item| item.map_or_default(|item| (item.content, item.conflicts)));
        counts.conflicts += new_conflicts.difference(&old_conflicts).count() as u64;
        let has_settled_conflict = !old_conflicts.is_subset(&new_conflicts);
        match (old, new) {
            (None, Some(_)) => counts.created += 1,
            (Some(_), None) => counts.deleted += 1,
            _ => counts.changed += u64::from(old != new || has_settled_conflict),
        }
    }
}
