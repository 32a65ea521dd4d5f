//! Sharded clusters in the test's own process.

use std::{convert::Infallible, path::Path, sync::Arc};

use grapevine_config::NodeConfig;
use grapevine_model::{Layout, LayoutMember, PartitionId, PartitionSet};
use grapevine_node::Node;
use grapevine_util::clock::WallClock;

use super::{
    nodes::{Site, close, secrets, start},
    wait::eventually,
};

/// Some nodes with a layout, and one more that has no partition.
pub(crate) struct Shards {
    /// The node of weight 0. It is the seed of the others.
    pub(crate) gateway: Node,
    pub(crate) replicas: Vec<Node>,
    pub(crate) site: Site,
}

impl Shards {
    /// Starts `count` replicas, with `copies` owners for each partition.
    pub(crate) async fn start(count: usize, copies: u8) -> Self {
        let site = Site::new();
        let config = |name: &str, seeds: &[&Node]| {
            let mut config = site.config(name, seeds);
            config.cluster_secrets = secrets();
            config
        };
        let gateway = start(config("gateway", &[])).await;
        let mut replicas = Vec::new();
        for index in 0..count {
            replicas.push(start(config(&format!("shard{index}"), &[&gateway])).await);
        }
        apply(&replicas.iter().collect::<Vec<_>>(), &[&gateway], copies).await;
        Self {
            gateway,
            replicas,
            site,
        }
    }

    pub(crate) async fn close(mut self) {
        self.replicas.insert(0, self.gateway);
        close(self.replicas).await;
    }
}

/// Returns true if the tests of the protocols run through a node that has no partition.
pub(crate) fn is_sharded_run() -> bool {
    std::env::var_os("GRAPEVINE_TEST_SHARDED").is_some()
}

/// Starts three nodes in `directory` with the settings of `gateway`, and moves each partition to
/// one of them.
pub(crate) async fn start_behind(
    gateway: &Node,
    config: &NodeConfig,
    directory: &Path,
    clock: Arc<dyn WallClock>,
) -> Vec<Node> {
    let mut replicas = Vec::new();
    for name in ["shard0", "shard1", "shard2"] {
        let mut config = config.clone();
        config.name = name.to_owned();
        config.data = directory.join(name);
        config.seeds = vec![gateway.peer_addr().to_string()];
        let node = Node::start_with_clock(config, clock.clone()).await;
        replicas.push(node.expect("the node starts"));
    }
    apply(&replicas.iter().collect::<Vec<_>>(), &[gateway], 1).await;
    replicas
}

/// Applies a layout in which `owners` take turns as primaries, and `others` own nothing. Waits
/// until all nodes know that the partitions have moved.
pub(crate) async fn apply(owners: &[&Node], others: &[&Node], copies: u8) {
    let member = |node: &&Node, weight| LayoutMember {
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
    let current = |node: &Node| {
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
    let write = owners[0].store().write(Layout::entity_id(), move |edit| {
        Ok::<_, Infallible>((vec![stored.to_cell(edit.dot, edit.time)], ()))
    });
    write.await.expect("the layout is stored");
    for node in owners.iter().chain(others) {
        let shards = node.cluster().driver().expect("a node has one").shards();
        eventually("the partitions on their owners", async || {
            let map = shards
                .borrow()
                .clone()
                .filter(|map| *map.layout == layout)?;
            let is_settled = |member: &LayoutMember| {
                let owned = layout.partitions_of(member.store);
                let node = map.nodes.get(&member.store);
                node.is_some_and(|node| {
                    node.is_up && node.layout == Some(map.id) && node.present == owned
                })
            };
            layout.members.iter().all(is_settled).then_some(())
        })
        .await;
    }
}
