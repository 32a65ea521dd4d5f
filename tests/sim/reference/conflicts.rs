//! No edit vanishes unseen: each is shown, or listed as a conflict, or a writer who knew of it
//! replaced it. This check uses the simulation's own record of what each writer knew, not what the
//! cells say.

use grapevine_contacts::{Conflict, conflicts::conflicts};
use grapevine_crdt::raw::{Dot, Entity, FieldCell, FieldKey, SINGLE_VALUE_PREFIX, Value};
use grapevine_model::{Collection, EntityId};
use grapevine_store::read_entity;

use crate::world::World;

impl World {
    /// Checks that all nodes list the same conflicts, and that no edit is missing among them.
    pub(crate) fn compare_conflicts(&self) -> Result<(), String> {
        let writes = self.history.partitions.values();
        let ids = writes.flat_map(|writes| writes.entities.keys());
        for id in ids.filter(|id| id.collection() == Collection::Contacts) {
            let first = self.replica(id.partition());
            let listed = conflicts(&self.entity(first, id));
            for (number, _) in self.replicas(id.partition()) {
                let other = conflicts(&self.entity(number, id));
                if other != listed {
                    return Err(format!(
                        "node {number} lists {other:?} of {id}, node {first} {listed:?}"
                    ));
                }
            }
            self.compare_edits(id, &listed)?;
        }
        Ok(())
    }

    pub(crate) fn entity(&self, number: usize, id: &EntityId) -> Entity {
        let stored = read_entity(&self.nodes[number].rows, id);
        stored
            .expect("rows in memory can be read")
            .unwrap_or_default()
    }

    fn compare_edits(&self, id: &EntityId, listed: &[Conflict]) -> Result<(), String> {
        let partition = id.partition();
        let written = &self.history.partitions[&partition].entities[id];
        let entity = self.entity(self.replica(partition), id);
        for (dot, cells) in written {
            if self.is_lost(partition, *dot) {
                continue;
            }
            // After a lost response, two nodes can write the same offline edit. A writer who knew
            // one copy knew the edit.
            let edit = edit_mark(cells);
            let copies = written.iter().filter(|(other, cells)| {
                *other == dot || (edit.is_some() && edit_mark(cells) == edit)
            });
            for cell in cells {
                let FieldKey::Attribute(name) = &cell.field else {
                    continue;
                };
                let (Some(bytes), false) = (cell.cell.bytes(), is_bookkeeping(name)) else {
                    continue;
                };
                let mut copies = copies.clone();
                if stands(&entity, listed, name, bytes)
                    || copies.any(|(copy, _)| self.is_superseded(id, *copy, name))
                {
                    continue;
                }
                return Err(format!(
                    "{cell:?} of {id} is neither shown nor listed, and nobody knew of it who wrote: {entity:?}; \
                     all that was written is {written:?}"
                ));
            }
        }
        Ok(())
    }

    /// Returns true if a writer who knew of the write `dot` to the attribute `name` replaced it, or
    /// removed the entity.
    fn is_superseded(&self, id: &EntityId, dot: Dot, name: &str) -> bool {
        let partition = id.partition();
        let written = &self.history.partitions[&partition].entities[id];
        written.iter().any(|(by, cells)| {
            let concerns = cells.iter().any(|cell| match &cell.field {
                FieldKey::Attribute(other) => other == name,
                FieldKey::Removal(_) | FieldKey::Clearing(_) => true,
                FieldKey::Register(_) => false,
            });
            let seen = self.history.seen.get(&(partition, *by));
            // A rejoin writes removed values again, together with their removal.
            let is_rewritten = |dot| self.history.rewritten.contains(&(partition, dot));
            let names_it =
                |change: &FieldCell| matches!(&change.cell.value, Value::Dots(dots) if dots.covers(dot));
            let knew = seen.is_some_and(|seen| seen.knew(dot))
                || (is_rewritten(dot) && is_rewritten(*by) && cells.iter().any(names_it));
            *by != dot && concerns && knew
        })
    }
}

/// Returns the field that names the offline edit, if the write has exactly one.
fn edit_mark(cells: &[FieldCell]) -> Option<&FieldKey> {
    let fields = cells.iter().map(|cell| &cell.field);
    let mut marks = fields
        .filter(|field| matches!(field, FieldKey::Attribute(name) if name.starts_with("edit/")));
    marks.next().filter(|_| marks.next().is_none())
}

/// Returns true for attributes that users do not edit. Their conflicts are not listed.
fn is_bookkeeping(name: &str) -> bool {
    ["created", "touched", "source", "request"].contains(&name)
        || name.starts_with(SINGLE_VALUE_PREFIX)
}

/// Returns true if users see `bytes` of the attribute, as its value or among the conflicts.
fn stands(entity: &Entity, listed: &[Conflict], name: &str, bytes: &[u8]) -> bool {
    if !entity.is_visible() {
        return false;
    }
    let field = entity.field(&FieldKey::Attribute(name.into()));
    let visible = field.is_some_and(|field| field.winner().value == Value::Bytes(bytes.to_vec()));
    let text = String::from_utf8_lossy(bytes);
    visible
        || listed.iter().any(|conflict| {
            let element = conflict.element.as_ref();
            let of = element.map_or_else(
                || conflict.field.clone(),
                |element| format!("{}/{element}", conflict.field),
            );
            of == name && conflict.lost.value == *text
        })
}

#[test]
fn the_check_finds_an_edit_that_claims_to_have_seen_too_much() {
    use crate::{
        clients::client::Change,
        scenarios::transfers::{ids_in_one_partition, world},
        world::fault::Fault,
    };

    let mut world = world(2, Some(Fault::ClaimsToHaveSeen));
    let id = ids_in_one_partition(Collection::Contacts, 1).remove(0);
    world.write_durably(0, &id, Change::Set("name", 1));
    world.converge();
    world.disconnect_both(0, 1);
    for number in 0..2 {
        world.write_durably(number, &id, Change::Set("name", 2 + u32::from(number == 1)));
    }
    world.come_together();
    let found = world.compare().expect_err("the edit of node 0 is lost");
    assert!(found.contains("is neither shown nor listed"), "{found}");
}
