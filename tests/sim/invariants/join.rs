//! Invariant 5: applying a delta is a join: a cell with a covered dot is ignored, and any other
//! cell merges.

use grapevine_crdt::raw::{Entity, VersionVector};
use grapevine_model::{Claim, EntityId, Op, Transition};
use grapevine_store::{WalEntry, read_entity};

use super::Observation;
use crate::{
    reference::oracle::erased,
    world::{World, writer::PriorState},
};

pub(crate) fn check(world: &World, observed: &Observation<'_>) -> Result<(), String> {
    let Observation::Published {
        node,
        before,
        commit,
    } = observed
    else {
        return Ok(());
    };
    for (id, entity) in &before.entities {
        let only_joins = |op: &&Op| {
            op.partition != id.partition()
                || !matches!(
                    op.claim,
                    Claim::Collect { .. } | Claim::Rejoin(_) | Claim::Transition(Transition::Purge)
                )
        };
        if !commit.ops.iter().all(|op| only_joins(&op)) {
            continue;
        }
        let joined = join(id, entity.clone(), before, commit);
        let stored = read_entity(&world.nodes[*node].rows, id).expect("rows in memory can be read");
        let stored = stored.unwrap_or_default();
        if stored != joined {
            return Err(format!(
                "node {node} holds {stored:?} of {id} instead of {joined:?}"
            ));
        }
    }
    Ok(())
}

fn join(id: &EntityId, mut entity: Entity, before: &PriorState, commit: &WalEntry) -> Entity {
    let partition = id.partition();
    let mut vector: VersionVector = before.state.partition(partition).vector.clone();
    for op in commit.ops.iter().filter(|op| op.partition == partition) {
        for copy in op.entities.iter().filter(|cells| cells.id == *id) {
            // The cells merge together, because a late put wins only with its clearing.
            let mut cells = copy.cells.clone();
            cells.retain(|cell| {
                !vector.covers(cell.cell.dot) || matches!(op.claim, Claim::Repair | Claim::Restore)
            });
            if !cells.is_empty() {
                entity.merge_under(copy.fence.as_ref(), cells);
                entity = erased(entity);
            }
        }
        match &op.claim {
            Claim::Advance { replica, upto, .. } => vector.advance(*replica, *upto),
            Claim::Absorb {
                vector: claimed, ..
            }
            | Claim::Transition(Transition::Complete {
                vector: claimed, ..
            }) => vector.join(claimed),
            Claim::Rejoin(rejoin) => vector.join(&rejoin.vector),
            Claim::Transition(Transition::Release(_)) => vector = VersionVector::default(),
            Claim::Nothing
            | Claim::Repair
            | Claim::Restore
            | Claim::Index(_)
            | Claim::Collect { .. }
            | Claim::Transition(_) => {}
        }
    }
    entity
}

#[test]
fn the_check_finds_cells_that_overwrite_held_ones() {
    super::fault_test::assert_finds(
        super::Invariant::Join,
        crate::world::fault::Fault::Overwrites,
    );
}
