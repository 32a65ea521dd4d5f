//! A new contact, as far as it is known before its write has a dot and a time.
//!
//! Law: the results equal those of the same edit of an empty entity with the real dot and time.

use std::collections::BTreeSet;

use bytes::Bytes;
use grapevine_crdt::raw::{
    Dot, Entity, FieldCell, LwwMapView, Rank, ReplicaId, Seq, Timestamp, Value,
};
use grapevine_model::{EntityId, EntityVersion, merged, rfc3339};

use crate::{
    Contact, ContactDraft, Region, WriteStamp,
    contact::encode_time,
    edits,
    fields::attributes::{CREATED, REQUEST, is_contact},
    search::index::contact_rows,
};

/// Maximum number of prepared index rows. The rows of many short words are far larger than their
/// request, and all contacts of a batch wait in memory.
const MAX_INDEX_ROWS: usize = 64;

/// The cells and the index rows of a contact that does not exist yet.
#[derive(Clone, Debug)]
pub struct NewContact {
    cells: Vec<FieldCell>,
    /// `None` if there are too many.
    pub index_rows: Option<BTreeSet<Bytes>>,
}

impl NewContact {
    /// Returns the cells that create `draft`, with a placeholder for the dot and the time.
    /// `request_hash` is as in [`edits::create`].
    #[must_use]
    pub fn plan(
        draft: &ContactDraft,
        request_hash: Option<[u8; 32]>,
        region: Option<Region>,
    ) -> Vec<FieldCell> {
        let placeholder = WriteStamp {
            dot: Dot::new(ReplicaId::from_bytes([0; 16]), Seq::new(1)),
            time: Timestamp::from_unix_ms(1),
            collected: None,
            region,
        };
        let empty = Entity::default();
        let mut target = edits::draft_attributes(&empty, draft, region);
        target.extend(request_hash.map(|hash| (REQUEST.to_owned(), hash.to_vec())));
        edits::diff(&empty, target, placeholder).0
    }

    /// Prepares the contact `id` from the `cells` of any one write to an empty entity. Also returns
    /// the entity after them. Returns `None` unless they only set the values of a contact.
    #[must_use]
    pub fn new(id: &EntityId, cells: Vec<FieldCell>) -> Option<(Self, Entity)> {
        let entity = merged(&Entity::default(), &cells);
        if !cells.iter().all(sets_value) || !is_contact(&entity) {
            return None;
        }
        // One write has no duplicates, so the hooks add no row to these.
        let rows = contact_rows(id.key(), &entity);
        let index_rows = (rows.len() <= MAX_INDEX_ROWS).then_some(rows);
        Some((Self { cells, index_rows }, entity))
    }

    /// Returns the cells of the write `stamp` to an empty entity. `view` gets the times and the
    /// version of that write.
    #[must_use]
    pub fn finish(self, stamp: WriteStamp<'_>, view: Option<&mut Contact>) -> Vec<FieldCell> {
        let empty = Entity::default();
        let mut cells = self.cells;
        for FieldCell { field, cell } in &mut cells {
            cell.dot = stamp.dot;
            cell.rank = Rank::at(stamp.time);
            if field.attribute() == Some(CREATED) {
                cell.value = Value::Bytes(encode_time(stamp.time));
            }
        }
        let last_value = cells.len() - 1;
        if let Some(collected) = stamp.collected {
            cells.extend(LwwMapView::new(&empty).clear(collected, stamp.dot));
        }
        if let Some(view) = view {
            // All values have the same dot and time, so one of them gives the version.
            let version = EntityVersion::from_entity(&merged(&empty, &cells[last_value..]));
            debug_assert_eq!(version, EntityVersion::from_entity(&merged(&empty, &cells)));
            view.version = version.to_text();
            view.created_at = rfc3339(stamp.time);
            view.updated_at.clone_from(&view.created_at);
        }
        cells
    }
}

fn sets_value(FieldCell { field, cell }: &FieldCell) -> bool {
    field.attribute().is_some() && cell.bytes().is_some()
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::VersionVector;
    use grapevine_model::Collection;
    use serde_json::json;

    use super::*;
    use crate::{Creation, STORE_HOOKS, read_contact};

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
        let cells = NewContact::plan(&draft, Some([1; 32]), stamp.region);
        let (mut prepared, planned) = NewContact::new(&id, cells).expect("a valid contact");
        let mut contact = read_contact("ada", &planned).expect("a visible contact");
        let index_rows = prepared.index_rows.take();
        let cells = prepared.finish(stamp, Some(&mut contact));

        let empty = Entity::default();
        let entity = merged(&empty, &cells);
        assert_eq!(
            Creation::Created(cells),
            edits::create(&empty, &draft, &[1; 32], stamp)
        );
        assert_eq!(Some(contact), read_contact("ada", &entity));
        assert_eq!(index_rows, Some(STORE_HOOKS.index_rows(&id, &entity)));
    }
}
