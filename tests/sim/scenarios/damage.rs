//! A leaf has a damaged value. It gets a copy, or all hubs learn that no member has one.

use std::sync::Arc;

use grapevine_crdt::raw::Dot;
use grapevine_model::{Collection, EntityId, PartitionState};

use crate::{
    clients::client::Change,
    world::{World, fault::Fault, node::NodeView, settings::Settings},
};

const LEAF: usize = 2;

/// Marks the last write of the leaf as lost. Its row stays, and stands for the changed bytes.
fn damage(world: &mut World, id: &EntityId) {
    let node = &mut world.nodes[LEAF];
    let mut state = PartitionState::clone(node.state.partition(id.partition()));
    let dot = Dot::new(node.incarnation, state.vector.get(node.incarnation));
    Arc::make_mut(&mut state.damaged)
        .entry(id.clone())
        .or_default()
        .insert(dot);
    node.state.set(id.partition(), state);
}

/// Returns true if the status of a node says that no member has a copy.
fn reports_no_copy(world: &World, number: usize) -> bool {
    let node = &world.nodes[number];
    let view = NodeView(&node.state, node.incarnation, false, node.has_space);
    let peers = node.engine.peers(&view, world.now(number));
    node.engine.lacks_copy(&view) || peers.iter().any(|peer| peer.lacks_copy)
}

/// Returns the number of entities that stay damaged, and the number of nodes that report it.
fn run(hub_has_copy: bool, fault: Option<Fault>) -> (usize, usize) {
    let mut settings = Settings::directed(LEAF + 1);
    settings.leaves.extend([LEAF]);
    let mut world = World::new(7, Some(settings), fault);
    world.connect(LEAF, 0);
    world.gather();
    if !hub_has_copy {
        world.disconnect_both(LEAF, 0);
    }
    let id = EntityId::new(Collection::Kv, "key").expect("a short key");
    world.write_durably(LEAF, &id, Change::Put(1));
    world.agree();
    damage(&mut world, &id);
    world.connect(LEAF, 0);
    for _ in 0..10 {
        world.tick(1_000);
        world.agree();
    }
    let reporters = (0..=LEAF).filter(|number| reports_no_copy(&world, *number));
    (world.nodes[LEAF].state.damaged().len(), reporters.count())
}

#[test]
fn a_leaf_fetches_a_damaged_value_from_its_hub() {
    assert_eq!(run(true, None), (0, 0));
}

#[test]
fn all_nodes_report_a_damaged_value_that_only_a_leaf_had() {
    assert_eq!(run(false, None), (1, 3));
}

#[test]
fn the_check_finds_damage_that_returns_as_a_copy() {
    assert_eq!(run(false, Some(Fault::ServesDamage)), (0, 0));
}
