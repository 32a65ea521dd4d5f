//! Invariant 8: only causally stable cells are collected. Every write to the entity that the
//! collector lacks was made by a writer who had seen all collected cells. A hidden entity is
//! collected as a whole, except for one cell that keeps its fence. No shown cell of a visible
//! entity is collected. Of a counter, only records of requests are collected, and its value stays.

use grapevine_crdt::raw::{Dot, Entity, FieldCell, PnCounterView};
use grapevine_model::{Claim, Collection, EntityId, PartitionId};
use grapevine_store::read_entity;

use super::{Invariant, Observation, fault_test::assert_finds};
use crate::world::{World, fault::Fault};

pub(crate) fn check(world: &World, observed: &Observation<'_>) -> Result<(), String> {
    let Observation::Published {
        node,
        before,
        commit,
    } = observed
    else {
        return Ok(());
    };
    let collects = |op: &&grapevine_model::Op| matches!(op.claim, Claim::Collect { .. });
    // If a commit has several operations, the other invariants check them.
    let [op] = commit.ops.as_slice() else {
        return Ok(());
    };
    if !collects(&op) {
        return Ok(());
    }
    for (id, entity) in &before.entities {
        let stored = read_entity(&world.nodes[*node].rows, id).expect("rows in memory can be read");
        check_entity(world, *node, id, entity, &stored.unwrap_or_default())
            .map_err(|what| format!("node {node}, {id}: {what}"))?;
    }
    Ok(())
}

fn check_entity(
    world: &World,
    node: usize,
    id: &EntityId,
    before: &Entity,
    after: &Entity,
) -> Result<(), String> {
    let gone: Vec<FieldCell> = cells(before)
        .into_iter()
        .filter(|cell| !cells(after).contains(cell))
        .collect();
    if gone.is_empty() {
        return Ok(());
    }
    let keeps_fence = after.fence().is_some() && after.cells().count() == 1;
    let is_counter = id.collection() == Collection::Counters;
    let value = |entity| PnCounterView::new(entity, 0).value();
    if is_counter && value(before) != value(after) {
        return Err(format!(
            "{gone:?} were collected, and the value changed from {} to {}",
            value(before),
            value(after)
        ));
    }
    if !before.is_visible() && !after.is_empty() && !keeps_fence {
        return Err(format!(
            "{gone:?} of a hidden entity were collected, and other cells were not"
        ));
    }
    let visible = |entity: &Entity| {
        let digested = entity.digested();
        digested
            .map(|(key, cell)| (key.clone(), cell.clone()))
            .collect::<Vec<_>>()
    };
    if visible(before) != visible(after) {
        return Err(format!("{gone:?} were collected, and were shown"));
    }
    if world.disturbed {
        return Ok(());
    }
    let partition = id.partition();
    let state = world.nodes[node].state.partition(partition);
    let dots: Vec<Dot> = gone.iter().map(|cell| cell.cell.dot).collect();
    if let Some(dot) = dots.iter().find(|dot| !state.frontier.vector.covers(**dot)) {
        return Err(format!(
            "{dot:?} was collected, and is not below the GC frontier"
        ));
    }
    for (dot, context) in world.history.contexts(id) {
        let unseen = dots.iter().find(|gone| !context.covers(**gone));
        if !state.vector.covers(dot)
            && let Some(unseen) = unseen
            && !world.is_evicted(node, dot.replica)
            && !is_only_on_evicted(world, node, partition, dot)
        {
            return Err(format!(
                "{unseen:?} were collected, which the writer of {dot:?} had not seen"
            ));
        }
    }
    Ok(())
}

/// Returns true if all copies of a write are on stores that `collector` has evicted. Its writer can
/// still be a member: it has released the partition after the owners had the write.
fn is_only_on_evicted(world: &World, collector: usize, partition: PartitionId, dot: Dot) -> bool {
    let evictions = world.evictions(collector);
    let nodes = world.nodes.iter();
    let mut copies = nodes
        .filter(|node| node.state.partition(partition).vector.covers(dot))
        .peekable();
    copies.peek().is_some()
        && copies.all(|node| evictions.iter().any(|(_, store, _)| *store == node.store))
}

fn cells(entity: &Entity) -> Vec<FieldCell> {
    entity
        .cells()
        .map(|(field, cell)| FieldCell {
            field: field.clone(),
            cell: cell.clone(),
        })
        .collect()
}

#[test]
fn the_check_finds_a_collection_without_a_member_that_holds_what_we_lack() {
    // Random runs reach this case too seldom.
    let (world, _) =
        crate::scenarios::rules::all_have_the_removal(Some(Fault::CollectsWhatAllHave));
    let violated: Vec<_> = world.violations.iter().map(|(which, _)| *which).collect();
    assert_eq!(violated, [Invariant::Collection]);
}

#[test]
fn the_check_finds_a_collection_without_an_absent_member() {
    assert_finds(Invariant::Collection, Fault::CollectsWithoutTheAbsent);
}
