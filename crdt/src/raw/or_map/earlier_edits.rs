//! Cancels the earlier offline edits of one client, on whichever replica they are.
//!
//! For example, replica A stores a creation, and its response is lost. The client corrects that edit,
//! which gets a new id, and then deletes the map on replica B. No version names the write of A. But
//! its edit marker names the client, so a cancellation can name a range of those markers.

use std::{collections::BTreeSet, ops::Range};

use super::{
    OrMapView, OrMapWrite, keys::cancelled_edits, part::Cancellation, write::MAX_PENDING_EDITS,
};
use crate::raw::{Dot, Entity, Observation};

/// Some edits of one client. The name of each edit marker is `client` and then a number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EarlierEdits {
    /// The beginning of the names. It has no space.
    pub client: String,
    /// The numbers, as texts of one length.
    pub numbers: Range<String>,
}

impl EarlierEdits {
    /// Returns the writes that have applied these edits.
    pub(super) fn writes(&self, entity: &Entity) -> BTreeSet<Dot> {
        let Range { start, end } = &self.numbers;
        entity
            .attributes(&self.client)
            .filter(|(name, _)| (&**start..&**end).contains(&&name[self.client.len()..]))
            .flat_map(|(_, marker)| marker.cells().map(|cell| cell.dot))
            .collect()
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
    /// change.
    pub fn supersede(&mut self, earlier: EarlierEdits, is_removal: bool) {
        // Other edits only avoid a needless conflict, so they leave room for a removal.
        let limit = MAX_PENDING_EDITS / if is_removal { 1 } else { 2 };
        if self.map.cancellations.len() < limit {
            self.earlier_edits = Some(earlier);
            self.cancellation.get_or_insert_with(|| Cancellation {
                observation: Observation::default(),
                fields: BTreeSet::new(),
            });
        }
    }
}
