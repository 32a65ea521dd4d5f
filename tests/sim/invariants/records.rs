//! A part of invariant 3: a node that stores a count has its idempotency record, unless the record
//! is obsolete. `scenarios/lost_writers.rs` has the test in which the check fails.

use grapevine_crdt::raw::PnCounterView;
use grapevine_model::{Collection, EntityId, IdempotencyRecord};

use super::Observation;
use crate::world::World;

pub(crate) fn check(world: &World, observed: &Observation<'_>) -> Result<(), String> {
    let Observation::Published { node, before, .. } = observed else {
        return Ok(());
    };
    let changed = before.entities.keys();
    changed
        .filter(|id| id.collection() == Collection::Counters)
        .try_for_each(|id| check_counter(world, *node, id))
}

fn check_counter(world: &World, node: usize, counter: &EntityId) -> Result<(), String> {
    let entity = world.entity(node, counter);
    let view = PnCounterView::new(&entity, 0);
    let written = world.history.partitions[&counter.partition()]
        .entities
        .iter();
    for (id, writes) in written.filter(|(id, _)| id.collection() == Collection::IdempotencyKeys) {
        // A leaf with a scope stores a lost record again, under another dot.
        let stored = || IdempotencyRecord::requests(&world.entity(node, id)).concat();
        for cells in writes.values() {
            let record = cells[0].cell.bytes().and_then(IdempotencyRecord::decode);
            if let Some(count) = record.and_then(|record| record.count)
                && count.counter == counter.key()
                && view.has_count(count.acceptance.dot)
                && !stored()
                    .iter()
                    .any(|record| record.acceptance() == Some(count.acceptance))
                && !world.may_lack_record(node, id)
            {
                return Err(format!("node {node} has {count:?} without its record"));
            }
        }
    }
    Ok(())
}
