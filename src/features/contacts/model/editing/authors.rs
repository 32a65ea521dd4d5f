//! The authors of a contact: which access token made each write. They replicate with the contact,
//! so every node names the same author in conflicts and in its history.
//!
//! The attribute `access_tokens` maps dots to names. Each write replaces it, and drops the dots
//! that no cell has any more. Concurrent writes leave several cells, and readers use all of them.
//!
//! A value would keep a deleted contact visible. So a write without values records its author in a
//! marker (see [`Cell::is_marker`]), which is garbage-collected with the deletion.
//!
//! Law: the cell for an author changes nothing else that the contact shows.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
};

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, Field, FieldCell, FieldKey, Rank, Value,
};
use grapevine_util::codec;

use crate::fields::attributes::{AUTHORS, KIND, encode_value, stored_field};

const FORMAT: u8 = 1;
/// The prefix of the name of a marker. The author follows.
const MARKER_PREFIX: &str = "author/";

/// Adds `author` to the `cells` of one write to `entity`. Does nothing if there are no cells, or
/// if the entity is not a contact.
pub fn add_author(entity: &Entity, cells: &mut Vec<FieldCell>, author: &str) {
    let kind = FieldKey::Attribute(KIND.into());
    let is_contact = entity.field(&kind).is_none() && cells.iter().all(|cell| cell.field != kind);
    let Some(dot) = cells
        .first()
        .filter(|_| is_contact)
        .map(|change| change.cell.dot)
    else {
        return;
    };
    let values = cells.iter().filter(|cell| cell.cell.bytes().is_some());
    let Some(rank) = values.map(|value| value.cell.rank).max() else {
        return cells.push(marker(dot, author));
    };
    let key = FieldKey::Attribute(AUTHORS.into());
    let others = entity.cells().filter(|(field, _)| **field != key);
    let in_use: BTreeSet<Dot> = others.map(|(_, cell)| cell.dot).collect();
    let mut authors = authors(entity);
    authors.retain(|dot, _| in_use.contains(dot));
    authors.insert(dot, author.to_owned());
    let stored = entity.field(&key);
    let cell = Cell {
        rank,
        dot,
        // Without the removals: the other cells say whether the writer knew of them.
        seen: stored.map_or_default(Field::seen),
        value: Value::Bytes(encode_value(FORMAT, &authors)),
    };
    // A write has one cell for each field, and a restore writes all attributes again.
    cells.retain(|cell| cell.field != key);
    cells.push(FieldCell { field: key, cell });
}

/// Returns the author of the write `dot`; `None` if the write had no access token.
#[must_use]
pub(crate) fn author_of(entity: &Entity, dot: Dot) -> Option<String> {
    Authors::new(entity).get(dot)
}

/// The authors of all writes to a contact. They are decoded once, at their first use.
pub(super) struct Authors<'a> {
    entity: &'a Entity,
    names: OnceCell<BTreeMap<Dot, String>>,
}

impl<'a> Authors<'a> {
    pub(super) const fn new(entity: &'a Entity) -> Self {
        let names = OnceCell::new();
        Self { entity, names }
    }

    /// Like [`author_of`].
    pub(super) fn get(&self, dot: Dot) -> Option<String> {
        let names = self.names.get_or_init(|| {
            let mut names = authors(self.entity);
            for (name, marker) in self.entity.attributes(MARKER_PREFIX) {
                for cell in marker.cells() {
                    let author = || name[MARKER_PREFIX.len()..].to_owned();
                    names.entry(cell.dot).or_insert_with(author);
                }
            }
            names
        });
        names.get(&dot).cloned()
    }
}

fn authors(entity: &Entity) -> BTreeMap<Dot, String> {
    let field = stored_field(entity, AUTHORS);
    let values = field.into_iter().flat_map(Field::cells);
    let decode = |bytes| codec::decode_versioned::<BTreeMap<Dot, String>>(FORMAT, bytes).ok();
    values
        .filter_map(|cell| decode(cell.bytes()?))
        .flatten()
        .collect()
}

fn marker(dot: Dot, author: &str) -> FieldCell {
    FieldCell {
        field: FieldKey::Attribute(format!("{MARKER_PREFIX}{author}").into()),
        cell: Cell {
            rank: Rank::default(),
            dot,
            seen: CausalContext::default(),
            value: Value::Tombstone,
        },
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Seq, Timestamp};
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::{
        Contact, ContactDraft, WriteStamp,
        editing::{conflicts::conflicts, edits},
        read_contact,
    };

    /// Runs edits, deletions and merges on two replicas. The author of a write is its title.
    fn run(steps: &[(bool, u8)], has_authors: bool) -> [Entity; 2] {
        let mut replicas = [Entity::default(), Entity::default()];
        for (seq, (is_second, action)) in (1..).zip(steps) {
            let other = replicas[usize::from(!is_second)].clone();
            let entity = &mut replicas[usize::from(*is_second)];
            let replica = ReplicaId::from_bytes([u8::from(*is_second); 16]);
            let stamp = WriteStamp {
                dot: Dot::new(replica, Seq::new(seq)),
                time: Timestamp::from_unix_ms(seq),
                collected: None,
                region: None,
            };
            let contact = json!({"name": "Ada", "title": seq.to_string()});
            let draft = ContactDraft::from_json(None, &contact).expect("the contact is valid");
            let mut cells = match action {
                0 => edits::delete(entity, stamp),
                1 => {
                    entity.merge(&other);
                    Vec::new()
                }
                _ => edits::put(entity, &draft, stamp).0,
            };
            // A response has the contact as it is before the author is added.
            let response = edits::after("ada", entity, &cells);
            if has_authors {
                add_author(entity, &mut cells, &seq.to_string());
            }
            entity.merge_under(None, cells);
            assert_eq!(read_contact("ada", entity), response);
        }
        replicas
    }

    proptest! {
        #[test]
        fn authors_are_right_and_change_nothing_else(
            steps in prop::collection::vec((any::<bool>(), 0..4_u8), 0..24),
        ) {
            let visible = |entity| {
                let contact = read_contact("ada", entity)?;
                Some(Contact { version: String::new(), ..contact })
            };
            let signed = run(&steps, true);
            let plain = run(&steps, false);
            for (signed, plain) in signed.iter().zip(&plain) {
                prop_assert_eq!(visible(signed), visible(plain));
                for conflict in conflicts(signed) {
                    for version in conflict.winner.into_iter().chain([conflict.lost]) {
                        prop_assert_eq!(version.value, json!(version.author));
                    }
                }
            }
        }
    }

    #[test]
    fn the_authors_of_replaced_values_are_forgotten() {
        let [entity, _] = run(&[(false, 2); 50], true);
        let names: Vec<String> = authors(&entity).into_values().collect();
        assert_eq!(names, ["1", "49", "50"]);
    }
}
