//! Cancels the earlier offline edits of one client, on whichever replica they are.
//!
//! For example, replica A stores a creation, and its response is lost. The client corrects that edit,
//! which gets a new id, and then deletes the map on replica B. No version names the write of A. But
//! its edit marker names the client, so a cancellation can name a range of those markers.
//!
//! While a map has such a cancellation, each removal of that client gets one too. A node writes
//! tombstones for the hidden values at once, because their markers may go before the cancellation
//! does. Stamps are exempt, or a user could cancel the stamp of an own edit and keep its other
//! effects.

use std::collections::BTreeSet;

use super::{
    OrMapView, OrMapWrite,
    keys::{EarlierEdits, cancelled_edits},
    part::Cancellation,
    write::MAX_PENDING_EDITS,
};
use crate::raw::{Dot, Entity, FieldCell, Observation};

impl Entity {
    /// Returns the cells of the write `dot` that cancels the superseded values for good; none if
    /// there are none. Their edit markers may be forgotten before the clean-up.
    #[must_use]
    pub fn cancel_superseded(&self, dot: Dot) -> Vec<FieldCell> {
        if !self.may_need_clean_up() {
            return Vec::new();
        }
        let cancellations = OrMapView::metadata_fields(self)
            .filter(|(key, _)| cancelled_edits(key).is_some())
            .flat_map(|(_, field)| field.cells().filter(|cell| !cell.is_marker()));
        let Some(time) = cancellations.map(|cell| cell.rank.time()).max() else {
            return Vec::new();
        };
        let map = OrMapView::new(self);
        let map = map.completed();
        let mut write = map.write(dot, time, 0);
        let entries = [&map.entries[..], &map.creations, &map.cancelled].concat();
        let cancelled = map.cancelled.iter();
        let cancelled: BTreeSet<_> = cancelled.map(|entry| (entry.key, entry.cell.dot)).collect();
        write.cancel_values(&entries, |entry| {
            cancelled.contains(&(entry.key, entry.cell.dot))
        });
        for (path, _) in map.masks.iter().filter(|(_, mask)| mask.is_dirty) {
            write.write_mask(path, &[], false);
        }
        write.finish()
    }
}

impl OrMapView<'_> {
    /// Returns true if an edit of `client` may still be on its way from another replica.
    #[must_use]
    pub fn awaits_edits_of(&self, client: &str) -> bool {
        let mut keys = self.cancellations.iter();
        keys.any(|(key, _)| cancelled_edits(key).is_some_and(|edits| edits.client == client))
    }
}

impl OrMapWrite<'_> {
    /// Makes this offline edit also cancel the `earlier` ones when they arrive. Call it before any
    /// change. A map has limited room for that, and keeps half of it for what `is_essential`.
    pub fn supersede(&mut self, earlier: EarlierEdits, is_essential: bool) {
        let limit = MAX_PENDING_EDITS / if is_essential { 1 } else { 2 };
        let pending = self.map.cancellations.iter();
        if pending
            .filter(|(key, _)| cancelled_edits(key).is_some())
            .count()
            < limit
        {
            self.earlier_edits = Some(earlier);
            self.cancellation.get_or_insert_with(|| Cancellation {
                observation: Observation::default(),
                fields: BTreeSet::new(),
            });
        }
    }
}
