//! Leaves: they hear only of their hub, and collect garbage by what it tells them.

use grapevine_model::{Collection, Cut, EntityId};
use grapevine_sync::{Message, engine::Event};

use crate::{
    clients::client::Change,
    invariants::Invariant,
    scenarios::transfers::ids_in_one_partition,
    world::{SimEvent, World, fault::Fault, network::Packet, settings::Settings},
};

/// Longer than the link of a leaf keeps reports back.
const MINUTE_MS: u64 = 61_000;

/// Returns a fleet with a contact. Nodes 1 and 2 are leaves. The nodes in `away` have not joined.
fn fleet(nodes: usize, away: &[usize], fault: Option<Fault>) -> (World, EntityId) {
    let settings = Settings {
        leaves: [1, 2].into(),
        ..Settings::directed(nodes)
    };
    let mut world = World::new(7, Some(settings), fault);
    let id = ids_in_one_partition(Collection::Contacts, 1).remove(0);
    world.write_durably(0, &id, Change::Set("name", 1));
    world.cut_off(away);
    world.gather();
    world.read_member_lists();
    wait(&mut world, 3);
    (world, id)
}

/// Lets minutes pass.
fn wait(world: &mut World, minutes: usize) {
    for _ in 0..minutes {
        world.tick(MINUTE_MS);
        world.settle();
    }
}

#[test]
fn leaves_of_two_hubs_know_only_their_hub_and_collect_garbage() {
    let (mut world, id) = fleet(4, &[], None);
    world.disconnect_both(0, 2);
    world.connect(3, 2);
    world.write_durably(2, &id, Change::Remove);
    // Each step from the writer to the other leaf and back needs a tick.
    wait(&mut world, 15);
    assert!((0..4).all(|number| !world.holds(number, &id)));
    let known = world.nodes[1]
        .engine
        .peers(&world.nodes[1].view(), world.now(1));
    assert_eq!(known.len(), 1);
    world.converge();
}

#[test]
fn a_hub_collects_by_reports_that_arrive_late_while_another_leaf_writes() {
    const DELAY_ROUNDS: usize = 10;
    let (mut world, id) = fleet(3, &[], None);
    let round_ms = 5 * world.settings.engine.report_period_ms;
    let is_slow =
        |packet: &Packet| packet.from == 1 && matches!(packet.message, Message::Reports(_));
    let mut delayed = Vec::new();
    world.write_durably(0, &id, Change::Remove);
    for round in 0..3 * MINUTE_MS / round_ms {
        let key = format!("key {round}");
        let other = EntityId::new(Collection::Kv, key).expect("a short key");
        world.write_durably(2, &other, Change::Put(1));
        world.tick(round_ms);
        world.settle_but(|event| matches!(event, SimEvent::Arrives(packet) if is_slow(packet)));
        delayed.push(world.take_packets(is_slow));
        if delayed.len() > DELAY_ROUNDS {
            for packet in delayed.remove(0) {
                let sender = world.nodes[1].incarnation;
                world.feed(0, Event::Received(sender, packet.message));
            }
        }
    }
    assert!(!world.holds(0, &id));
    assert_eq!(world.first_failure(), Ok(()));
}

#[test]
fn a_leaf_waits_for_an_absent_leaf_and_names_it() {
    let (mut world, id) = fleet(3, &[], None);
    world.cut_off(&[2]);
    world.write_durably(1, &id, Change::Remove);
    wait(&mut world, 6);
    assert!(world.holds(1, &id));
    let status = world.nodes[1]
        .engine
        .gc_status(&world.nodes[1].view(), world.now(1));
    let blockers: Vec<_> = status.blocked_by.iter().map(|by| by.replica).collect();
    assert_eq!(blockers, [world.nodes[2].incarnation]);
}

#[test]
fn a_site_without_a_link_collects_garbage_by_the_reports_of_leaves_in_a_bundle() {
    for site in [2, 3] {
        let (mut world, id) = fleet(4, &[], None);
        world.cut_off(&[site]);
        world.write_durably(0, &id, Change::Remove);
        // The report of leaf 1 is older than the data in the bundle.
        wait(&mut world, 3);
        let other = EntityId::new(Collection::Kv, "other").expect("a short key");
        world.write_durably(1, &other, Change::Put(1));
        world.settle();
        for (from, to) in [(0, site), (site, 1)] {
            let bundle = world.export(from, &Cut::default());
            assert!(world.import(to, &bundle));
            wait(&mut world, 6);
            assert!(!world.holds(to, &id), "node {to}");
        }
        assert_eq!(world.first_failure(), Ok(()));
    }
}

/// Leaf 2 edits the contact while the hub removes it. The edit reaches the hub, but not leaf 1.
#[test]
fn a_leaf_collects_only_when_it_has_all_that_its_hub_had() {
    for fault in [None, Some(Fault::CollectsBehindTheHub)] {
        let (mut world, id) = fleet(3, &[], fault);
        world.cut_off(&[2]);
        world.write_durably(2, &id, Change::Set("note", 7));
        world.write_durably(0, &id, Change::Remove);
        wait(&mut world, 2);
        world.network.join();
        world.connect(0, 2);
        // Leaf 1 gets no tick, in which it would pull the edit.
        for number in [2, 0, 0] {
            world.settle();
            world.now_ms += 6_000;
            world.feed(0, Event::Poll(world.now_ms));
            world.feed(number, Event::Tick);
        }
        world.settle();
        world.collect_now(1);
        let violated = world.violations.first().map(|(invariant, _)| *invariant);
        assert_eq!(violated, fault.map(|_| Invariant::Collection));
        assert_eq!(world.holds(1, &id), fault.is_none());
    }
}

/// Leaf 1 hears that the removal is stable, and then of a new member, which may have older edits.
#[test]
fn a_leaf_collects_only_with_the_member_list_of_its_hub() {
    for fault in [None, Some(Fault::CollectsWithOtherMembers)] {
        let (mut world, id) = fleet(3, &[2], fault);
        world.write_durably(0, &id, Change::Remove);
        for number in [1, 0, 0] {
            world.settle();
            world.now_ms += MINUTE_MS;
            world.feed(number, Event::Tick);
        }
        world.settle();
        world.write_durably(2, &id, Change::Set("note", 7));
        world.network.join();
        world.connect(0, 2);
        let is_contact = |event: &SimEvent| matches!(event, SimEvent::Serves(.., request) if request.partition() == id.partition());
        world.settle_but(is_contact);
        world.feed(1, Event::ProbeAll);
        world.settle_but(is_contact);
        world.keep_member_list(1);
        world.collect_now(1);
        assert_eq!(world.holds(1, &id), fault.is_none());
    }
}
