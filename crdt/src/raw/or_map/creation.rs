//! Decides whether a map exists: it needs a live field, and a live write that has created it.
//!
//! An *edit* does not create the map. So if a delete cancels the creation, the concurrent edits are
//! hidden, and no fragment of the map stays.
//!
//! Each other value or increment creates the map. That must still count after an edit has replaced
//! the value, so its write also stores a *creation*, which only a delete cancels.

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
        let omitted = self.omitted.iter().filter(|omitted| omitted.creates_map);
        values
            .chain(&self.creations)
            .map(Entry::deadline)
            .chain(omitted.map(|omitted| omitted.generation.deadline))
    }

    /// Returns the deadlines of the values and increments at the top.
    pub(super) fn field_deadlines(&self) -> impl Iterator<Item = Deadline> {
        self.entries
            .iter()
            .filter(|entry| entry.members.is_empty())
            .map(Entry::deadline)
            .chain(self.runs().map(|run| run.generation.deadline))
            .chain(
                self.omitted
                    .iter()
                    .filter(|omitted| omitted.has_field)
                    .map(|omitted| omitted.generation.deadline),
            )
    }

    /// Returns the creations of a map without data. They can go once all members have its cells.
    ///
    /// The removal of the last field does not delete the map, so a late edit of another field must
    /// find it created. That removal has no time. But its tombstone stays for as long as deletions
    /// are remembered, so the creations wait for it.
    pub(super) fn unused_creations(&self) -> Vec<Entry<'a>> {
        let has_no_fields = || {
            let mut keys = self.entity.fields().map(|(key, _)| key);
            keys.all(|key| key.map_field().is_none())
        };
        if self.generations().next().is_none() && has_no_fields() {
            return self.creations.clone();
        }
        Vec::new()
    }
}
