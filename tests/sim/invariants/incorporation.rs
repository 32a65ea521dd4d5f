//! Invariant 1: if a vector covers a dot, the node holds every cell of that write, or holds a cell
//! that replaces it, or has collected it. An expired idempotency record without a duplicate counts
//! as collected.

use grapevine_crdt::raw::{Entity, FieldCell, FieldKey, VersionVector};
use grapevine_model::PartitionId;
use grapevine_store::read_entity;

use super::{Observation, to_check};
use crate::{
    reference::history::{Writes, seen_by},
    world::World,
};

pub(crate) fn check(world: &World, observed: &Observation<'_>) -> Result<(), String> {
    // A rejoin drops what the other side has dropped, for whatever reason. The end of the run shows
    // whether it was right.
    if world.disturbed {
        return Ok(());
    }
    for (node, partition) in to_check(world, observed) {
        check_partition(world, node, partition)
            .map_err(|what| format!("node {node}, partition {partition}: {what}"))?;
    }
    Ok(())
}

fn check_partition(world: &World, number: usize, partition: PartitionId) -> Result<(), String> {
    let node = &world.nodes[number];
    let state = node.state.partition(partition);
    let vector = &state.vector;
    let frontier = &collected_anywhere(world, partition);
    let nothing = Writes::default();
    let writes = world.history.partitions.get(&partition).unwrap_or(&nothing);
    if !writes.vector.includes(vector) {
        return Err(format!(
            "covers {vector:?}, written was {:?}",
            writes.vector
        ));
    }
    let fences = &writes.fences;
    for (id, writes) in &writes.entities {
        let stored = read_entity(&node.rows, id).expect("rows in memory can be read");
        if state.damaged.contains_key(id) || (stored.is_none() && world.may_lack_record(number, id))
        {
            continue;
        }
        let mut stored = stored.unwrap_or_default();
        // A clearing refuses collected cells, also those that had replaced another cell before.
        let mut uncleared = stored.clone();
        uncleared.retain(|field, _| !is_clearing(field));
        // A write below the GC frontier may have been collected after it had replaced a cell. A
        // later writer who lacked that cell has replaced it here as well. Invariant 8 checks each
        // collection when it happens.
        let fence = stored.fence().cloned();
        let current = writes.iter().filter(|(dot, _)| fences[*dot] == fence);
        let collected = current.filter(|(dot, _)| frontier.covers(**dot));
        for cell in collected.flat_map(|(_, cells)| cells) {
            stored.merge_cell(cell.clone());
            if !is_clearing(&cell.field) {
                uncleared.merge_cell(cell.clone());
            }
        }
        for (dot, cells) in writes.iter().filter(|(dot, _)| vector.covers(**dot)) {
            if fences[dot] < fence {
                // A later holder of the lease replaced the whole entity.
                continue;
            }
            let replaced = |cell: &FieldCell| {
                // The replacing cell is checked too, whatever happened to it.
                let mut by = seen_by(writes, cell);
                by.any(|by| vector.covers(by))
            };
            let missing = |cell: &&FieldCell| {
                !holds(&stored, cell) && !holds(&uncleared, cell) && !replaced(cell)
            };
            if let Some(cell) = cells.iter().find(missing) {
                return Err(format!(
                    "covers {dot:?} but not its cell {cell:?} of {id}: with all below the GC frontier {frontier:?} it is {stored:?}"
                ));
            }
        }
    }
    Ok(())
}

/// Everything that some node has collected: every member had received it.
fn collected_anywhere(world: &World, partition: PartitionId) -> VersionVector {
    let released = world.history.released_frontiers.get(&partition);
    let mut frontier = released.cloned().unwrap_or_default();
    for node in &world.nodes {
        frontier.join(&node.state.partition(partition).frontier.vector);
    }
    frontier
}

const fn is_clearing(field: &FieldKey) -> bool {
    matches!(field, FieldKey::Clearing(_))
}

/// Returns true if the cell is held, or one that replaces it, so that merging it changes nothing.
fn holds(entity: &Entity, FieldCell { field: key, cell }: &FieldCell) -> bool {
    !entity.clone().merge_cell(FieldCell {
        field: key.clone(),
        cell: cell.clone(),
    })
}

#[test]
fn the_check_finds_a_delta_that_is_claimed_before_it_is_complete() {
    super::fault_test::assert_finds(
        super::Invariant::Incorporation,
        crate::world::fault::Fault::ClaimsEarly,
    );
}
