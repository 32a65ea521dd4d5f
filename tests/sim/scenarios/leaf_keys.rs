//! Leaves with keys: a hub takes only their own entries of the system data (invariant 42), and a
//! leaf drops what the hubs have lost.

use std::collections::BTreeMap;

use grapevine_model::{
    Checkpoint, CheckpointKey, Collection, EntityId, Horizon, Layout, Origin, PartitionId,
};
use grapevine_sync::engine::{Barrier, BarrierKind, Event};
use rand::RngExt;

use crate::{
    clients::client::Change,
    invariants::Invariant,
    world::{World, fault::Fault, member_list::entry_id, settings::Settings},
};

const OLD_HUB: usize = 0;
const HUB: usize = 1;
const LEAF: usize = 2;
const OTHER_LEAF: usize = 3;

/// Returns two hubs, and two leaves of [`OLD_HUB`].
fn fleet(seed: u64, fault: Option<Fault>) -> World {
    let settings = Settings {
        leaves: [LEAF, OTHER_LEAF].into(),
        keyed_leaves: [LEAF, OTHER_LEAF].into(),
        full_check_period: 64,
        ..Settings::directed(4)
    };
    let mut world = World::new(seed, Some(settings), fault);
    // The other checks expect that no node ever gives up a write.
    world.checked = vec![
        Invariant::Together,
        Invariant::ExactDelta,
        Invariant::Digests,
    ];
    world.gather();
    world
}

fn id(collection: Collection, key: &str) -> EntityId {
    EntityId::new(collection, key).expect("a short key")
}

fn checkpoint(world: &World, node: usize, commit: u64) -> EntityId {
    let origin = Origin::from(world.nodes[node].incarnation);
    Checkpoint::id(origin, CheckpointKey { commit, unix_ms: 1 })
}

fn value(world: &World, node: usize, id: &EntityId) -> Option<u32> {
    world.shows(node, id).first().map(|(_, value)| *value)
}

/// Returns true if a barrier at `hub` ends within so many seconds.
fn converges(world: &mut World, hub: usize, seconds: u64) -> bool {
    let poll = world.new_poll();
    let mut barrier = Barrier::new(BarrierKind::Convergence, poll);
    (0..seconds * 2).any(|_| {
        world.feed(hub, Event::Poll(poll));
        world.tick(500);
        world.settle();
        assert_eq!(world.first_failure(), Ok(()));
        let node = &world.nodes[hub];
        let status = node
            .engine
            .check_barrier(&mut barrier, &node.view(), world.now(hub));
        status.is_exact
    })
}

/// Cuts [`OLD_HUB`] off, and moves its leaves to the other hub.
fn fail_over(world: &mut World) {
    world.settle();
    world.cut_off(&[OLD_HUB]);
    world.connect(HUB, LEAF);
    world.connect(HUB, OTHER_LEAF);
    world.settle();
}

#[test]
fn a_hub_takes_no_system_data_from_a_leaf_but_its_own_entries() {
    for fault in [None, Some(Fault::TrustsLeaves)] {
        let mut world = fleet(1, fault);
        let leaf = world.nodes[LEAF].incarnation;
        let forged = [
            id(Collection::Tokens, "admin"),
            id(Collection::Fences, "job"),
            Layout::entity_id(),
            entry_id(world.nodes[HUB].incarnation),
            entry_id(world.nodes[OTHER_LEAF].incarnation),
            checkpoint(&world, OTHER_LEAF, 1),
            Horizon::id(leaf, leaf),
        ];
        for (commit, target) in (1..).zip(&forged) {
            let before = value(&world, OLD_HUB, target);
            let own = checkpoint(&world, LEAF, commit);
            world.write_durably(LEAF, target, Change::Put(666));
            world.write_durably(LEAF, &own, Change::Put(1));
            assert!(converges(&mut world, OLD_HUB, 30), "{target}");
            let expected = fault.map_or(before, |_| Some(666));
            for node in 0..4 {
                assert_eq!(value(&world, node, target), expected, "{target} on {node}");
                assert_eq!(value(&world, node, &own), Some(1), "{target} on {node}");
            }
        }
        let tokens = world.nodes[HUB].state.partition(PartitionId::tokens());
        assert_eq!(tokens.vector.is_empty(), fault.is_none());
    }
}

#[test]
fn a_leaf_keeps_a_revocation_while_its_new_hub_is_behind() {
    let mut world = fleet(2, None);
    world.checked = Invariant::ALL.to_vec();
    let token = id(Collection::Tokens, "token");
    world.write_durably(OLD_HUB, &token, Change::Put(1));
    world.settle();
    world.cut_off(&[HUB]);
    world.write_durably(OLD_HUB, &token, Change::Delete);
    fail_over(&mut world);
    assert!(!converges(&mut world, HUB, 30));
    assert_eq!(value(&world, LEAF, &token), None);
    assert_eq!(value(&world, HUB, &token), Some(1));
    world.network.join();
    world.converge();
    assert!(world.all_show(&token, &[]));
}

/// The reference is a plain map. It gets all user data, the leaves' own entries, and the system
/// data that has reached the remaining hub.
fn lose_a_hub(seed: u64) {
    let mut world = fleet(seed, None);
    world.checked.push(Invariant::Incorporation);
    let mut reference = BTreeMap::new();
    for round in 0..40 {
        let is_apart = round >= 15;
        if round == 15 {
            world.cut_off(&[HUB]);
        }
        let key = world.rng.random_range(0..3_u64);
        let writer = [OLD_HUB, OLD_HUB, LEAF, OTHER_LEAF][world.rng.random_range(0..4_usize)];
        let target = match world.rng.random_range(0..3) {
            0 => id(Collection::Kv, &key.to_string()),
            1 if writer == OLD_HUB => id(Collection::Tokens, &key.to_string()),
            _ => checkpoint(&world, writer, key),
        };
        let new = world.rng.random_bool(0.7).then_some(round);
        if new.is_none() && value(&world, writer, &target).is_none() {
            continue;
        }
        world.write_durably(writer, &target, new.map_or(Change::Delete, Change::Put));
        world.settle();
        let is_lost = is_apart && writer == OLD_HUB && target.collection() != Collection::Kv;
        let expected = reference.entry(target).or_insert(None);
        if !is_lost {
            *expected = new;
        }
    }
    if seed % 2 == 1 {
        // Like a restored hub, the remaining one is behind the GC frontier of the leaves.
        // They lower that frontier, so it no longer tells the check what they have collected.
        world.checked.pop();
        world.evict_for_long(OLD_HUB, &[HUB]);
        for node in [OLD_HUB, OLD_HUB, LEAF, OTHER_LEAF] {
            world.collect_at(node);
        }
    }
    fail_over(&mut world);
    for _ in 0..6 {
        world.tick(20_000);
        world.settle();
        world.read_member_lists();
    }
    assert!(converges(&mut world, HUB, 90), "seed {seed}");
    for node in [HUB, LEAF, OTHER_LEAF] {
        for (id, expected) in &reference {
            assert_eq!(
                value(&world, node, id),
                *expected,
                "seed {seed}: {id} on {node}"
            );
        }
        let (_, replayed) = world.nodes[node].disk.replay();
        assert_eq!(
            replayed.root(),
            world.nodes[HUB].state.root(),
            "seed {seed}"
        );
    }
}

#[test]
fn the_leaves_of_a_lost_hub_pass_on_user_data_and_drop_its_system_data() {
    let seeds = std::env::var("SEEDS").map_or(1, |seeds| seeds.parse().expect("a number"));
    (0..seeds).for_each(lose_a_hub);
}
