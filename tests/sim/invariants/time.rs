//! Invariant 7: the timestamps of a node rise strictly, also over its restarts, and no held rank is
//! above the node's clock.

use grapevine_crdt::raw::{FieldCell, Timestamp};
use grapevine_model::{EntityCells, EntityId};

use super::Observation;
use crate::{reference::history::is_local, world::World};

pub(crate) fn check(world: &World, observed: &Observation<'_>) -> Result<(), String> {
    let (node, commit) = match observed {
        Observation::Durable { node, commit } | Observation::Published { node, commit, .. } => {
            (*node, *commit)
        }
        Observation::Acknowledged { .. }
        | Observation::Pushed { .. }
        | Observation::Commanded { .. }
        | Observation::Served { .. }
        | Observation::Restarted { .. }
        | Observation::DecidedEdit { .. }
        | Observation::Everything => return Ok(()),
    };
    let ranks = |entity: &EntityCells| {
        // A marker that a conflict was dropped has no timestamp.
        let timed = entity
            .cells
            .iter()
            .filter(|cell| cell.field.is_timed() && !cell.cell.is_marker());
        timed.map(|cell| cell.cell.rank.time()).max()
    };
    let greatest = commit
        .ops
        .iter()
        .flat_map(|op| &op.entities)
        .filter_map(ranks)
        .max();
    if greatest > Some(commit.clock) {
        return Err(format!(
            "node {node}: {greatest:?} is above the clock {:?}",
            commit.clock
        ));
    }
    if let Observation::Published { before, .. } = observed {
        let was = before.state.clock();
        let is = world.nodes[node].state.clock();
        if is < was {
            return Err(format!(
                "node {node}: its clock went from {was:?} to {is:?}"
            ));
        }
        return Ok(());
    }
    let mut last = world
        .history
        .times
        .get(&node)
        .copied()
        .unwrap_or(Timestamp::ZERO);
    let incarnation = world.nodes[node].incarnation;
    for op in commit.ops.iter().filter(|op| is_local(op, incarnation)) {
        // Offline edits have their own timestamps.
        let mut dots = op.entities.iter().flat_map(|entity| &entity.cells);
        if dots.any(|cell| {
            world
                .history
                .offline_edit
                .contains(&(op.partition, cell.cell.dot))
        }) {
            continue;
        }
        if let Some(time) = op.entities.iter().filter_map(ranks).max() {
            let cells = op.entities.iter().flat_map(|entity| {
                let cells = entity.cells.iter();
                cells.map(|cell| (&entity.id, cell))
            });
            let mut timed =
                cells.filter(|(_, cell)| cell.field.is_timed() && !cell.cell.is_marker());
            if timed.all(|(id, cell)| is_written_again(world, id, cell)) {
                continue;
            }
            if time <= last {
                return Err(format!(
                    "node {node} gave {time:?} to a write after {last:?}: {:?}",
                    op.entities
                ));
            }
            last = time;
        }
    }
    Ok(())
}

/// Returns true if `cell` only writes a value again, because a deletion covers it, or cancels
/// the value of a register. Such a cell keeps its time.
fn is_written_again(world: &World, id: &EntityId, cell: &FieldCell) -> bool {
    let writes = world.history.partitions.get(&id.partition());
    let written = writes.and_then(|writes| writes.entities.get(id));
    let mut earlier = written.into_iter().flatten().flat_map(|(_, cells)| cells);
    earlier.any(|earlier| {
        let is_same = (&earlier.field, earlier.cell.rank) == (&cell.field, cell.cell.rank);
        let cancels = cell.field.attribute().is_none() && cell.cell.seen.covers(earlier.cell.dot);
        is_same
            && (cancels || earlier.cell.value == cell.cell.value)
            && earlier.cell.dot != cell.cell.dot
    })
}

#[test]
fn the_check_finds_a_restarted_node_that_forgets_its_clock() {
    super::fault_test::assert_finds(
        super::Invariant::Time,
        crate::world::fault::Fault::ForgetsClock,
    );
}
