//! Invariant 6: a write is durable before clients or peers hear of it, and everything that was
//! shown survives a crash.

use grapevine_model::{PartitionState, Presence};

use super::Observation;
use crate::{reference::partition_contents::PartitionContents, world::World};

pub(crate) fn check(world: &World, observed: &Observation<'_>) -> Result<(), String> {
    match observed {
        Observation::Acknowledged {
            node,
            partition,
            dot,
        } => {
            let (_, state) = world.nodes[*node].disk.replay();
            if !state.partition(*partition).vector.covers(*dot) {
                return Err(format!(
                    "node {node} acknowledged {dot:?}, which is not on its disk"
                ));
            }
        }
        Observation::Pushed { records } => {
            let cells = records.iter().flat_map(|record| {
                let cells = record.entities.iter().flat_map(|entity| &entity.cells);
                cells.map(|cell| (record.partition, cell.cell.dot))
            });
            for (partition, dot) in cells {
                if world.history.write(partition, dot).is_none() {
                    return Err(format!("{dot:?} was sent to peers and is on no disk"));
                }
            }
        }
        Observation::Restarted { node, before } => {
            let node = &world.nodes[*node];
            if node.restored {
                return Ok(());
            }
            for (partition, published) in before.partitions() {
                let state = node.state.partition(partition);
                survives(published, state)
                    .map_err(|what| format!("partition {partition}: {what}"))?;
                PartitionContents::from_rows(&node.rows, partition).check_state(state)?;
            }
        }
        Observation::DecidedEdit { .. }
        | Observation::Durable { .. }
        | Observation::Commanded { .. }
        | Observation::Published { .. }
        | Observation::Served { .. }
        | Observation::Everything => {}
    }
    Ok(())
}

/// Checks that everything that was shown before a crash is there after it. One more commit may be
/// there, also a release.
fn survives(published: &PartitionState, restored: &PartitionState) -> Result<(), String> {
    if restored.presence == Presence::Present && !restored.vector.includes(&published.vector) {
        return Err(format!(
            "{:?} was shown, {:?} came back",
            published.vector, restored.vector
        ));
    }
    Ok(())
}

#[test]
fn the_check_finds_writes_that_are_acknowledged_too_early() {
    super::fault_test::assert_finds(
        super::Invariant::Durable,
        crate::world::fault::Fault::AcksEarly,
    );
}
