//! Invariant 9: after a rejoin a node holds nothing that the other side covers and does not hold.
//! A value that only this node had is later than all that was collected, or it deletes that,
//! because a tombstone that another node still holds could win over an earlier one.

use grapevine_crdt::raw::{CausalContext, Cell, Dot, FieldKey, Value};
use grapevine_model::{CellName, Claim, Collection, Rejoin};

use super::{Invariant, Observation};
use crate::{
    reference::partition_contents::PartitionContents,
    scenarios::rules::{deleted_meanwhile, edited_before_it_was_deleted},
    world::{World, fault::Fault},
};

pub(crate) fn check(world: &World, observed: &Observation<'_>) -> Result<(), String> {
    let Observation::Published { node, commit, .. } = observed else {
        return Ok(());
    };
    let [op] = commit.ops.as_slice() else {
        return Ok(());
    };
    let Claim::Rejoin(rejoin) = &op.claim else {
        return Ok(());
    };
    let state = world.nodes[*node].state.partition(op.partition);
    if !state.vector.includes(&rejoin.vector) || !state.frontier.includes(&rejoin.frontier) {
        return Err(format!("node {node} lacks what it rejoined for"));
    }
    let stored = PartitionContents::from_rows(&world.nodes[*node].rows, op.partition);
    let intended = world.nodes[*node].rejoin.clone();
    let intended = intended.map(|intended| Rejoin {
        rewrite: rejoin.rewrite,
        ..intended
    });
    check_contents(&stored, intended.as_ref().unwrap_or(rejoin))
        .map_err(|what| format!("node {node}: {what}"))
}

fn check_contents(stored: &PartitionContents, rejoin: &Rejoin) -> Result<(), String> {
    for (id, entity) in &stored.entities {
        if id.collection() == Collection::IdempotencyKeys {
            continue;
        }
        let theirs = rejoin.stored.iter().find(|(stored, _)| stored == id);
        let theirs: &[CellName] = theirs.map_or(&[], |(_, names)| names);
        let covers_collected = |context: &CausalContext| {
            let mut collected = rejoin.frontier.vector.iter();
            collected.all(|(replica, seq)| context.covers(Dot::new(replica, seq)))
        };
        // A clearing of all collected writes leaves none that could win, on any node.
        let is_cleared = entity.clearings().any(covers_collected);
        let is_exposed = entity.is_visible() && !is_cleared;
        for (key, cell) in entity.cells() {
            let dot = cell.dot;
            if theirs.contains(&CellName::new(key, cell)) {
                continue;
            }
            if rejoin.vector.covers(dot) {
                return Err(format!(
                    "the peer has dropped {dot:?} of {id}, and this node still holds it"
                ));
            }
            // The tombstones in the attributes of an observed-remove map have no time.
            let can_lose = matches!(
                (key, &cell.value),
                (FieldKey::Register(_), Value::Part(_)) | (_, Value::Bytes(_))
            );
            // A cell that loses to an unchanged cell would win over it with a new timestamp.
            let wins = entity
                .field(key)
                .is_some_and(|field| field.winner().dot == dot);
            // A collected tombstone had lost against a value of the peer.
            let protects = |other: &Cell| {
                covers_collected(&other.seen)
                    || (other.bytes().is_some() && theirs.contains(&CellName::new(key, other)))
            };
            let is_exposed = is_exposed && !entity.cells_of(key).any(protects);
            if can_lose && wins && is_exposed && cell.rank <= rejoin.frontier.rank {
                return Err(format!(
                    "the peer does not know {dot:?} of {id}, and a collected tombstone can hide it"
                ));
            }
        }
    }
    Ok(())
}

#[test]
fn the_check_finds_a_rejoin_that_keeps_what_the_other_side_dropped() {
    // Few random runs show this fault.
    let (mut world, _) = deleted_meanwhile(Some(Fault::RejoinsWithoutDropping));
    world.reunite();
    let mut violated = world.violations.iter().map(|(invariant, _)| invariant);
    assert!(violated.any(|invariant| *invariant == Invariant::Rejoin));
}

#[test]
fn the_check_finds_a_rejoin_that_does_not_write_unseen_edits_again() {
    let (world, _) = edited_before_it_was_deleted(Some(Fault::RejoinsWithoutIssuing));
    let mut violated = world.violations.iter().map(|(invariant, _)| invariant);
    assert!(violated.any(|invariant| *invariant == Invariant::Rejoin));
}
