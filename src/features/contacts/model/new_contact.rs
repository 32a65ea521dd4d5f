//! A new contact, as far as it is known before its write has a dot and a time.
//!
//! Law: the results equal those of [`edits::put`] or [`edits::create`] on an empty entity.

use std::collections::BTreeSet;

use bytes::Bytes;
use grapevine_crdt::raw::{Dot, Entity, FieldCell, ReplicaId, Seq, Timestamp};
use grapevine_model::{EntityId, EntityVersion, merged, rfc3339};

use crate::{
    Contact, ContactDraft, Region, SCHEMA, WriteStamp, edits,
    fields::attributes::{Attributes, CREATED, REQUEST},
    read_contact,
};

/// Maximum number of prepared index rows. The rows of many short words are far larger than their
/// request, and all contacts of a batch wait in memory.
const MAX_INDEX_ROWS: usize = 64;

/// The stored values, the view and the index rows of a contact that does not exist yet.
#[derive(Clone, Debug)]
pub struct NewContact {
    attributes: Attributes,
    contact: Contact,
    /// `None` if there are too many, or if they depend on the stored ids of groups.
    pub index_rows: Option<BTreeSet<Bytes>>,
}

impl NewContact {
    /// Prepares the contact `id`. `request_hash` is as in [`edits::create`].
    #[must_use]
    pub fn new(
        id: &EntityId,
        draft: &ContactDraft,
        request_hash: Option<[u8; 32]>,
        region: Option<Region>,
    ) -> Option<Self> {
        let placeholder = WriteStamp {
            dot: Dot::new(ReplicaId::from_bytes([0; 16]), Seq::new(1)),
            time: Timestamp::from_unix_ms(1),
            collected: None,
            region,
        };
        let mut entity = Entity::default();
        let mut attributes = Attributes::new();
        let (cells, _) = edits::put(&entity, draft, placeholder);
        for change in cells {
            attributes.insert(
                change.field.attribute()?.to_owned(),
                change.cell.bytes()?.to_vec(),
            );
            entity.merge_cell(change);
        }
        attributes.remove(CREATED);
        attributes.extend(request_hash.map(|hash| (REQUEST.to_owned(), hash.to_vec())));
        let index_rows = draft
            .groups
            .is_empty()
            .then(|| SCHEMA.index_rows(id, &entity));
        Some(Self {
            attributes,
            contact: read_contact(id.key(), &entity)?,
            index_rows: index_rows.filter(|rows| rows.len() <= MAX_INDEX_ROWS),
        })
    }

    /// Returns the cells of the write `stamp` to an empty entity, and the contact after them.
    #[must_use]
    pub fn finish(self, stamp: WriteStamp<'_>) -> (Vec<FieldCell>, Contact) {
        let empty = Entity::default();
        // The values of the entries have their provenance already.
        let (cells, _) = edits::diff_view(&empty, self.attributes, stamp);
        let entity = merged(&empty, &cells);
        let time = rfc3339(stamp.time);
        let contact = Contact {
            created_at: time.clone(),
            updated_at: time,
            revived: entity.is_revived(),
            version: EntityVersion::from_entity(&entity).to_text(),
            ..self.contact
        };
        (cells, contact)
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::VersionVector;
    use grapevine_model::Collection;
    use serde_json::json;

    use super::*;
    use crate::Creation;

    #[test]
    fn a_prepared_contact_equals_one_that_the_writer_makes() {
        let id = EntityId::new(Collection::Contacts, "ada").expect("a valid key");
        let replica = ReplicaId::from_bytes([7; 16]);
        let collected: VersionVector = [(replica, Seq::new(3))].into_iter().collect();
        let stamp = WriteStamp {
            dot: Dot::new(replica, Seq::new(9)),
            time: Timestamp::from_unix_ms(1_700_000_000_000),
            collected: Some(&collected),
            region: Region::from_name("GB"),
        };
        let json = json!({
            "name_parts": {"given": "Ada", "family": "Byron"},
            "phones": [{"number": "020 7946 0000"}, {"number": "020 7946 0000", "label": "fax"}],
            "addresses": [{"locality": "London"}],
        });
        let draft = ContactDraft::from_json(None, &json).expect("a valid contact");
        let mut prepared =
            NewContact::new(&id, &draft, Some([1; 32]), stamp.region).expect("a valid contact");
        let index_rows = prepared.index_rows.take();
        let (cells, contact) = prepared.finish(stamp);

        let empty = Entity::default();
        let entity = merged(&empty, &cells);
        assert_eq!(
            Creation::Created(cells),
            edits::create(&empty, &draft, &[1; 32], stamp)
        );
        assert_eq!(Some(contact), read_contact("ada", &entity));
        assert_eq!(index_rows, Some(SCHEMA.index_rows(&id, &entity)));
    }
}
