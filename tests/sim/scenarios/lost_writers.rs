//! A node with keyed counts is lost for ever during a transfer, and the client repeats its requests
//! on the other nodes. A page has one entity.

use std::collections::BTreeMap;

use grapevine_model::{Claim, Collection, Cut, EntityId, RecordPool};
use grapevine_service::{ExcessBytes, RecordPlan};
use grapevine_sync::{Message, engine::Request};

use crate::{
    clients::client::Change,
    invariants::Invariant,
    reference::partition_contents::PartitionContents,
    scenarios::transfers::{ids_in_one_partition, world},
    world::{SimEvent, World, fault::Fault, settings::Settings},
};

const WRITER: usize = 0;
const RECEIVER: usize = 1;
const OTHER: usize = 2;

struct Scenario {
    world: World,
    counters: Vec<EntityId>,
    requests: Vec<(EntityId, u32)>,
}

impl Scenario {
    /// The writer is alone, and has accepted one request for each of three counters.
    fn new(mut world: World) -> Self {
        world.cut_off(&[WRITER]);
        let mut scenario = Self {
            world,
            counters: ids_in_one_partition(Collection::Counters, 3),
            requests: Vec::new(),
        };
        for index in 0..3 {
            scenario.count(index, 1);
        }
        scenario
    }

    /// The writer accepts a request, and its push is lost.
    fn count(&mut self, index: usize, request: u32) {
        let id = self.counters[index].clone();
        self.world
            .write_durably(WRITER, &id, Change::CountOnce(request));
        self.world
            .take_packets(|packet| matches!(packet.message, Message::Push { .. }));
        self.requests.push((id, request));
    }

    /// Lets the writer send so many pages of the partition of the counters.
    fn send_pages(&mut self, to: usize, pages: usize) {
        let partition = self.counters[0].partition();
        let is_page = |event: &SimEvent| {
            matches!(event, SimEvent::Serves(WRITER, .., request)
                if request.partition() == partition)
        };
        let world = &mut self.world;
        world.network.join();
        if world.nodes[to].sees.is_empty() {
            world.connect(WRITER, to);
        }
        world.settle_but(is_page);
        for _ in 0..pages {
            world.pick(is_page);
            world.settle_but(is_page);
        }
    }

    /// The writer is lost, the receiver crashes, and the client repeats all requests on `node`.
    /// Returns true if both remaining nodes then have the values that the writer had.
    fn is_exact_after_retries(&mut self, node: usize) -> bool {
        let values = |world: &World, node| -> Vec<i128> {
            self.counters
                .iter()
                .map(|id| world.value(node, id))
                .collect()
        };
        let world = &mut self.world;
        let expected = values(world, WRITER);
        world.cut_off(&[WRITER]);
        world.crash(RECEIVER);
        world.restart(RECEIVER);
        for (id, request) in &self.requests {
            world.write_durably(node, id, Change::CountOnce(*request));
        }
        world.connect(RECEIVER, OTHER);
        world.settle();
        for id in &self.counters {
            world.write_durably(node, id, Change::Correct);
        }
        world.agree_but(|_| false);
        [RECEIVER, OTHER]
            .iter()
            .all(|node| values(world, *node) == expected)
    }

    fn assert_exact(mut self, node: usize, pages: usize) {
        assert!(self.is_exact_after_retries(node), "after {pages} pages");
        assert_eq!(self.world.first_failure(), Ok(()), "after {pages} pages");
    }
}

#[test]
fn retries_count_once_wherever_a_pull_ends() {
    for pages in 1..=6 {
        for node in [RECEIVER, OTHER] {
            let mut scenario = Scenario::new(world(3, None));
            scenario.send_pages(RECEIVER, pages);
            scenario.assert_exact(node, pages);
        }
    }
}

#[test]
fn retries_count_once_if_counters_change_after_the_records_of_a_pull() {
    for pages in 1..=6 {
        let mut scenario = Scenario::new(world(3, None));
        scenario.send_pages(RECEIVER, 4);
        scenario.count(1, 2);
        scenario.count(2, 2);
        scenario.send_pages(RECEIVER, pages);
        scenario.assert_exact(RECEIVER, pages);
    }
}

/// Two counters change after the records of a pull, which has no space for them. They also have
/// older slots of another replica.
fn pull_without_space(fault: Option<Fault>, pages: usize) -> Scenario {
    let mut settings = Settings::directed(3);
    settings.engine.max_withheld_bytes = 0;
    let mut scenario = Scenario::new(World::new(42, Some(settings), fault));
    scenario.world.new_incarnation(WRITER);
    scenario.send_pages(RECEIVER, 4);
    scenario.count(1, 2);
    scenario.count(2, 2);
    scenario.send_pages(RECEIVER, pages);
    scenario
}

#[test]
fn retries_count_once_if_changed_counters_have_no_space_to_wait() {
    for pages in 1..=12 {
        pull_without_space(None, pages).assert_exact(RECEIVER, pages);
    }
    let world = pull_without_space(Some(Fault::StoresCountersAtOnce), 1).world;
    assert_eq!(world.violations[0].0, Invariant::Together);
}

#[test]
fn a_pull_fetches_the_counters_again_that_it_has_dropped() {
    let world = pull_without_space(None, 20).world;
    assert_eq!(world.first_failure(), Ok(()));
    assert_eq!(
        world.nodes[RECEIVER].state.root(),
        world.nodes[WRITER].state.root()
    );
    let world = pull_without_space(Some(Fault::ForgetsDroppedCounters), 20).world;
    assert_eq!(world.violations[0].0, Invariant::Incorporation);
}

#[test]
fn retries_count_once_wherever_the_import_of_a_bundle_ends() {
    for pages in 1..=6 {
        let mut scenario = Scenario::new(world(3, None));
        let world = &mut scenario.world;
        let bundle = world.export(WRITER, &Cut::default());
        // This write keeps the store busy, so all pages wait in its queue.
        let other = ids_in_one_partition(Collection::Kv, 1).remove(0);
        world.write(RECEIVER, other, Change::Put(1));
        assert!(world.import(RECEIVER, &bundle));
        world.nodes[RECEIVER].jobs.truncate(pages);
        world.sync(RECEIVER);
        assert!(world.open(RECEIVER, scenario.counters[0].partition()));
        scenario.assert_exact(RECEIVER, pages);
    }
}

/// The receiver was evicted, and has just connected to the writer.
fn before_rejoin(fault: Option<Fault>) -> Scenario {
    let mut world = world(3, fault);
    // A node without any data of the partition would pull it.
    let earlier = ids_in_one_partition(Collection::Counters, 4).remove(3);
    world.write_durably(RECEIVER, &earlier, Change::Increment(1));
    world.gather();
    let mut scenario = Scenario::new(world);
    let world = &mut scenario.world;
    world.cut_off(&[RECEIVER]);
    world.evict_for_long(WRITER, &[RECEIVER]);
    world.read_member_lists();
    world.network.join();
    world.connect(WRITER, RECEIVER);
    scenario
}

#[test]
fn the_check_finds_a_rejoin_that_stores_counters_at_once() {
    let mut world = before_rejoin(Some(Fault::StoresCountersAtOnce)).world;
    for _ in 0..3 {
        world.agree();
        world.keep_member_list(RECEIVER);
    }
    assert_eq!(world.violations[0].0, Invariant::Together);
}

#[test]
fn a_rejoin_stores_no_count_before_its_record() {
    let mut scenario = before_rejoin(None);
    let world = &mut scenario.world;
    let is_late_page = |event: &SimEvent| {
        matches!(event, SimEvent::Serves(.., Request::State(request))
            if request.cursor.as_ref().map(EntityId::collection)
                == Some(Collection::IdempotencyKeys))
    };
    for _ in 0..3 {
        world.agree_but(is_late_page);
        world.keep_member_list(RECEIVER);
    }
    assert!(
        scenario
            .counters
            .iter()
            .all(|id| !world.holds(RECEIVER, id))
    );
    assert!(
        world.pick(is_late_page),
        "the rejoin has reached the records"
    );
    world.reunite();
    world.converge();
}

#[test]
fn the_check_finds_a_count_that_arrives_before_its_record() {
    let mut scenario = Scenario::new(world(3, Some(Fault::SendsCountersEarly)));
    scenario.send_pages(RECEIVER, 1);
    assert_eq!(scenario.world.violations[0].0, Invariant::Together);
    assert!(!scenario.is_exact_after_retries(RECEIVER));
}

#[test]
fn nodes_that_differ_only_in_the_records_of_a_lost_writer_exchange_them() {
    let mut scenario = Scenario::new(world(3, None));
    for (node, pages) in [(RECEIVER, 1), (OTHER, 2)] {
        scenario.send_pages(node, pages);
        scenario.world.cut_off(&[WRITER]);
        scenario.world.settle();
    }
    let partition = scenario.counters[0].partition();
    let records = |world: &World| {
        [RECEIVER, OTHER].map(|node| {
            PartitionContents::from_rows(&world.nodes[node].rows, partition)
                .log
                .len()
        })
    };
    let world = &mut scenario.world;
    assert_eq!(records(world), [1, 2]);
    world.connect(RECEIVER, OTHER);
    world.agree();
    assert_eq!(records(world), [2, 2]);
    assert_eq!(world.first_failure(), Ok(()));
}

#[test]
fn a_full_pool_plans_only_deletions_that_the_store_makes() {
    let mut scenario = Scenario::new(world(3, None));
    scenario.send_pages(RECEIVER, 2);
    let excess = ExcessBytes {
        pools: BTreeMap::from([(RecordPool::REQUESTS, u64::MAX)]),
        ..ExcessBytes::default()
    };
    let operations = [WRITER, RECEIVER].map(|node| {
        let node = &scenario.world.nodes[node];
        let plan = RecordPlan::new(
            (&node.rows, &node.state),
            &BTreeMap::new(),
            [&node.state.cut(); 2],
            0,
            &excess,
        );
        plan.expect("the rows are intact")
            .deletions(&node.state)
            .len()
    });
    assert_eq!(operations, [1, 0]);
}

#[test]
fn unclaimed_records_do_not_delay_the_deletion_of_others() {
    let mut scenario = Scenario::new(world(3, None));
    scenario.send_pages(RECEIVER, 2);
    let Scenario {
        mut world,
        counters,
        ..
    } = scenario;
    world.cut_off(&[WRITER]);
    for request in 10..30 {
        world.write_durably(RECEIVER, &counters[0], Change::CountOnce(request));
    }
    let partition = counters[0].partition();
    assert!(world.open(RECEIVER, partition));
    let node = &world.nodes[RECEIVER];
    let cut = node.state.cut();
    let stable = BTreeMap::from([(partition, cut.vector(partition).clone())]);
    let plan = RecordPlan::new(
        (&node.rows, &node.state),
        &stable,
        [&cut; 2],
        u64::MAX,
        &ExcessBytes::default(),
    );
    let deletions = plan.expect("the rows are intact").deletions(&node.state);
    assert!(matches!(&deletions[0].claim, Claim::Collect { ids, .. } if ids.len() == 20));
}

/// The writer is lost and forgotten. Only the receiver has its edit of the first of two contacts,
/// which the others have removed.
fn removals_beside_an_unclaimed_edit(mut world: World) -> (World, Vec<EntityId>) {
    let ids = ids_in_one_partition(Collection::Contacts, 3);
    for id in &ids[..2] {
        world.write_durably(RECEIVER, id, Change::Set("name", 1));
    }
    world.gather();
    world.cut_off(&[WRITER]);
    world.connect(RECEIVER, OTHER);
    for id in [&ids[0], &ids[2]] {
        world.write_durably(WRITER, id, Change::Set("note", 2));
    }
    for id in &ids[..2] {
        world.write_durably(RECEIVER, id, Change::Remove);
    }
    world.agree();
    world.network.join();
    world.connect(WRITER, RECEIVER);
    while !world.open(RECEIVER, ids[0].partition()) {
        assert!(world.pick(|_| true), "the first page arrives");
    }
    world.cut_off(&[WRITER]);
    world.evict_for_long(RECEIVER, &[WRITER]);
    (world, ids)
}

/// Lets the remaining nodes report and collect for some minutes, without the `delayed` events.
fn collect_but(world: &mut World, delayed: impl Fn(&SimEvent) -> bool) {
    for _ in 0..8 {
        for node in [RECEIVER, OTHER] {
            world.keep_member_list(node);
        }
        world.tick(61_000);
        world.settle_but(&delayed);
    }
}

fn hubs_and_fleet(fault: Option<Fault>) -> [World; 2] {
    let fleet = Settings {
        leaves: [OTHER].into(),
        ..Settings::directed(3)
    };
    [world(3, fault), World::new(42, Some(fleet), fault)]
}

#[test]
fn unclaimed_cells_of_a_forgotten_writer_do_not_block_garbage_collection() {
    for world in hubs_and_fleet(None) {
        let (mut world, ids) = removals_beside_an_unclaimed_edit(world);
        collect_but(&mut world, |_| false);
        for node in [RECEIVER, OTHER] {
            assert!(world.open(node, ids[0].partition()));
            assert!(!world.holds(node, &ids[1]));
            assert_eq!(world.shows(node, &ids[0]).len(), 2);
        }
        // The writer was not lost after all.
        world.reunite();
        world.converge();
        assert!(world.all_show(&ids[1], &[]));
        assert!(world.all_show(&ids[2], &[("note", 2)]));
    }
}

#[test]
fn no_node_collects_a_contact_that_an_unclaimed_edit_on_another_node_revives() {
    for fault in [None, Some(Fault::CollectsWithoutUnclaimed)] {
        for world in hubs_and_fleet(fault) {
            let (mut world, ids) = removals_beside_an_unclaimed_edit(world);
            // Without summaries, no node begins to pull the edit.
            collect_but(&mut world, |event| {
                matches!(event, SimEvent::Arrives(packet)
                    if matches!(packet.message, Message::Summaries { .. }))
            });
            assert!(!world.open(OTHER, ids[0].partition()));
            assert_eq!(world.holds(OTHER, &ids[0]), fault.is_none());
        }
    }
}
