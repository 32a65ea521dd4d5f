//! Invariant 10: if two nodes have equal vectors in a partition and no unclaimed cells, their
//! digests are equal.

use super::{Observation, to_check};
use crate::{reference::partition_contents::PartitionContents, world::World};

pub(crate) fn check(world: &World, observed: &Observation<'_>) -> Result<(), String> {
    // A member that lost a part of its past may meet one that has not collected yet what others
    // have. Then repair follows, and the end of the run shows whether it was right.
    if world.disturbed {
        return Ok(());
    }
    for (number, partition) in to_check(world, observed) {
        let ours = world.nodes[number].state.partition(partition).summary();
        let replicas = world.replicas(partition);
        for (other, node) in replicas.filter(|_| world.nodes[number].has(partition)) {
            let theirs = node.state.partition(partition).summary();
            let comparable = !ours.open && !theirs.open && ours.vector_hash == theirs.vector_hash;
            if comparable && ours.digest != theirs.digest {
                let ours =
                    PartitionContents::from_rows(&world.nodes[number].rows, partition).entities;
                let theirs = PartitionContents::from_rows(&node.rows, partition).entities;
                return Err(format!(
                    "nodes {number} and {other} differ in partition {partition}: {ours:?} and {theirs:?}"
                ));
            }
        }
    }
    Ok(())
}

#[test]
fn the_check_finds_an_entity_that_is_lost_on_the_way_to_the_writer() {
    super::fault_test::assert_finds(
        super::Invariant::Digests,
        crate::world::fault::Fault::LosesEntities,
    );
}
