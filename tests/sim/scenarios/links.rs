//! Slow and indirect links: sync makes progress on them, and wastes little.

use grapevine_model::{Collection, EntityId};
use grapevine_store::DeltaBudget;
use grapevine_sync::{
    Message,
    engine::{EngineConfig, Event},
};

use crate::{
    clients::client::Change,
    scenarios::transfers::{ids_in_one_partition, world},
    world::{SimEvent, World, fault::Fault, settings::Settings},
};

/// Returns two nodes with the default settings and a round trip of 600 ms. Node 0 has a backlog of
/// `ids`.
fn apart(bandwidth: u64, ids: &[EntityId], fault: Option<Fault>) -> World {
    let settings = Settings {
        bandwidth: Some(bandwidth),
        min_delay_ms: 300,
        max_delay_ms: 300,
        budget: DeltaBudget {
            entities: 1_000,
            bytes: 256 * 1024,
        },
        engine: EngineConfig::default(),
        ..Settings::directed(2)
    };
    let mut world = World::new(1, Some(settings), fault);
    world.checked.clear();
    world.chaos = false;
    for id in ids {
        world.write_durably(0, id, Change::Put(1));
    }
    world.start();
    for node in &mut world.nodes {
        node.skew_ms = 0;
    }
    world
}

/// Returns true if the nodes agree within `limit_ms`.
fn catches_up(world: &mut World, limit_ms: u64) -> bool {
    while !world.converged() && world.step(limit_ms) {}
    assert_eq!(world.errors, [""; 0]);
    world.converged()
}

#[test]
fn a_page_that_takes_minutes_arrives_once() {
    let ids = ids_in_one_partition(Collection::Kv, 600);
    let mut fast = apart(1_000_000, &ids, None);
    assert!(catches_up(&mut fast, 10_000));
    let bytes = fast.network.bytes;
    let bandwidth = 100;
    let limit_ms = bytes * 1_300 / bandwidth;
    assert!(limit_ms > 120_000);
    let mut slow = apart(bandwidth, &ids, None);
    assert!(catches_up(&mut slow, limit_ms));
    assert!(
        slow.network.bytes < bytes * 13 / 10,
        "{}",
        slow.network.bytes
    );
    let mut faulty = apart(bandwidth, &ids, Some(Fault::CountsDuration));
    assert!(!catches_up(&mut faulty, limit_ms));
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_catch_up_of_all_partitions_keeps_a_slow_link_busy() {
    let key = |number| EntityId::new(Collection::Kv, format!("{number:0>400}"));
    let ids: Vec<_> = (0..1_000)
        .map(|number| key(number).expect("a valid key"))
        .collect();
    for bandwidth in [2_000, 16_000] {
        let mut world = apart(bandwidth, &ids, None);
        let ideal_ms = 1_000 * 450 * 1_000 / bandwidth;
        assert!(catches_up(&mut world, ideal_ms * 3 / 2), "{bandwidth}");
    }
}

/// Returns members that have links only along a line.
fn chain(nodes: usize) -> World {
    let mut world = world(nodes, None);
    let pairs = (0..nodes).flat_map(|one| (one + 2..nodes).map(move |other| (one, other)));
    world.settings.missing_links = pairs.collect();
    world.gather();
    for _ in 0..nodes {
        world.tick(1_000);
        world.agree();
    }
    world
}

#[test]
fn a_write_goes_along_a_chain_by_pushes_alone() {
    let mut world = chain(4);
    let id = ids_in_one_partition(Collection::Kv, 1).remove(0);
    world.write_durably(1, &id, Change::Put(7));
    let is_message = |event: &SimEvent| matches!(event, SimEvent::Arrives(_));
    let mut pushes = 0;
    for _ in 0..20 {
        world.settle_but(is_message);
        for packet in world.take_packets(|_| true) {
            pushes += usize::from(matches!(packet.message, Message::Push { .. }));
            assert!(matches!(
                packet.message,
                Message::Push { .. } | Message::Reports(_)
            ));
            world.arrives(packet);
        }
        world.settle_but(is_message);
        world.tick(200);
    }
    assert!(world.all_show(&id, &[("value", 7)]));
    assert_eq!(pushes, 3);
}

#[test]
fn the_ends_of_a_chain_collect_garbage() {
    let mut world = chain(4);
    let id = ids_in_one_partition(Collection::Contacts, 1).remove(0);
    world.write_durably(0, &id, Change::Set("name", 1));
    world.write_durably(0, &id, Change::Remove);
    world.read_member_lists();
    for _ in 0..20 {
        world.tick(10_000);
        world.settle();
    }
    assert!((0..4).all(|number| !world.holds(number, &id)));
    world.converge();
}

#[test]
fn a_new_write_is_shown_during_a_pull_unless_its_entity_lacks_earlier_writes() {
    for fault in [None, Some(Fault::ShowsPushesTooEarly)] {
        let mut world = world(2, fault);
        let ids = ids_in_one_partition(Collection::Contacts, 2);
        world.write_durably(1, &ids[0], Change::Set("name", 1));
        world.connect(0, 1);
        world.feed(0, Event::ProbeAll);
        let is_page = |event: &SimEvent| matches!(event, SimEvent::Serves(1, ..));
        world.settle_but(is_page);
        world.write_durably(1, &ids[0], Change::Set("note", 2));
        world.write_durably(1, &ids[1], Change::Set("name", 3));
        world.settle_but(is_page);
        assert_eq!(world.shows(0, &ids[1]), [("name".to_owned(), 3)]);
        assert_eq!(world.shows(0, &ids[0]).is_empty(), fault.is_none());
        world.converge();
    }
}
