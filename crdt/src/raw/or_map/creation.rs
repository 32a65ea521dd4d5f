//! Decides whether a map exists: it needs a live field, and a live write that has created it.
//!
//! An *edit* does not create the map. So if a delete cancels the creation, the concurrent edits are
//! hidden, and no fragment of the map stays.
//!
//! Each other value or increment creates the map. That must still count after an edit has replaced
//! the value, so its write also stores a *creation*, which only a delete cancels. The maps of version
//! 0.3.0 have none. There, an edit masks the old value, and leaves its cell. The clean-up removes
//! these cells, except the last one.

use super::{Deadline, Entry, OrMapView};

impl<'a> OrMapView<'a> {
    /// Returns true if the map has a visible field.
    #[must_use]
    pub fn exists(&self, now_ms: u64) -> bool {
        self.is_created(now_ms)
            && self
                .field_deadlines()
                .any(|deadline| deadline > Deadline::At(now_ms))
    }

    /// Returns false if all edits of the map are hidden.
    #[must_use]
    pub fn is_created(&self, now_ms: u64) -> bool {
        self.creation_deadlines()
            .any(|deadline| deadline > Deadline::At(now_ms))
            || self
                .slots
                .iter()
                .any(|stored| stored.creates_map && stored.slot.sum(now_ms).is_some())
    }

    /// Returns the deadlines of the creations, and of the values that create the map.
    pub(super) fn creation_deadlines(&self) -> impl Iterator<Item = Deadline> {
        let values = self.entries.iter().filter(|entry| entry.creates_map);
        let omitted = self
            .omitted
            .iter()
            .filter(|omitted| omitted.last_creator.is_some());
        values
            .chain(&self.creations)
            .map(Entry::deadline)
            .chain(omitted.map(|omitted| omitted.generation.deadline))
    }

    /// Returns the deadlines of the values and increments at the top.
    pub(super) fn field_deadlines(&self) -> impl Iterator<Item = Deadline> {
        self.entries
            .iter()
            .filter(|entry| entry.members.is_empty() && !entry.is_masked)
            .map(Entry::deadline)
            .chain(self.runs().map(|run| run.generation.deadline))
            .chain(
                self.omitted
                    .iter()
                    .map(|omitted| omitted.generation.deadline),
            )
    }

    /// Returns true if the map has a creation. Then no value has to stay for it.
    #[must_use]
    pub const fn has_creation(&self) -> bool {
        !self.creations.is_empty()
    }

    /// Returns true if an edit must mask `entry`, because the map could vanish with its cell.
    pub(super) fn must_stay(&self, entry: &Entry<'_>) -> bool {
        entry.creates_map
            && !self
                .creations
                .iter()
                .any(|creation| creation.deadline() >= entry.deadline())
    }

    /// Returns the creations and the masked values that the map does not need, once all members
    /// have all its cells.
    pub(super) fn unused_creations(&self) -> Vec<Entry<'a>> {
        if self.generations().next().is_none() {
            return self.all_entries().copied().collect();
        }
        // Each node keeps the same value, so two clean-ups at once do not remove them all.
        let has_successor = |entry: &Entry<'_>| {
            let order = |entry: &Entry<'_>| (entry.cell.rank, entry.cell.dot);
            self.entries.iter().rev().any(|other| {
                other.creates_map
                    && other.generation.id == entry.generation.id
                    && (other.name, order(other)) > (entry.name, order(entry))
            }) || self.omitted.iter().any(|omitted| {
                omitted.generation.id == entry.generation.id
                    && omitted.last_creator > Some(entry.name)
            })
        };
        self.entries
            .iter()
            .filter(|entry| entry.is_masked && (!self.must_stay(entry) || has_successor(entry)))
            .copied()
            .collect()
    }
}
