//! Writes one card of an imported file.

use grapevine_contacts_model::{
    Card, Change, ImportedCards,
    vcard::edit::{self, CardOwner},
};
use grapevine_model::EntityId;
use serde::{Deserialize, Serialize};

use grapevine_service::{Reply, ServiceError};

use super::{ContactReply, ContactWriter, region, stamp, writer::Arrival};

/// A card of an imported file, and the contact that it belongs to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ImportedCard {
    pub(crate) card: Card,
    pub(crate) owner: CardOwner,
    /// The cards of the file that the contact got so far.
    pub(crate) source: ImportedCards,
}

impl ImportedCard {
    pub(super) fn run(
        &self,
        id: &EntityId,
        writer: &mut ContactWriter<'_, '_, '_>,
    ) -> Result<Reply, ServiceError> {
        let region = region(writer.context);
        let change = writer.write(id, |edit| {
            let to = (&self.owner, &self.source);
            let stamp = stamp(edit, region);
            Ok(edit::import(edit.entity, &self.card, to, stamp)?)
        })?;
        // Only a card with a `UID` can be a member that a group waits for.
        writer.arrivals.clear();
        if change == Change::Created && self.card.uid.is_some() {
            let id = id.clone();
            let was_merged = false;
            writer.arrivals.push(Arrival { id, was_merged });
        }
        Ok(ContactReply::Imported(change).into())
    }
}
