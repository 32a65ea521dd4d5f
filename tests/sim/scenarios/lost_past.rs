//! Directed schedules of stores that lack a part of their own past: old copies, copies of another
//! node, and machines that go back to a snapshot.

use grapevine_model::{Collection, EntityId};

use crate::{
    clients::client::Change,
    invariants::Invariant,
    scenarios::transfers::{ids_in_one_partition, world},
    world::{World, fault::Fault},
};

#[test]
fn a_restored_backup_loses_repeats_and_revives_nothing() {
    let mut world = world(3, None);
    world.gather();
    let counter = ids_in_one_partition(Collection::Counters, 1).remove(0);
    let contact = ids_in_one_partition(Collection::Contacts, 1).remove(0);
    world.write_durably(2, &counter, Change::Increment(3));
    world.write_durably(2, &contact, Change::Set("name", 1));
    world.agree();
    let copy = world.nodes[2].disk.clone();
    world.nodes[2].copy = Some((copy, world.nodes[2].incarnation));
    world.write_durably(2, &counter, Change::Increment(4));
    world.write_durably(0, &contact, Change::Remove);
    for number in 0..3 {
        world.collect_at(number);
        assert!(!world.holds(number, &contact), "the contact is collected");
    }
    let incarnation = world.nodes[2].incarnation;
    world.restore(2);
    world.settle();
    assert_ne!(world.nodes[2].incarnation, incarnation);
    world.disconnect(0, incarnation);
    world.disconnect(1, incarnation);
    assert_eq!(world.value(2, &counter), 3);
    assert_eq!(
        world.shows(2, &contact).len(),
        1,
        "the restored node shows the contact"
    );
    // Node 2 writes before it has heard of its own later writes.
    world.write_durably(2, &counter, Change::Increment(8));
    world.reunite();
    world.read_member_lists();
    world.converge();
    for number in 0..3 {
        assert_eq!(world.value(number, &counter), 15);
    }
    assert!(world.all_show(&contact, &[]));
}

#[test]
fn two_nodes_on_copies_of_one_directory_both_count_correctly() {
    let mut world = world(3, None);
    world.gather();
    let counter = ids_in_one_partition(Collection::Counters, 1).remove(0);
    for (number, by) in [(0, 1), (1, 2), (2, 4)] {
        world.write_durably(number, &counter, Change::Increment(by));
    }
    world.agree();
    world.clone_directory(0, 1);
    let incarnation = world.nodes[1].incarnation;
    world.settle();
    assert_ne!(world.nodes[1].incarnation, world.nodes[0].incarnation);
    world.disconnect(0, incarnation);
    world.disconnect(2, incarnation);
    // Both write, first without hearing of each other.
    world.cut_off(&[1]);
    for (number, by) in [(0, 8), (1, 16), (0, 32), (1, 64)] {
        world.write_durably(number, &counter, Change::Increment(by));
    }
    world.reunite();
    for _ in 0..3 {
        world.read_member_lists();
        world.agree();
    }
    world.write_durably(1, &counter, Change::Increment(128));
    world.converge();
    for number in 0..3 {
        assert_eq!(world.value(number, &counter), 255);
        let members = world.members(number);
        for node in &world.nodes {
            let is_there = members
                .iter()
                .any(|(incarnation, _)| *incarnation == node.incarnation);
            assert!(is_there, "both stay members");
        }
    }
}

#[test]
fn a_machine_that_goes_back_to_a_snapshot_loses_no_count() {
    let mut world = world(3, None);
    world.gather();
    let counter = ids_in_one_partition(Collection::Counters, 1).remove(0);
    world.write_durably(2, &counter, Change::Increment(3));
    world.agree();
    let snapshot = world.snapshot(2);
    world.write_durably(2, &counter, Change::Increment(4));
    world.agree();
    let incarnation = world.nodes[2].incarnation;
    world.roll_back(2, snapshot);
    assert_eq!(
        (world.value(2, &counter), world.nodes[2].incarnation),
        (3, incarnation)
    );
    world.reunite();
    assert_ne!(
        world.nodes[2].incarnation, incarnation,
        "the machine begins a new incarnation"
    );
    world.write_durably(2, &counter, Change::Increment(8));
    world.read_member_lists();
    world.converge();
    for number in 0..3 {
        assert_eq!(world.value(number, &counter), 15);
    }
}

/// Node 2 counted and wrote after the snapshot, goes back to it a minute later, and writes before
/// it hears from a peer.
fn writes_at_once(fault: Option<Fault>) -> (World, [EntityId; 3]) {
    let mut world = world(3, fault);
    world.gather();
    let counter = ids_in_one_partition(Collection::Counters, 1).remove(0);
    let mut contacts = ids_in_one_partition(Collection::Contacts, 2);
    let before = contacts.remove(0);
    let after = contacts.remove(0);
    world.write_durably(2, &counter, Change::Increment(3));
    world.agree();
    let snapshot = world.snapshot(2);
    world.write_durably(2, &counter, Change::Increment(4));
    world.write_durably(2, &before, Change::Set("name", 1));
    world.agree();
    world.now_ms += 60_000;
    world.roll_back(2, snapshot);
    world.write_durably(2, &counter, Change::Increment(8));
    world.write_durably(2, &after, Change::Set("name", 2));
    (world, [counter, before, after])
}

#[test]
fn a_machine_that_goes_back_to_a_snapshot_gives_no_dot_twice() {
    let (mut world, [counter, before, after]) = writes_at_once(None);
    world.reunite();
    world.read_member_lists();
    world.converge();
    for number in 0..3 {
        assert_eq!(world.value(number, &counter), 15);
    }
    assert!(world.all_show(&before, &[("name", 1)]));
    assert!(world.all_show(&after, &[("name", 2)]));
    assert_eq!(world.repairs, 0, "no repair was needed");
}

#[test]
fn without_a_new_incarnation_after_a_leap_dots_are_given_twice() {
    let (world, _) = writes_at_once(Some(Fault::IgnoresLeaps));
    let incarnation = world.nodes[2].incarnation;
    let twice = world
        .violations
        .iter()
        .any(|(of, _)| *of == Invariant::Dots);
    assert!(twice, "no dot of {incarnation} was given twice");
}
