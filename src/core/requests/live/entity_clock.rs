//! Describes the writes behind a change, so that a client can compare the values of two nodes.
//!
//! A version cannot do that: it names only visible writes, and deletions and counters have none.

use grapevine_api::EntityClock;
use grapevine_crdt::raw::{Entity, FieldKey, Origin};
use grapevine_model::Collection;

/// Returns the clock of `entity`.
pub(super) fn entity_clock(collection: Collection, entity: &Entity) -> EntityClock {
    let mut dots = entity.last_dots();
    let mut clock = EntityClock::default();
    entity.replaced_dots().for_each(|dot| dots.insert(dot));
    if collection == Collection::Kv {
        // Registers sort before all other fields.
        let registers = entity
            .cells()
            .take_while(|(key, _)| matches!(key, FieldKey::Register(_)));
        clock.time_ms = registers.last().map(|(_, cell)| cell.rank.time().unix_ms());
    }
    for dot in dots.iter() {
        let writer = Origin::from(dot.replica).to_string();
        clock.writes.insert(writer, dot.seq.get());
    }
    clock
}
