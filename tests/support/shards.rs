//! Layouts for nodes in the test's own process.

use std::convert::Infallible;

use grapevine_model::{Condition, Layout, LayoutMember, PartitionId, PartitionSet};
use grapevine_store::WriteMode;

use super::{
    nodes::TestNode,
    wait::{eventually, until},
};

/// Returns true if the tests of the protocols run through a node that has no partition.
pub fn is_sharded_run() -> bool {
    std::env::var_os("GRAPEVINE_TEST_SHARDED").is_some()
}

/// Applies a layout in which `owners` take turns as primaries, and `others` own nothing. Waits
/// until all nodes know that the partitions have moved, and that their owners are healthy.
pub async fn apply(owners: &[&TestNode], others: &[&TestNode], copies: u8) {
    let member = |node: &&TestNode, weight| LayoutMember {
        store: node.store().identity().store_id,
        name: node.name().to_owned(),
        zone: String::new(),
        weight,
    };
    let members = owners.iter().map(|node| member(node, 100));
    let owners_of = |partition: PartitionId| {
        let turns = (0..usize::from(copies)).map(|copy| (partition.index() + copy) % owners.len());
        let indexes = turns.map(|index| u16::try_from(index).expect("there are few nodes"));
        indexes.collect()
    };
    let layout = Layout {
        replication_factor: copies,
        members: members
            .chain(others.iter().map(|node| member(node, 0)))
            .collect(),
        owners: PartitionId::user_partitions().map(owners_of).collect(),
        accepted_loss: PartitionSet::EMPTY,
    };
    // A new node keeps its empty partitions if its first layout names it.
    let current = |node: &TestNode| {
        node.store()
            .snapshot()
            .state()
            .layout()
            .map(|layout| layout.id)
    };
    eventually("the current layout on all nodes", async || {
        let mut nodes = owners.iter().chain(others);
        nodes
            .all(|node| current(node) == current(owners[0]))
            .then_some(())
    })
    .await;
    let stored = layout.clone();
    let write = owners[0]
        .store()
        .write(WriteMode::Queued, Layout::entity_id(), move |edit| {
            Ok::<_, Infallible>((vec![stored.to_cell(edit.dot, edit.time)], ()))
        });
    write.await.expect("the layout is stored");
    for node in owners.iter().chain(others) {
        let shards = node.cluster().driver().expect("a node has one").shards();
        until("the partitions on their owners", async || {
            let map = shards
                .borrow()
                .clone()
                .filter(|map| *map.layout == layout)
                .ok_or_else(|| format!("{} lacks the layout", node.name()))?;
            let is_settled = |member: &LayoutMember| {
                let owned = layout.partitions_of(member.store);
                let node = map.nodes.get(&member.store);
                node.is_some_and(|node| {
                    node.is_up
                        && node.layout == Some(map.id)
                        && node.present == owned
                        && (owned.is_empty() || node.condition == Condition::Healthy)
                })
            };
            match layout.members.iter().find(|member| !is_settled(member)) {
                None => Ok(()),
                Some(member) => Err(format!(
                    "{} sees {} as {:?}",
                    node.name(),
                    member.name,
                    map.nodes.get(&member.store)
                )),
            }
        })
        .await;
    }
}
