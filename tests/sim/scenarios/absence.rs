//! Directed schedules of members that were absent for longer than deletions are remembered.

use grapevine_model::{Collection, EntityId};
use grapevine_sync::Message;

use crate::{
    clients::client::Change,
    scenarios::transfers::{ids_in_one_partition, world},
    world::{SimEvent, World, fault::Fault},
};

/// The entities of [`away_for_long`].
struct Fixture {
    /// Deleted while node 2 was away, and edited by node 2.
    edited: EntityId,
    /// Deleted while node 2 was away.
    deleted: Vec<EntityId>,
    /// Not changed.
    unchanged: EntityId,
}

/// Node 2 was away and edited a contact. Nodes 0 and 1 evicted it, deleted entities and collected
/// garbage.
fn away_for_long() -> (World, Fixture) {
    let mut world = world(3, None);
    world.gather();
    let mut contacts = ids_in_one_partition(Collection::Contacts, 4);
    let mut all = contacts.clone();
    all.extend(ids_in_one_partition(Collection::Kv, 1));
    for id in &all {
        let change = if id.collection() == Collection::Kv {
            Change::Put(1)
        } else {
            Change::Set("name", 1)
        };
        world.write_durably(0, id, change);
    }
    world.agree();
    world.cut_off(&[2]);
    world.write_durably(2, &all[0], Change::Set("note", 7));
    let unchanged = contacts.remove(3);
    all.retain(|id| *id != unchanged);
    for id in &all {
        let change = if id.collection() == Collection::Kv {
            Change::Delete
        } else {
            Change::Remove
        };
        world.write_durably(1, id, change);
    }
    world.evict_for_long(0, &[2]);
    for number in [0, 1] {
        world.collect_at(number);
        for id in &all {
            assert!(!world.holds(number, id), "{id} is collected");
        }
    }
    let written = Fixture {
        edited: all.remove(0),
        deleted: all,
        unchanged,
    };
    (world, written)
}

fn assert_kept_and_not_back(world: &World, written: &Fixture) {
    assert!(world.all_show(&written.edited, &[("name", 1), ("note", 7)]));
    assert!(world.all_show(&written.unchanged, &[("name", 1)]));
    for id in &written.deleted {
        assert!(world.all_show(id, &[]), "{id} must not come back");
    }
    assert_eq!(world.repairs, 0, "no repair was needed");
}

#[test]
fn a_node_that_was_away_for_long_brings_back_only_the_contact_that_it_has_edited() {
    let (mut world, written) = away_for_long();
    world.reunite();
    world.read_member_lists();
    world.converge();
    assert_kept_and_not_back(&world, &written);
}

/// The entities of [`away_from_one`].
struct Entities {
    /// Removed while node 2 was away, and edited by node 2.
    contact: EntityId,
    /// Deleted while node 2 was away, after node 2 had put it.
    key: EntityId,
    /// Node 2 wrote one of its fields. Later another node deleted the field without having seen
    /// that write.
    field: EntityId,
    /// Removed, and not changed by node 2.
    gone: EntityId,
}

/// Node 2 was away. Node 0 has collected the deleted entities, and node 1 has not. Node 2 then
/// meets only `first`, and after that both.
fn away_from_one(fault: Option<Fault>, first: usize, restarts: bool) -> (World, Entities) {
    let mut world = world(3, fault);
    world.gather();
    let mut contacts = ids_in_one_partition(Collection::Contacts, 3);
    let key = ids_in_one_partition(Collection::Kv, 1).remove(0);
    for id in &contacts {
        world.write_durably(0, id, Change::Set("name", 1));
    }
    world.write_durably(0, &contacts[1], Change::Set("note", 1));
    world.write_durably(0, &key, Change::Put(1));
    world.agree();
    world.cut_off(&[2]);
    world.write_durably(2, &contacts[0], Change::Set("note", 7));
    world.write_durably(2, &contacts[1], Change::Set("note", 7));
    world.write_durably(2, &key, Change::Put(7));
    world.now_ms += 1_000;
    world.write_durably(1, &contacts[0], Change::Remove);
    world.write_durably(1, &contacts[1], Change::Unset("note"));
    world.write_durably(1, &contacts[2], Change::Remove);
    world.write_durably(1, &key, Change::Delete);
    world.evict_for_long(0, &[2]);
    world.collect_at(0);
    let entities = Entities {
        gone: contacts.remove(2),
        field: contacts.remove(1),
        contact: contacts.remove(0),
        key,
    };
    for id in [&entities.contact, &entities.key, &entities.gone] {
        assert_eq!((world.holds(0, id), world.holds(1, id)), (false, true));
    }
    if restarts {
        let incarnation = world.nodes[2].incarnation;
        world.crash(2);
        for other in 0..2 {
            world.disconnect(other, incarnation);
        }
        world.restart(2);
    }
    world.disconnect_both(0, 1);
    world.network.join();
    for _ in 0..4 {
        world.connect(first, 2);
        world.agree();
        world.read_member_lists();
        world.tick(2_000);
    }
    world.reunite();
    (world, entities)
}

fn assert_returned_without_repair(world: &mut World, entities: &Entities) {
    let repairs = world.repairs;
    world.converge();
    assert_eq!((repairs, world.repairs), (0, 0), "no repair was needed");
    assert!(world.all_show(&entities.gone, &[]));
    for number in 0..3 {
        assert!(
            world.nodes[number].returned.is_empty(),
            "node 2 is a member again"
        );
        assert!(!world.is_evicted(number, world.nodes[2].incarnation));
    }
}

#[test]
fn deletions_that_the_first_peer_remembers_merge_as_without_an_eviction() {
    for restarts in [false, true] {
        let (mut world, entities) = away_from_one(None, 1, restarts);
        assert_returned_without_repair(&mut world, &entities);
        assert!(world.all_show(&entities.contact, &[("name", 1), ("note", 7)]));
        // Without a restart, the new removal covers no field, and these nodes forget it at once.
        let is_revived = |node| world.entity(node, &entities.contact).is_revived();
        assert!(!restarts || (0..3).all(is_revived));
        assert!(world.all_show(&entities.key, &[]));
        assert!(world.all_show(&entities.field, &[("name", 1)]));
    }
}

#[test]
fn deletions_that_the_first_peer_has_collected_lose_to_unseen_edits_on_all_nodes() {
    for restarts in [false, true] {
        let (mut world, entities) = away_from_one(None, 0, restarts);
        assert_returned_without_repair(&mut world, &entities);
        assert!(world.all_show(&entities.contact, &[("name", 1), ("note", 7)]));
        assert!(world.all_show(&entities.key, &[("value", 7)]));
        assert!(world.all_show(&entities.field, &[("name", 1), ("note", 7)]));
    }
}

/// The ships 2 and 3 make the changes `early` and `late`, and the others then make the `deletion`.
/// Node 0 collects it, and node 1 does not. The ship `first` returns through node 0.
fn two_ships(
    id: &EntityId,
    before: Change,
    [early, late, deletion]: [Change; 3],
    first: usize,
) -> World {
    let mut world = world(4, None);
    world.gather();
    world.write_durably(0, id, before);
    world.agree();
    world.cut_off(&[2, 3]);
    world.network.away = vec![2, 3];
    world.disconnect_both(2, 3);
    for (number, change) in [(2, early), (3, late), (1, deletion)] {
        world.now_ms += 1_000;
        world.write_durably(number, id, change);
    }
    world.evict_for_long(0, &[2, 3]);
    world.collect_at(0);
    let has_tombstone = |number| world.entity(number, id).is_garbage();
    assert_eq!((has_tombstone(0), has_tombstone(1)), (false, true));
    world.disconnect_both(0, 1);
    world.network.join();
    for ship in [first, 5 - first] {
        world.network.away.retain(|away| *away != ship);
        for _ in 0..4 {
            world.connect(0, ship);
            world.agree();
            world.read_member_lists();
            world.tick(2_000);
        }
    }
    world.reunite();
    world.converge();
    assert_eq!(world.repairs, 0, "no repair was needed");
    world
}

#[test]
fn the_later_edit_of_two_ships_wins_whichever_returns_first() {
    use Change::{Delete, Put, Set, Unset};
    let key = ids_in_one_partition(Collection::Kv, 1).remove(0);
    let contact = ids_in_one_partition(Collection::Contacts, 1).remove(0);
    for first in [2, 3] {
        let world = two_ships(&key, Put(1), [Put(7), Put(8), Delete], first);
        assert!(world.all_show(&key, &[("value", 8)]), "{first}");
        let notes = [Set("note", 7), Set("note", 8), Unset("note")];
        let world = two_ships(&contact, Set("name", 1), notes, first);
        assert!(
            world.all_show(&contact, &[("name", 1), ("note", 8)]),
            "{first}"
        );
    }
    let world = two_ships(&key, Put(1), [Put(7), Delete, Delete], 2);
    assert!(world.all_show(&key, &[]));
}

#[test]
fn without_a_rejoin_of_evicted_nodes_repair_is_needed() {
    let (world, _) = away_from_one(Some(Fault::ReturnsAsAnybody), 1, false);
    assert!(world.repairs > 0, "the fault does no harm");
}

#[test]
fn a_node_that_crashes_during_its_rejoin_still_rejoins() {
    let (mut world, written) = away_for_long();
    world.network.join();
    world.disconnect_both(0, 1);
    world.connect(1, 2);
    world.agree();
    let page = |what: &SimEvent| matches!(what, SimEvent::Arrives(packet) if matches!(packet.message, Message::State { .. }));
    for _ in 0..4 {
        world.keep_member_list(2);
        world.sync(2);
        world.agree_but(page);
    }
    let under_way = world.take_packets(|packet| matches!(packet.message, Message::State { .. }));
    assert!(!under_way.is_empty(), "the rejoin is in progress");
    let incarnation = world.nodes[2].incarnation;
    world.crash(2);
    for other in 0..2 {
        world.disconnect(other, incarnation);
    }
    world.restart(2);
    world.reunite();
    world.converge();
    assert_kept_and_not_back(&world, &written);
}

#[test]
fn a_rejoin_that_is_interrupted_claims_nothing_that_is_missing() {
    let (mut world, written) = away_for_long();
    let partition = written.edited.partition();
    world.network.join();
    world.write_durably(0, &written.unchanged, Change::Set("note", 2));
    world.connect(0, 2);
    let is_second = |what: &SimEvent| {
        matches!(what, SimEvent::Arrives(packet)
            if matches!(&packet.message, Message::State { id, .. } if id.page > 0 && id.partition == partition))
    };
    // Writes that only the state shows, and more than fit into a page.
    let mut new = ids_in_one_partition(Collection::Contacts, 6);
    for id in new.drain(4..) {
        world.write_durably(1, &id, Change::Set("name", 3));
    }
    world.settle_but(
        |what| matches!(what, SimEvent::Arrives(packet) if packet.to == 2 || packet.from == 2),
    );
    world.settle_but(is_second);
    let under_way = world.take_packets(|packet| {
        matches!(&packet.message, Message::State { id, .. } if id.page > 0 && id.partition == partition)
    });
    assert_eq!(under_way.len(), 1, "the rejoin is between two pages");
    world.crash(2);
    world.restart(2);
    assert!(!world.has_frontier(2, partition), "nothing is claimed");
    assert_eq!(
        world.shows(2, &written.deleted[0]),
        [("name".to_owned(), 1)]
    );
    world.reunite();
    world.read_member_lists();
    world.converge();
    assert!(world.all_show(&written.edited, &[("name", 1), ("note", 7)]));
    assert!(world.all_show(&written.unchanged, &[("name", 1), ("note", 2)]));
    for id in &written.deleted {
        assert!(world.all_show(id, &[]), "{id} must not come back");
    }
}

#[test]
fn two_halves_that_evicted_each_other_keep_edits_and_revive_nothing() {
    let mut world = world(4, None);
    world.gather();
    let ids = ids_in_one_partition(Collection::Contacts, 5);
    for id in &ids {
        world.write_durably(0, id, Change::Set("name", 1));
    }
    world.agree();
    world.cut_off(&[2, 3]);
    // Each half deletes two entities: one that the other half edits, and one that it does not
    // change.
    for (here, there, [by_us, ours, _]) in [(0, [2, 3], [0, 1, 2]), (2, [0, 1], [2, 3, 0])] {
        world.write_durably(here, &ids[by_us], Change::Remove);
        world.write_durably(here, &ids[ours], Change::Remove);
        world.evict_for_long(here, &there);
    }
    world.write_durably(1, &ids[2], Change::Set("note", 5));
    world.write_durably(3, &ids[0], Change::Set("note", 6));
    for number in 0..4 {
        world.collect_at(number);
    }
    for (number, gone) in [(0, [0, 1]), (1, [0, 1]), (2, [2, 3]), (3, [2, 3])] {
        for id in gone {
            assert!(!world.holds(number, &ids[id]), "{id} is collected");
        }
    }
    world.reunite();
    world.read_member_lists();
    world.converge();
    assert!(world.all_show(&ids[0], &[("name", 1), ("note", 6)]));
    assert!(world.all_show(&ids[1], &[]));
    assert!(world.all_show(&ids[2], &[("note", 5)]));
    assert!(world.all_show(&ids[3], &[]));
    assert!(world.all_show(&ids[4], &[("name", 1)]));
    assert_eq!(world.repairs, 0, "no repair was needed");
}

/// Node 1 evicted node 2. Node 2 has edited a contact, and gets the data of node 0. Before node 2
/// has completed its rejoin, node 0, which lacks the edit, removes the contact, and node 1 learns
/// of the removal. Node 1 then goes on without the other two.
#[test]
fn a_node_that_collects_without_a_rejoining_member_ends_the_same() {
    for fellow in [0, 2] {
        let mut world = world(3, None);
        world.gather();
        let id = ids_in_one_partition(Collection::Contacts, 1).remove(0);
        world.write_durably(0, &id, Change::Set("name", 1));
        world.agree();
        world.cut_off(&[2]);
        world.write_durably(2, &id, Change::Set("note", 7));
        world.evict_for_long(1, &[2]);
        world.agree();
        world.network.join();
        world.connect(0, 2);
        for _ in 0..3 {
            for number in 0..3 {
                if number != 2 || world.nodes[2].returned.is_empty() {
                    world.keep_member_list(number);
                }
            }
            world.agree();
            world.tick(2_000);
        }
        assert!(!world.nodes[2].returned.is_empty(), "node 2 has everything");
        world.disconnect_both(0, 2);
        world.write_durably(0, &id, Change::Remove);
        world.agree();
        assert!(world.shows(1, &id).is_empty() && world.holds(1, &id));
        assert_eq!(
            world.shows(2, &id).len(),
            2,
            "node 2 has not heard of the removal"
        );
        world.evict_for_long(1, &[0, 2]);
        world.cut_off(&[1]);
        world.collect_at(1);
        assert!(!world.holds(1, &id), "the contact is collected");
        world.connect(0, 2);
        world.remove(fellow, 1);
        world.sync(fellow);
        for _ in 0..3 {
            world.agree();
            world.read_member_lists();
        }
        world.reunite();
        world.converge();
        assert!(world.all_show(&id, &[("note", 7)]));
        assert_eq!(world.repairs, 0, "no repair was needed");
    }
}

/// Each node evicted one node of the other half. One node of each half has collected what the other
/// half edits.
#[test]
fn halves_that_removed_each_other_one_by_one_end_the_same() {
    let mut world = world(4, None);
    world.gather();
    let ids = ids_in_one_partition(Collection::Contacts, 2);
    for id in &ids {
        world.write_durably(0, id, Change::Set("name", 1));
    }
    world.agree();
    world.cut_off(&[2, 3]);
    for (by, removed) in [(0, 2), (1, 3), (2, 0), (3, 1)] {
        world.evict_for_long(by, &[removed]);
    }
    world.write_durably(0, &ids[0], Change::Remove);
    world.write_durably(1, &ids[1], Change::Set("note", 5));
    world.write_durably(2, &ids[1], Change::Remove);
    world.write_durably(3, &ids[0], Change::Set("note", 6));
    for (number, id) in [(0, &ids[0]), (2, &ids[1])] {
        world.collect_at(number);
        assert!(!world.holds(number, id) && world.holds(number + 1, id));
    }
    world.reunite();
    world.converge();
    assert!(world.all_show(&ids[0], &[("name", 1), ("note", 6)]));
    assert!(world.all_show(&ids[1], &[("note", 5)]));
    assert_eq!(world.repairs, 0, "no repair was needed");
}
