//! The rules of garbage collection and rejoin. For each rule there is a schedule that ends well
//! with it and does harm without it. In the last test, random runs find such harm.

use grapevine_model::{Collection, Cut, EntityId};
use grapevine_sync::Message;

use crate::{
    clients::client::Change,
    random::run_with,
    scenarios::{
        gc::put_after_collection_on_one_side,
        transfers::{ids_in_one_partition, world},
    },
    world::{SimEvent, World, disk::Disk, fault::Fault, network::Packet},
};

const MAX_SEEDS: u64 = 120;

/// A schedule: it returns the world at its end, and the entity to check.
type Schedule = fn(Option<Fault>) -> (World, EntityId);

/// Checks that a rule is needed. With it, all nodes end with `expected` and no invariant is
/// violated. With `fault` in its place, some node ends with something else, or an invariant is
/// violated although repair follows.
fn assert_needed(fault: Fault, schedule: Schedule, expected: &[(&str, u32)]) {
    let (mut world, id) = schedule(None);
    world.reunite();
    world.converge();
    assert!(
        world.all_show(&id, expected),
        "{:?}",
        visible_fields(&world, &id)
    );

    let (mut world, id) = schedule(Some(fault));
    world.reunite();
    world.come_together();
    let visible_fields = visible_fields(&world, &id);
    let repaired = !world.violations.is_empty() || world.repairs > 0;
    let harm = !world.all_show(&id, expected) || repaired;
    assert!(harm, "the fault does no harm: {visible_fields:?}");
}

fn visible_fields(world: &World, id: &EntityId) -> Vec<Vec<(String, u32)>> {
    let nodes = 0..world.nodes.len();
    nodes.map(|number| world.shows(number, id)).collect()
}

/// All nodes know a contact with a name.
fn with_a_contact(nodes: usize, fault: Option<Fault>) -> (World, EntityId) {
    let mut world = world(nodes, fault);
    world.gather();
    let id = ids_in_one_partition(Collection::Contacts, 1).remove(0);
    world.write_durably(0, &id, Change::Set("name", 1));
    world.agree();
    (world, id)
}

/// All members have a removal. Node 2 also holds an edit that it made before, which node 0 lacks.
pub(crate) fn all_have_the_removal(fault: Option<Fault>) -> (World, EntityId) {
    let (mut world, id) = with_a_contact(3, fault);
    world.cut_off(&[2]);
    world.write_durably(2, &id, Change::Set("note", 7));
    world.write_durably(0, &id, Change::Remove);
    world.agree();
    // From node 1, so that the first report of node 2 to node 0 already includes the removal and
    // the edit.
    world.disconnect_both(0, 1);
    world.network.join();
    world.connect(1, 2);
    world.agree();
    world.connect(0, 2);
    let delta_to_us = |what: &SimEvent| {
        matches!(what, SimEvent::Arrives(packet)
            if packet.to == 0 && matches!(packet.message, Message::Delta { .. }))
    };
    world.agree_but(delta_to_us);
    world.take_packets(|packet| packet.to == 0);
    world.collect_now(0);
    (world, id)
}

#[test]
fn a_collector_has_to_cover_the_reports_in_full() {
    let whole = [("name", 1), ("note", 7)];
    assert_needed(Fault::CollectsWhatAllHave, all_have_the_removal, &whole);
}

/// Node 0 has received the member list entry of node 1 and has not read it. Node 1 has a removal,
/// and an edit that it made before, which node 0 lacks.
fn one_is_not_read(fault: Option<Fault>) -> (World, EntityId) {
    let mut world = world(2, fault);
    world.connect(0, 1);
    let id = ids_in_one_partition(Collection::Contacts, 1).remove(0);
    world.write_durably(0, &id, Change::Set("name", 1));
    for _ in 0..2 {
        world.keep_member_list(0);
        world.agree();
    }
    world.cut_off(&[1]);
    world.write_durably(1, &id, Change::Set("note", 7));
    world.keep_member_list(1);
    world.sync(1);
    world.write_durably(0, &id, Change::Remove);
    world.network.join();
    world.connect(0, 1);
    let edit_to_us = |what: &SimEvent| {
        matches!(what, SimEvent::Arrives(Packet { to: 0, message: Message::Delta { id: page, .. }, .. })
            if page.partition == id.partition())
    };
    for _ in 0..2 {
        world.agree_but(edit_to_us);
    }
    world.take_packets(|packet| packet.to == 0);
    world.cut_off(&[1]);
    world.collect_now(0);
    (world, id)
}

#[test]
fn a_collector_has_to_read_the_member_list_first() {
    let whole = [("name", 1), ("note", 7)];
    assert_needed(Fault::CollectsBeforeReading, one_is_not_read, &whole);
}

/// Node 3 has collected a removed contact. Node 1 created the contact again. Only node 0 has
/// received that, and it edits the contact.
fn edited_beside_what_others_lack(fault: Option<Fault>) -> (World, EntityId) {
    let (mut world, id) = with_a_contact(4, fault);
    world.write_durably(0, &id, Change::Remove);
    world.collect_at(3);
    assert_eq!((world.holds(2, &id), world.holds(3, &id)), (true, false));
    world.disconnect_both(1, 2);
    world.disconnect_both(1, 3);
    world.write_durably(1, &id, Change::Set("note", 7));
    world.settle();
    world.disconnect_both(0, 1);
    world.write_durably(0, &id, Change::Set("title", 8));
    world.agree();
    (world, id)
}

#[test]
fn an_edit_has_to_arrive_with_the_writes_that_it_depends_on() {
    let anew = [("note", 7), ("title", 8)];
    assert_needed(
        Fault::TakesWithoutTheRest,
        edited_beside_what_others_lack,
        &anew,
    );
}

/// Nodes 0 and 1 restarted and have not heard since then of node 2, which holds an edit.
fn one_is_absent(fault: Option<Fault>) -> (World, EntityId) {
    let (mut world, id) = with_a_contact(3, fault);
    world.cut_off(&[2]);
    world.write_durably(2, &id, Change::Set("note", 7));
    world.write_durably(0, &id, Change::Remove);
    world.agree();
    for number in [0, 1] {
        let incarnation = world.nodes[number].incarnation;
        world.crash(number);
        for other in 0..3 {
            world.disconnect(other, incarnation);
        }
        world.restart(number);
    }
    world.connect(0, 1);
    for number in [0, 1] {
        world.collect_at(number);
    }
    (world, id)
}

#[test]
fn a_collector_has_to_wait_for_absent_members() {
    let whole = [("name", 1), ("note", 7)];
    assert_needed(Fault::CollectsWithoutTheAbsent, one_is_absent, &whole);
}

/// Node 2 was away for long. The others deleted and collected what it holds.
pub(crate) fn deleted_meanwhile(fault: Option<Fault>) -> (World, EntityId) {
    let (mut world, id) = with_a_contact(3, fault);
    world.cut_off(&[2]);
    world.write_durably(0, &id, Change::Remove);
    world.evict_for_long(0, &[2]);
    for number in [0, 1] {
        world.collect_at(number);
    }
    (world, id)
}

/// Restarts node 2 from an old copy of its disk.
fn put_back(world: &mut World, copy: Disk) {
    let incarnation = world.nodes[2].incarnation;
    world.nodes[2].copy = Some((copy, incarnation));
    world.cut_off(&[2]);
    world.restore(2);
    world.settle();
    for other in 0..2 {
        world.disconnect(other, incarnation);
    }
}

/// Node 2 goes back to a copy from before a deletion that all nodes have collected.
fn deleted_since_the_copy(fault: Option<Fault>) -> (World, EntityId) {
    let (mut world, id) = with_a_contact(3, fault);
    let copy = world.nodes[2].disk.clone();
    world.write_durably(0, &id, Change::Remove);
    for number in 0..3 {
        world.collect_at(number);
        assert!(!world.holds(number, &id), "the contact is collected");
    }
    put_back(&mut world, copy);
    (world, id)
}

#[test]
fn a_pull_has_to_check_the_gc_frontier() {
    assert_needed(Fault::PullsBelowTheFrontier, deleted_since_the_copy, &[]);
}

#[test]
fn a_rejoin_has_to_drop_what_the_other_side_has_dropped() {
    assert_needed(Fault::RejoinsWithoutDropping, deleted_meanwhile, &[]);
}

/// Node 2 restarts from an old copy and meets node 0, which has collected what node 2 holds. Node 2
/// edits it before its rejoin is complete. Node 1 has not collected it.
fn edited_below_the_frontier(fault: Option<Fault>) -> (World, EntityId) {
    let (mut world, id) = with_a_contact(3, fault);
    let copy = world.nodes[2].disk.clone();
    world.write_durably(0, &id, Change::Remove);
    world.collect_at(0);
    assert_eq!((world.holds(0, &id), world.holds(1, &id)), (false, true));
    put_back(&mut world, copy);
    world.disconnect_both(0, 1);
    world.network.join();
    world.connect(0, 2);
    world.write_durably(2, &id, Change::Set("note", 7));
    let is_push = |what: &SimEvent| matches!(what, SimEvent::Arrives(packet) if matches!(packet.message, Message::Push { .. }));
    assert!(world.pick(is_push), "the push arrives first");
    world.sync(0);
    world.settle();
    (world, id)
}

#[test]
fn a_push_has_to_check_the_gc_frontier() {
    let whole = [("name", 1), ("note", 7)];
    assert_needed(
        Fault::PushesBelowTheFrontier,
        edited_below_the_frontier,
        &whole,
    );
}

/// Node 1 went back to a snapshot from before a removal, and edits the removed contact under the
/// same incarnation.
fn rolled_back(fault: Option<Fault>) -> (World, EntityId) {
    let (mut world, id) = with_a_contact(2, fault);
    let snapshot = world.snapshot(1);
    // A rejoin of node 1 could not bring this field back.
    world.write_durably(0, &id, Change::Set("title", 2));
    world.write_durably(0, &id, Change::Remove);
    world.agree();
    world.roll_back(1, snapshot);
    world.write_durably(1, &id, Change::Set("note", 7));
    world.connect(0, 1);
    world.collect_now(0);
    (world, id)
}

#[test]
fn a_new_report_has_to_replace_the_old_one() {
    let whole = [("name", 1), ("note", 7), ("title", 2)];
    assert_needed(Fault::JoinsReports, rolled_back, &whole);
}

/// Node 2 comes back to node 0 with an edit. Node 0 has collected the later tombstone, and node 1
/// still holds it.
pub(crate) fn edited_before_it_was_deleted(fault: Option<Fault>) -> (World, EntityId) {
    let mut world = world(3, fault);
    world.gather();
    let id = ids_in_one_partition(Collection::Kv, 1).remove(0);
    world.write_durably(0, &id, Change::Put(1));
    world.agree();
    world.cut_off(&[2]);
    world.write_durably(2, &id, Change::Put(7));
    world.now_ms += 1_000;
    world.write_durably(0, &id, Change::Delete);
    world.evict_for_long(0, &[2]);
    world.collect_at(0);
    assert_eq!((world.holds(0, &id), world.holds(1, &id)), (false, true));
    world.disconnect_both(0, 1);
    world.network.join();
    world.connect(0, 2);
    world.agree();
    (world, id)
}

#[test]
fn a_rejoin_has_to_write_unseen_edits_again() {
    let edit = [("value", 7)];
    assert_needed(
        Fault::RejoinsWithoutIssuing,
        edited_before_it_was_deleted,
        &edit,
    );
}

#[test]
fn a_rejoin_has_to_compare_edits_with_the_time_of_the_gc_frontier() {
    let edit = [("value", 7)];
    assert_needed(Fault::IgnoresLateEdits, edited_before_it_was_deleted, &edit);
}

#[test]
fn a_new_entity_has_to_clear_what_was_collected() {
    let anew = [("name", 9)];
    assert_needed(
        Fault::MakesWithoutClearing,
        put_after_collection_on_one_side,
        &anew,
    );
}

/// Node 3 is away and edits a contact. Node 0 removes the contact and evicts node 3. Node 2
/// collects the contact, and node 1 does not. Then node 0 evicts nodes 1 and 2 as well. They learn
/// of it, and the three evicted nodes meet.
fn three_outside(fault: Option<Fault>) -> (World, EntityId) {
    let (mut world, id) = with_a_contact(4, fault);
    world.cut_off(&[3]);
    world.write_durably(3, &id, Change::Set("note", 7));
    world.write_durably(0, &id, Change::Remove);
    world.evict_for_long(0, &[3]);
    world.collect_at(2);
    assert_eq!((world.holds(1, &id), world.holds(2, &id)), (true, false));
    world.cut_off(&[0]);
    for (one, other) in [(1, 2), (1, 3), (2, 3)] {
        world.disconnect_both(one, other);
    }
    world.evict_for_long(0, &[1, 2]);
    world.network.join();
    for number in 1..4 {
        world.connect(0, number);
        world.agree();
        world.disconnect_both(0, number);
    }
    world.cut_off(&[0]);
    world.read_member_lists();
    world.connect(1, 3);
    world.agree();
    world.connect(1, 2);
    world.agree();
    (world, id)
}

#[test]
fn evicted_nodes_have_to_stay_apart() {
    // Node 0 still has the removal, so the edit brings back the whole contact.
    let revived = [("name", 1), ("note", 7)];
    assert_needed(Fault::MeetsAmongTheEvicted, three_outside, &revived);
}

/// Node 2 restarted twice while it was away, and edits something that was removed. Node 0 has
/// received only a part of node 2's changes to the member list: it knows that the first incarnation
/// is over, but not that there is another.
fn removed_in_part(fault: Option<Fault>) -> (World, EntityId) {
    let (mut world, id) = with_a_contact(3, fault);
    world.cut_off(&[2]);
    world.write_durably(0, &id, Change::Remove);
    world.agree();
    // Deltas are in the order of incarnations: the removal of the first must come before the entry
    // of the second.
    for is_fit in [|byte| byte < 0x40, |byte: u8| byte > 0xc0] {
        let incarnation = world.nodes[2].incarnation;
        loop {
            world.crash(2);
            world.restart(2);
            if is_fit(world.nodes[2].incarnation.as_bytes()[0]) {
                break;
            }
        }
        for other in 0..2 {
            world.disconnect(other, incarnation);
        }
        for _ in 0..2 {
            world.keep_member_list(2);
            world.sync(2);
        }
    }
    world.disconnect_both(0, 1);
    world.network.join();
    world.connect(0, 2);
    let is_rest = |packet: &Packet| match &packet.message {
        Message::Delta { id, .. } => packet.to == 2 || id.page > 0,
        _ => false,
    };
    world.settle_but(|what| matches!(what, SimEvent::Arrives(packet) if is_rest(packet)));
    assert!(
        !world.take_packets(is_rest).is_empty(),
        "a rest of the delta is in transit"
    );
    world.cut_off(&[2]);
    world.write_durably(2, &id, Change::Set("note", 7));
    world.connect(0, 1);
    world.collect_at(0);
    // From node 1, which holds the removed contact, so that node 2 is not below a GC frontier.
    world.disconnect_both(0, 1);
    world.network.join();
    world.connect(1, 2);
    world.agree();
    (world, id)
}

#[test]
fn a_deletion_on_the_member_list_has_to_arrive_completely_before_it_counts() {
    let whole = [("name", 1), ("note", 7)];
    assert_needed(Fault::CountsWhatIsNotWhole, removed_in_part, &whole);
}

/// Node 2 was evicted long ago. Node 0 has collected what node 2 edited, and node 1 has not. Then
/// node 1 gets a bundle of node 2.
fn brought_by_the_evicted(fault: Option<Fault>) -> (World, EntityId) {
    let (mut world, id) = with_a_contact(3, fault);
    world.cut_off(&[2]);
    world.write_durably(2, &id, Change::Set("note", 7));
    let bundle = world.export(2, &Cut::default());
    world.write_durably(0, &id, Change::Remove);
    world.evict_for_long(0, &[2]);
    world.collect_at(0);
    assert_eq!((world.holds(0, &id), world.holds(1, &id)), (false, true));
    let accepted = world.import(1, &bundle);
    assert_eq!(accepted, fault.is_some());
    world.sync(1);
    (world, id)
}

#[test]
fn bundles_of_evicted_nodes_have_to_be_refused() {
    let whole = [("name", 1), ("note", 7)];
    assert_needed(Fault::ImportsFromTheEvicted, brought_by_the_evicted, &whole);
}

/// Node 0 evicts node 2, and gets the reports of node 1 only through node 3. Node 1 has stored the
/// eviction but not read it. After its report, it accepts an edit from node 2. Then a week passes.
fn accepted_after_the_report(fault: Option<Fault>) -> (World, EntityId) {
    let (mut world, id) = with_a_contact(4, fault);
    world.cut_off(&[2]);
    world.disconnect_both(0, 1);
    world.write_durably(2, &id, Change::Set("note", 7));
    world.write_durably(0, &id, Change::Remove);
    world.evict_for_long(0, &[2]);
    world.agree();
    for number in [0, 3] {
        world.keep_member_list(number);
    }
    world.agree();
    world.cut_off(&[1, 2]);
    world.connect(1, 2);
    world.agree();
    world.now_ms += 7 * 24 * 3_600_000;
    world.collect_now(0);
    (world, id)
}

#[test]
fn a_relayed_report_counts_only_if_its_origin_kept_the_evicted_out() {
    let whole = [("name", 1), ("note", 7)];
    assert_needed(
        Fault::TrustsUnsettledReports,
        accepted_after_the_report,
        &whole,
    );
}

/// Node 1 gets a bundle that was made for node 2, which holds more.
fn brought_without_its_base(fault: Option<Fault>) -> (World, EntityId) {
    let mut world = world(3, fault);
    world.gather();
    let id = ids_in_one_partition(Collection::Contacts, 1).remove(0);
    world.cut_off(&[1]);
    world.write_durably(0, &id, Change::Set("name", 1));
    world.agree();
    let token = world.current_token(2);
    world.write_durably(0, &id, Change::Set("note", 7));
    let bundle = world.export(0, &token);
    assert_eq!(world.import(1, &bundle), fault.is_some());
    world.sync(1);
    // Node 2, for which the bundle was made, gets it twice.
    for _ in 0..2 {
        assert!(world.import(2, &bundle));
        world.sync(2);
    }
    (world, id)
}

#[test]
fn an_import_has_to_check_the_base_of_a_bundle() {
    let whole = [("name", 1), ("note", 7)];
    assert_needed(
        Fault::ImportsWithoutTheBase,
        brought_without_its_base,
        &whole,
    );
}

/// Tests all rules except those of [`Fault::CollectsBeforeReading`] and
/// [`Fault::TakesWithoutTheRest`]. These two faults harm only one random run in thousands.
#[test]
#[ignore = "searches many seeds"]
fn random_runs_fail_without_each_rule() {
    for fault in [
        Fault::CollectsWhatAllHave,
        Fault::CollectsWithoutTheAbsent,
        Fault::PullsBelowTheFrontier,
        Fault::PushesBelowTheFrontier,
        Fault::ReturnsAsAnybody,
        Fault::MeetsAmongTheEvicted,
        Fault::JoinsReports,
        Fault::RejoinsWithoutDropping,
        Fault::RejoinsWithoutIssuing,
        Fault::IgnoresLateEdits,
        Fault::MakesWithoutClearing,
        Fault::CountsWhatIsNotWhole,
        Fault::ImportsFromTheEvicted,
        Fault::ImportsWithoutTheBase,
    ] {
        let failed = (0..MAX_SEEDS).find_map(|seed| {
            let what = run_with(seed, Some(fault)).err()?;
            Some((seed, what))
        });
        let (seed, what) =
            failed.unwrap_or_else(|| panic!("{fault:?} does no harm in {MAX_SEEDS} seeds"));
        let what: String = what.chars().take(200).collect();
        println!("{fault:?} does harm with seed {seed}: {what}");
    }
}
