//! Writes one card of an imported file.

use grapevine_contacts_model::{
    Card, Change, ImportedCards, WriteStamp,
    edits::ContactEdit,
    import_undo::ImportChange,
    vcard::edit::{self, CardOwner},
};
use grapevine_crdt::raw::Entity;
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
    /// True if the card takes back later edits and the deletion of the contact.
    pub(crate) restores: bool,
}

impl ImportedCard {
    /// Returns the cells that the card writes to its contact `entity`.
    pub(crate) fn edit(
        &self,
        entity: &Entity,
        stamp: WriteStamp<'_>,
    ) -> Result<ContactEdit, ServiceError> {
        let apply = if self.restores {
            edit::restore
        } else {
            edit::import
        };
        Ok(apply(
            entity,
            &self.card,
            (&self.owner, &self.source),
            stamp,
        )?)
    }

    pub(super) fn run(
        &self,
        id: &EntityId,
        writer: &mut ContactWriter<'_, '_, '_>,
    ) -> Result<Reply, ServiceError> {
        let before = writer.batch.entity(id)?;
        // At the end of the scope, the contact enters the groups that wait for it.
        let effect = ContactWriter::scope(writer, |writer| self.write(id, writer))?;
        let change = ImportChange::between(&before, &writer.batch.entity(id)?);
        Ok(ContactReply::Imported(effect, Box::new(change)).into())
    }

    fn write(
        &self,
        id: &EntityId,
        writer: &mut ContactWriter<'_, '_, '_>,
    ) -> Result<Change, ServiceError> {
        let region = region(writer.context);
        let change = writer.write(id, |edit| self.edit(edit.entity, stamp(edit, region)))?;
        // Only a card with a `UID` can be a member that a group waits for.
        writer.arrivals.clear();
        if change == Change::Created && self.card.uid.is_some() {
            let id = id.clone();
            let was_merged = false;
            writer.arrivals.push(Arrival { id, was_merged });
        }
        Ok(change)
    }
}
