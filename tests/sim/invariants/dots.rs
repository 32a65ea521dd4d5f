//! Invariant 2: a dot names one immutable write to one entity for ever, and `seq` is contiguous
//! from 1. Only masked members leave its values.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{Cell, Dot, Entity, FieldCell, FieldKey, ReplicaId, Seq};
use grapevine_model::{Claim, EntityId, Op, PartitionId, map::erase_members};

use super::Observation;
use crate::{reference::history::is_local, world::World};

pub(crate) fn check(world: &World, observed: &Observation<'_>) -> Result<(), String> {
    let Observation::Durable { node, commit } = observed else {
        return Ok(());
    };
    let incarnation = world.nodes[*node].incarnation;
    // The number of dots that a rejoin gives depends on the held cells, and the operation does not
    // say it.
    let rejoins = commit
        .ops
        .iter()
        .filter(|op| matches!(op.claim, Claim::Rejoin(_)));
    let rejoined: BTreeSet<PartitionId> = rejoins.map(|op| op.partition).collect();
    let mut fresh: Vec<(PartitionId, Dot)> = Vec::new();
    for op in &commit.ops {
        if is_local(op, incarnation) {
            if rejoined.contains(&op.partition) {
                continue;
            }
            check_local(world, incarnation, op, &mut fresh)?;
        } else {
            check_foreign(world, op)?;
        }
    }
    Ok(())
}

/// Checks a write of the node itself: one new dot, the next of its incarnation.
fn check_local(
    world: &World,
    incarnation: ReplicaId,
    op: &Op,
    fresh: &mut Vec<(PartitionId, Dot)>,
) -> Result<(), String> {
    let [entity] = op.entities.as_slice() else {
        return Err(format!("a write to {} entities", op.entities.len()));
    };
    let dots: Vec<Dot> = entity.cells.iter().map(|cell| cell.cell.dot).collect();
    let before = world.history.partitions.get(&op.partition);
    let before = before.map_or(Seq::ZERO, |writes| writes.vector.get(incarnation));
    let in_commit = fresh
        .iter()
        .filter(|(partition, _)| *partition == op.partition);
    let in_commit = u64::try_from(in_commit.count()).expect("few writes");
    let dot = Dot::new(incarnation, Seq::new(before.get() + in_commit + 1));
    if dots.iter().any(|written| *written != dot) {
        return Err(format!("{dots:?} were written where {dot:?} was next"));
    }
    let fields: BTreeSet<&FieldKey> = entity.cells.iter().map(|cell| &cell.field).collect();
    if fields.len() != entity.cells.len() {
        return Err(format!("{dot:?} has two cells of one field"));
    }
    fresh.push((op.partition, dot));
    Ok(())
}

/// Checks that the cells of a peer are as they were written.
fn check_foreign(world: &World, op: &Op) -> Result<(), String> {
    for entity in &op.entities {
        for FieldCell { field, cell } in &entity.cells {
            let written = world.history.write(op.partition, cell.dot);
            let same = written.is_some_and(|(id, cells)| {
                *id == entity.id
                    && cells.iter().any(|written| {
                        written.field == *field
                            && (written.cell == *cell || is_erased(world, id, written, cell))
                    })
            });
            if !same {
                return Err(format!("{cell:?} of {} was never written", entity.id));
            }
        }
    }
    Ok(())
}

/// Returns true if `cell` is `written` without members that masks of the entity `id` have named.
fn is_erased(world: &World, id: &EntityId, written: &FieldCell, cell: &Cell) -> bool {
    let writes = &world.history.partitions[&id.partition()].entities[id];
    let masks = writes
        .values()
        .flatten()
        .filter(|other| other.field.is_mask());
    let mut versions = BTreeSet::from([written.cell.clone()]);
    for mask in masks {
        let mut entity = Entity::default();
        entity.merge_cell(mask.clone());
        let erase = |version| entity.erased_cell(&written.field, version, erase_members);
        let erased: Vec<_> = versions.iter().map(erase).collect();
        versions.extend(erased);
    }
    versions.contains(cell)
}

#[test]
fn the_check_finds_an_old_copy_that_goes_on_under_its_old_replica_id() {
    use grapevine_model::Collection;

    use crate::{
        clients::client,
        world::{World, fault::Fault, settings::Settings},
    };

    let mut world = World::new(
        1,
        Some(Settings::directed(1)),
        Some(Fault::ReusesIncarnation),
    );
    world.checked = vec![super::Invariant::Dots];
    let id = client::entity(Collection::Kv, 1);
    world.write_durably(0, &id, client::Change::Put(1));
    let node = &mut world.nodes[0];
    node.copy = Some((node.disk.clone(), node.incarnation));
    world.write_durably(0, &id, client::Change::Put(2));
    assert_eq!(world.violations, []);
    world.crash(0);
    world.restart(0);
    world.write_durably(0, &id, client::Change::Put(3));
    assert_eq!(world.violations.len(), 1);
}
