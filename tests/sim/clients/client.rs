//! The writes of clients.

use std::sync::Arc;

use grapevine_contacts::{Settlement, conflicts};
use grapevine_crdt::raw::{
    CausalContext, Cell, CounterError, Dot, Fence, FieldCell, FieldKey, LwwMapView, PnCounterView,
    Rank, Seq, Value,
};
use grapevine_model::{
    Checkpoint, Collection, Direction, EntityId, Horizon, Layout, LeafScope, ScopePrefixes,
    remove_checkpoint,
};
use grapevine_store::Edit;
use rand::{Rng, RngExt};
use uuid::Uuid;

use crate::{
    clients::values::{self, ValueChange},
    reference::{
        counts::{Count, Request},
        writer_context::WriterContext,
    },
    world::fault::Fault,
};

const HOT_KEYS: u32 = 2;
const COLD_KEYS: u32 = 30;
const ATTRIBUTES: [&str; 3] = ["name", "note", "phone/1"];
/// The number of requests with keys for one counter. Each is sent now and then, through any node.
const REQUESTS: u32 = 12;
const WRITERS: u8 = 2;

/// An edit of one entity.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Set(&'static str, u32),
    /// A PUT of a whole contact: one field, and no other.
    Rewrite(u32),
    Unset(&'static str),
    Remove,
    Put(u32),
    /// The same without a clearing, as a leaf with a key writes its entry in the member list.
    PlainPut(u32),
    Delete,
    /// Removes the entity, also if the writes that deleted it have not completely arrived.
    RemoveMember,
    Increment(u64),
    Decrement(u64),
    /// The request with this number, which always has the same content.
    CountOnce(u32),
    /// Corrects the counter for the requests that several nodes have counted.
    Correct,
    Tally(u8, u64),
    Reset,
    DeleteCounter,
    /// Settles one of the listed conflicts.
    Settle(usize, Settlement),
    /// Writes a checkpoint of what the node holds.
    Checkpoint(Arc<Checkpoint>),
    Horizon(Arc<Horizon>),
    Layout(Arc<Layout>),
    Scope(Arc<ScopePrefixes>),
    /// Adds a write prefix to the scope of a leaf.
    WritePrefix(Arc<str>),
    /// Removes a checkpoint or a horizon.
    Forget,
    Value(ValueChange),
    /// An edit under a lease, with this fencing token.
    Under(u64, ValueChange),
}

/// A local edit in a commit.
#[derive(Clone, Debug)]
pub(crate) struct LocalEdit {
    pub(crate) id: EntityId,
    pub(crate) count: Option<Count>,
    /// The offline edit that it came from.
    pub(crate) offline_edit: Option<Uuid>,
    pub(crate) dot: Dot,
    pub(crate) seen: WriterContext,
}

pub(crate) fn entity(collection: Collection, number: u32) -> EntityId {
    EntityId::new(collection, format!("key-{number}")).expect("a short key")
}

/// Returns a part of a file in the partition of `record`.
pub(crate) fn file_part(record: &EntityId, number: u32) -> EntityId {
    let key = format!(
        "{{{}}}/~files/{}/{number:06}",
        record.key(),
        uuid::Uuid::nil()
    );
    EntityId::new(Collection::Kv, key).expect("a short key")
}

/// Draws an edit of a file that shares its partition with keys that all clients use.
pub(crate) fn draw_file_part(rng: &mut dyn Rng) -> (EntityId, Change) {
    let record = entity(Collection::Kv, rng.random_range(0..=HOT_KEYS));
    let change = if rng.random_bool(0.8) {
        Change::Put(rng.random::<u32>() & 0x7f7f_7f7f)
    } else {
        Change::Delete
    };
    (file_part(&record, rng.random_range(0..8)), change)
}

/// Draws a random edit. Half of the edits are on a few keys that all clients use.
pub(crate) fn draw(rng: &mut dyn Rng) -> (EntityId, Change) {
    let key = if rng.random_bool(0.5) {
        rng.random_range(0..HOT_KEYS)
    } else {
        rng.random_range(0..COLD_KEYS)
    };
    // ASCII, so that different values have different texts.
    let value = rng.random::<u32>() & 0x7f7f_7f7f;
    let attribute = ATTRIBUTES[rng.random_range(0..ATTRIBUTES.len())];
    let by = rng.random_range(1..=9);
    match rng.random_range(0..32) {
        30..32 => {
            let (id, token, change) = values::draw_fenced(rng);
            (id, Change::Under(token, change))
        }
        27..30 => {
            let (id, change) = values::draw(rng);
            (id, Change::Value(change))
        }
        12 => (entity(Collection::Contacts, key), Change::Rewrite(value)),
        0..=3 | 17 | 18 => (
            entity(Collection::Contacts, key),
            Change::Set(attribute, value),
        ),
        4 => (entity(Collection::Contacts, key), Change::Unset(attribute)),
        5 | 13 => (entity(Collection::Contacts, key), Change::Remove),
        14 => (entity(Collection::Contacts, key), settle(rng)),
        6 => (entity(Collection::Kv, key), Change::Put(value)),
        7 | 15 | 16 => (entity(Collection::Kv, key), Change::Delete),
        8 | 9 => (entity(Collection::Counters, key), Change::Increment(by)),
        10 | 19 => (entity(Collection::Counters, key), Change::Decrement(by)),
        20..=23 => {
            let request = Change::CountOnce(rng.random_range(0..REQUESTS));
            (entity(Collection::Counters, key), request)
        }
        24 => {
            let tally = Change::Tally(rng.random_range(0..WRITERS), rng.random_range(0..=50));
            (entity(Collection::Counters, key), tally)
        }
        25 => (entity(Collection::Counters, key), Change::DeleteCounter),
        26 => (entity(Collection::Counters, key), Change::Correct),
        _ => (entity(Collection::Counters, key), Change::Reset),
    }
}

fn settle(rng: &mut dyn Rng) -> Change {
    let index = rng.random_range(0..3);
    match rng.random_range(0..3) {
        0 | 1 => Change::Settle(index, Settlement::Dismiss),
        _ => Change::Settle(index, Settlement::Choose),
    }
}

/// The content of the request with this number, always the same.
fn request(number: u32) -> (Direction, u64) {
    let direction = if number.is_multiple_of(3) {
        Direction::Decrement
    } else {
        Direction::Increment
    };
    (direction, u64::from(number % 9) + 1)
}

impl Change {
    /// Returns the cells of this edit, or none if there is nothing to do.
    pub(crate) fn decide(
        &self,
        edit: &Edit<'_>,
        fault: Option<Fault>,
    ) -> Result<Vec<FieldCell>, CounterError> {
        let clears = fault != Some(Fault::MakesWithoutClearing) && !edit.entity.is_visible();
        let map = LwwMapView::new(edit.entity);
        let counter = PnCounterView::new(edit.entity, 0);
        let add = |(direction, by): (Direction, u64)| {
            counter.add(direction.signed(by), None, edit.dot, edit.time)
        };
        // If a node shows nothing of an entity, it cannot know which collected cells other nodes
        // still hold.
        let mut cells = match self {
            Self::Set(..) | Self::Rewrite(_) | Self::Put(_) if clears => {
                map.clear(&edit.frontier.vector, edit.dot)
            }
            Self::Set(..)
            | Self::Rewrite(_)
            | Self::Unset(_)
            | Self::Remove
            | Self::Put(_)
            | Self::Delete
            | Self::RemoveMember
            | Self::Increment(_)
            | Self::Decrement(_)
            | Self::CountOnce(_)
            | Self::Correct
            | Self::Tally(..)
            | Self::Reset
            | Self::DeleteCounter
            | Self::Settle(..)
            | Self::Checkpoint(_)
            | Self::Horizon(_)
            | Self::Layout(_)
            | Self::Scope(_)
            | Self::WritePrefix(_)
            | Self::PlainPut(_)
            | Self::Forget
            | Self::Value(_)
            | Self::Under(..) => Vec::new(),
        };
        cells.extend(match self {
            // When an entity is created again, its removed fields do not come back.
            Self::Set(name, value) if !edit.entity.is_visible() => rewrite(edit, name, *value),
            Self::Set(name, value) => map.set(name, &value.to_be_bytes(), edit.dot, edit.time),
            Self::Rewrite(value) => rewrite(edit, ATTRIBUTES[0], *value),
            Self::Unset(_) if !edit.entity.is_visible() => Vec::new(),
            Self::Unset(name) => map.unset(name, edit.dot, edit.time),
            Self::Remove if edit.entity.is_visible() => map.remove(edit.dot),
            Self::Put(value) | Self::PlainPut(value) => {
                vec![register(edit, Value::Bytes(value.to_be_bytes().to_vec()))]
            }
            Self::Delete if edit.entity.is_visible() => vec![register(edit, Value::Tombstone)],
            Self::RemoveMember if !edit.entity.is_empty() => vec![register(edit, Value::Tombstone)],
            Self::Remove | Self::Delete | Self::RemoveMember | Self::Correct => Vec::new(),
            Self::Increment(by) => add((Direction::Increment, *by))?,
            Self::Decrement(by) => add((Direction::Decrement, *by))?,
            Self::CountOnce(number) => add(request(*number))?,
            Self::Tally(writer, count) => {
                counter.raise_tally(&format!("writer-{writer}"), *count, edit.dot, edit.time)?
            }
            // Two such resets at the same time subtract the value twice.
            Self::Reset if fault == Some(Fault::ForgetsTooMuch) => {
                counter.add(-counter.value(), None, edit.dot, edit.time)?
            }
            Self::Reset => counter.reset(edit.dot, edit.time),
            Self::DeleteCounter => counter.delete(edit.dot, edit.time),
            Self::Settle(index, settlement) => settled(edit, *index, *settlement),
            Self::Checkpoint(retained) => vec![retained.put(edit.dot, edit.time)],
            Self::Horizon(raised) => vec![raised.put(edit.dot, edit.time)],
            Self::Layout(layout) => vec![layout.to_cell(edit.dot, edit.time)],
            Self::Scope(prefixes) => LeafScope::put(edit.entity, prefixes, edit.dot, edit.time),
            Self::WritePrefix(prefix) => vec![LeafScope::add(prefix, edit.dot, edit.time)],
            Self::Forget => remove_checkpoint(edit.entity, edit.dot, edit.time),
            Self::Value(change) => change.decide(edit),
            Self::Under(token, change) => change.decide_under(*token, edit),
        });
        if fault == Some(Fault::ClaimsToHaveSeen) {
            claim_to_have_seen(&mut cells);
        }
        Ok(cells)
    }

    /// Returns the lease under which this edit is made.
    pub(crate) fn fence(&self) -> Option<Fence> {
        match self {
            Self::Under(token, _) => values::fence(*token),
            _ => None,
        }
    }

    /// Returns the effect on a counter, if the entity is one.
    pub(crate) fn count(&self) -> Option<Count> {
        match self {
            Self::Increment(by) => Some(Count::Up(*by)),
            Self::Decrement(by) => Some(Count::Down(*by)),
            Self::CountOnce(number) => {
                let (direction, by) = request(*number);
                Some(Count::Once(Request::Key(*number), direction, by))
            }
            Self::Tally(writer, count) => Some(Count::Tally(*writer, *count)),
            Self::Reset => Some(Count::Reset),
            Self::DeleteCounter => Some(Count::Delete),
            Self::Set(..)
            | Self::Rewrite(_)
            | Self::Unset(_)
            | Self::Remove
            | Self::Put(_)
            | Self::Delete
            | Self::RemoveMember
            | Self::Correct
            | Self::Settle(..)
            | Self::Checkpoint(_)
            | Self::Horizon(_)
            | Self::Layout(_)
            | Self::Scope(_)
            | Self::WritePrefix(_)
            | Self::PlainPut(_)
            | Self::Forget
            | Self::Value(_)
            | Self::Under(..) => None,
        }
    }
}

/// Settles the conflict at `index` in the list, modulo its length.
fn settled(edit: &Edit<'_>, index: usize, settlement: Settlement) -> Vec<FieldCell> {
    let listed = conflicts::conflicts(edit.entity);
    let Some(conflict) = listed.get(index % listed.len().max(1)) else {
        return Vec::new();
    };
    let dot = edit.dot;
    let time = edit.time;
    let cells = conflicts::settle(edit.entity, &conflict.id, settlement, dot, time);
    cells.expect("the conflict is listed")
}

/// Makes an edit claim to have seen a little more than it has.
fn claim_to_have_seen(cells: &mut [FieldCell]) {
    for FieldCell { cell, .. } in cells {
        for dot in cell.seen.clone().iter() {
            let later = Dot::new(dot.replica, Seq::new(dot.seq.get() + 3));
            if dot.replica != cell.dot.replica {
                cell.seen.insert(later);
            }
        }
    }
}

/// Sets one attribute and deletes all others. Like a real write, it leaves the markers of offline
/// edits alone. Otherwise it would look like a duplicate of those edits.
fn rewrite(edit: &Edit<'_>, name: &str, value: u32) -> Vec<FieldCell> {
    let map = LwwMapView::new(edit.entity);
    let mut cells = map.set(name, &value.to_be_bytes(), edit.dot, edit.time);
    for (key, _) in edit.entity.fields() {
        if let FieldKey::Attribute(other) = key
            && other != name
            && !other.starts_with("edit/")
        {
            cells.extend(map.unset(other, edit.dot, edit.time));
        }
    }
    cells
}

fn register(edit: &Edit<'_>, value: Value) -> FieldCell {
    FieldCell {
        field: FieldKey::Register("value".into()),
        cell: Cell {
            rank: Rank::at(edit.time),
            dot: edit.dot,
            seen: CausalContext::default(),
            value,
        },
    }
}
