//! Invariant 11: an offline edit is ranked above everything that its client had seen, and otherwise
//! by its own timestamp, whatever was collected. It is shown, or it becomes a conflict. Only a
//! register with a later value ignores it. If the edit arrives again at a node that knows it, it
//! changes nothing. An edit from before the horizon brings back no key-value and no contact.

use grapevine_crdt::raw::{
    Cell, Dot, Entity, FieldCell, FieldKey, Rank, SINGLE_VALUE_PREFIX, Value,
};
use grapevine_model::{Collection, DELETION_PREFIX, EditOutcome, kv::KeyValue, merged};

use super::Observation;
use crate::{clients::offline_client::DecidedEdit, world::World};

/// Attributes about the origin of a contact, with timestamps of the same edit.
const BOOKKEEPING: [&str; 3] = ["created", "touched", "request"];

pub(crate) fn check(world: &World, observed: &Observation<'_>) -> Result<(), String> {
    let Observation::DecidedEdit { node, decided } = observed else {
        return Ok(());
    };
    let edit = &decided.incoming.edit;
    check_ranks(decided)
        .and_then(|()| check_outcome(decided))
        .and_then(|()| check_late(decided))
        .and_then(|()| check_once(world, decided))
        .map_err(|what| format!("node {node}: {what}; {edit:?} met {decided:?}"))
}

/// The written cells that have a timestamp.
fn timed(decided: &DecidedEdit) -> impl Iterator<Item = &FieldCell> {
    decided.cells.iter().filter(|cell| {
        let own = matches!(&cell.field, FieldKey::Attribute(name) if BOOKKEEPING.contains(&name.as_str()));
        // The tombstone in `deleted/` is not a value either. It records when the deletion arrived.
        let own = own || cell.field.attribute() == Some(DELETION_PREFIX);
        // A conflict of a contact keeps its time when it moves.
        let is_single = cell.field.attribute().is_some_and(|name| name.starts_with(SINGLE_VALUE_PREFIX));
        let own = own || (is_single && matches!(cell.cell.value, Value::Bytes(_)));
        // An attribute that is restored with the entity keeps its value.
        let stored = decided.entity.field(&cell.field);
        let again = stored.is_some_and(|stored| {
            let visible = stored.winner();
            visible.value == cell.cell.value && visible.rank == cell.cell.rank
        });
        // A baseline or a cancellation is not a value of the client. It has the time of the write.
        let own = own || (matches!(cell.cell.value, Value::Part(_)) && cell.cell.bytes().is_none());
        cell.field.is_timed() && !cell.cell.is_marker() && !own && !again
    })
}

/// The greatest rank that the edit must be above.
fn least(decided: &DecidedEdit, field: &FieldKey) -> Rank {
    // The client may have read from a node whose clock is ahead.
    let read = decided
        .incoming
        .read
        .time
        .as_u64()
        .min(decided.time.as_u64() - 1);
    let stored = decided.entity.field(field).into_iter();
    let stored = stored.flat_map(grapevine_crdt::raw::Field::cells);
    stored
        .filter(|cell| was_read(decided, cell.dot))
        .map(|cell| cell.rank)
        .fold(Rank::new(read), Rank::max)
}

/// Returns true if the client had read the write `dot`, or a copy of it. After a lost response, two
/// nodes can write the same offline edit. The marker of the edit then has both dots.
fn was_read(decided: &DecidedEdit, dot: Dot) -> bool {
    let seen = &decided.incoming.read.seen;
    seen.covers(dot)
        || decided.entity.fields().any(|(key, marker)| {
            key.attribute()
                .is_some_and(|name| name.starts_with("edit/"))
                && marker.cells().any(|cell| cell.dot == dot)
                && marker.cells().any(|cell| seen.covers(cell.dot))
        })
}

fn check_ranks(decided: &DecidedEdit) -> Result<(), String> {
    for FieldCell { field, cell } in timed(decided) {
        let least = least(decided, field);
        if cell.rank <= least && least > Rank::default() {
            return Err(format!("{cell:?} is not above {least:?}"));
        }
        if cell.rank.time() > decided.time {
            return Err(format!("{cell:?} is later than its write"));
        }
        let edit_time_ms = decided.incoming.edit_time.unix_ms();
        let free =
            least.time().unix_ms() + 1 < edit_time_ms && edit_time_ms < decided.time.unix_ms();
        if free && cell.rank.time().unix_ms() != edit_time_ms {
            return Err(format!(
                "{cell:?} does not have its own time {edit_time_ms}"
            ));
        }
    }
    Ok(())
}

fn check_outcome(decided: &DecidedEdit) -> Result<(), String> {
    let applied = matches!(decided.fate, EditOutcome::Applied(_));
    // An edit that loses writes no value, but it cancels the increments that its client had read.
    let only_cancels =
        matches!(decided.fate, EditOutcome::Lost(_)) && timed(decided).next().is_none();
    // An edit that changes nothing still leaves its marker.
    let marker = FieldKey::Attribute(decided.incoming.edit.marker().into());
    let changes_nothing = decided.cells.iter().all(|cell| cell.field == marker);
    if applied == changes_nothing && !only_cancels {
        return Err("the outcome does not match the cells".to_owned());
    }
    let after = merged(&decided.entity, &decided.cells);
    for FieldCell { field, cell } in timed(decided) {
        let mut stored = after
            .field(field)
            .into_iter()
            .flat_map(grapevine_crdt::raw::Field::cells);
        let visible = stored.next().is_some_and(|visible| visible.dot == cell.dot);
        let is_conflict = stored.any(|stored| stored.dot == cell.dot);
        let retained = visible || (is_conflict && matches!(field, FieldKey::Attribute(_)));
        if !retained {
            return Err(format!(
                "{cell:?} is written, and neither shown nor a conflict"
            ));
        }
    }
    let value = FieldKey::Register("value".into());
    let visible: Option<&Cell> = decided
        .entity
        .field(&value)
        .map(grapevine_crdt::raw::Field::winner);
    let edit_time = decided.incoming.edit_time;
    if let (EditOutcome::Lost(_), Some(visible)) = (&decided.fate, visible) {
        let later = visible.rank.time().unix_ms() + 1 >= edit_time.unix_ms();
        if decided.incoming.read.seen.covers(visible.dot) || !later {
            return Err(format!("the edit does not lose to {visible:?}"));
        }
    }
    Ok(())
}

fn check_late(decided: &DecidedEdit) -> Result<(), String> {
    let incoming = &decided.incoming;
    let collection = incoming.edit.target.collection();
    // The entity of a deleted key-value stays visible while it has a cancellation.
    let exists = |entity: &Entity| {
        if collection == Collection::Kv {
            KeyValue::read(entity, decided.time.unix_ms()).is_some()
        } else {
            entity.is_visible()
        }
    };
    let has_lost_entity = matches!(collection, Collection::Kv | Collection::Contacts)
        && incoming.edit_time <= decided.horizon
        && !incoming.read.seen.is_empty()
        && !exists(&decided.entity);
    // A creation does not build on what its client had read, and neither does a put after a
    // deletion that the client knew.
    let request = FieldKey::Attribute("request".into());
    let register = decided.entity.field(&FieldKey::Register("value".into()));
    let creates = decided.cells.iter().any(|cell| cell.field == request)
        || register.is_some_and(|deleted| was_read(decided, deleted.winner().dot));
    if has_lost_entity && !creates && exists(&merged(&decided.entity, &decided.cells)) {
        return Err("an edit from before the horizon has brought its entity back".to_owned());
    }
    if collection == Collection::Kv && decided.fate == EditOutcome::Gone && !has_lost_entity {
        return Err("the edit waits without a reason".to_owned());
    }
    Ok(())
}

fn check_once(world: &World, decided: &DecidedEdit) -> Result<(), String> {
    let Some(dots) = world.history.decided.get(&decided.incoming.edit.id) else {
        return Ok(());
    };
    // A clearing also removes the markers of edits that it covers.
    let is_cleared = |dot: Dot| {
        let clearings = decided.entity.cells();
        let mut clearings = clearings.filter(|(key, _)| matches!(key, FieldKey::Clearing(_)));
        clearings.any(|(_, cell)| matches!(&cell.value, Value::Dots(dots) if dots.covers(dot)))
    };
    // The record of a count is the next write of its replica.
    let record = u64::from(decided.incoming.count.is_some());
    let known = dots.iter().find(|dot| {
        decided.vector.get(dot.replica).get() >= dot.seq.get() + record && !is_cleared(**dot)
    });
    match known {
        Some(dot) if !decided.cells.is_empty() => Err(format!(
            "the edit was already applied as {dot:?}, which this node knows"
        )),
        _ => Ok(()),
    }
}

#[test]
fn the_check_finds_edits_that_are_ordered_by_their_arrival() {
    super::fault_test::assert_finds(
        super::Invariant::OfflineEdit,
        crate::world::fault::Fault::RanksByArrival,
    );
}
