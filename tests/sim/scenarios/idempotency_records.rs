//! Catch-ups with idempotency records: only counters wait for them, and obsolete ones do not come.

use grapevine_model::{Collection, Cut, EntityId};
use grapevine_sync::{Message, engine::Request};
use rand::RngExt;

use crate::{
    clients::client::{Change, entity},
    invariants::Invariant,
    random::assert_seeds_pass,
    reference::partition_contents::PartitionContents,
    world::{SimEvent, World, fault::Fault, settings::Settings},
};

const HUB: usize = 0;
const OTHER_HUB: usize = 1;
const SHIP: usize = 2;
const OTHER_SHIP: usize = 3;
const NODES: usize = 4;

const LIFETIME_MS: u64 = 60_000;

fn counter() -> EntityId {
    entity(Collection::Counters, 0)
}

/// Returns two hubs and two leaves that know each other. A page has three entities.
fn fleet(seed: u64, fault: Option<Fault>) -> World {
    let mut settings = Settings::directed(NODES);
    settings.leaves = [SHIP, OTHER_SHIP].into();
    settings.budget.entities = 3;
    let mut world = World::new(seed, Some(settings), fault);
    world.gather();
    world.read_member_lists();
    world.agree();
    world
}

impl World {
    /// Lets each of `nodes` receive one new request.
    fn count_at(&mut self, nodes: &[usize]) {
        self.now_ms += 1;
        let request = u32::try_from(self.now_ms + LIFETIME_MS).expect("a short run");
        for number in nodes {
            self.write(*number, counter(), Change::CountOnce(request));
            self.sync(*number);
        }
    }

    /// Lets all keys expire, and the connected nodes report to each other.
    fn expire_keys(&mut self) {
        self.agree();
        self.tick(LIFETIME_MS);
        self.agree();
    }

    /// Connects a leaf to a hub until they agree.
    fn visit(&mut self, leaf: usize, hub: usize) {
        self.network.join();
        self.connect(hub, leaf);
        self.agree();
        self.disconnect_both(hub, leaf);
    }

    /// Returns the number of records that a node has of each request.
    fn records(&self, number: usize) -> Vec<usize> {
        let rows = &self.nodes[number].rows;
        let mut entities = PartitionContents::from_rows(rows, counter().partition()).entities;
        entities.retain(|id, _| id.collection() == Collection::IdempotencyKeys);
        entities
            .values()
            .map(|entity| entity.cells().count())
            .collect()
    }

    fn has_violated(&self, invariant: Invariant) -> bool {
        self.violations
            .iter()
            .any(|(violated, _)| *violated == invariant)
    }
}

#[test]
fn a_counter_comes_after_its_many_records() {
    let mut world = fleet(1, None);
    world.cut_off(&[SHIP]);
    for _ in 0..10 {
        world.count_at(&[HUB]);
    }
    world.agree();
    world.network.join();
    world.begin_pull(HUB, SHIP);
    assert!(!world.holds(SHIP, &counter()));
    assert_eq!(world.records(SHIP), [1; 3]);
    world.converge();
    assert_eq!(world.records(SHIP), [1; 10]);
}

#[test]
fn a_leaf_gets_the_other_data_of_all_partitions_before_any_record() {
    let mut settings = Settings::directed(NODES);
    settings.leaves = [SHIP].into();
    settings.budget.entities = 3;
    settings.engine.max_pulls_per_peer = 1;
    let mut world = World::new(1, Some(settings), None);
    let counters =
        ["a", "b", "c"].map(|key| EntityId::new(Collection::Counters, key).expect("a valid key"));
    world.cut_off(&[SHIP]);
    for (request, id) in (0..30).zip(counters.iter().cycle()) {
        world.write_durably(HUB, id, Change::CountOnce(request));
    }
    let values = counters.map(|counter| {
        (0..u32::MAX)
            .filter_map(|key| EntityId::new(Collection::Kv, key.to_string()).ok())
            .find(|id| id.partition() == counter.partition())
            .expect("each partition has keys")
    });
    for id in &values {
        world.write_durably(HUB, id, Change::Put(1));
    }
    world.network.join();
    world.connect(HUB, SHIP);
    world.settle_but(|event| {
        matches!(event, SimEvent::Serves(.., Request::Page(request)) if request.cursor.is_some())
    });
    for id in &values {
        assert_eq!(world.entity(SHIP, id), world.entity(HUB, id));
    }
    world.gather();
    world.converge();
}

#[test]
fn a_catch_up_has_only_the_records_of_valid_keys_and_of_duplicates() {
    let mut world = fleet(1, None);
    world.cut_off(&[SHIP]);
    for _ in 0..10 {
        world.count_at(&[HUB]);
    }
    world.count_at(&[HUB, OTHER_HUB]);
    world.expire_keys();
    world.count_at(&[HUB]);
    world.agree();
    world.visit(SHIP, OTHER_HUB);
    let mut records = world.records(SHIP);
    records.sort_unstable();
    assert_eq!(records, [1, 2]);
    world.converge();
}

/// Two hubs without a link accept one request. A leaf carries their writes to each other. If it
/// gets no expired records, all vectors cover both records, and no node can correct the counter.
#[test]
fn a_leaf_that_fails_over_carries_the_expired_records_that_the_other_hub_lacks() {
    for fault in [
        None,
        Some(Fault::OmitsExpiredRecords),
        Some(Fault::CollectsWithoutTheAbsent),
    ] {
        let mut world = fleet(1, fault);
        world.cut_off(&[SHIP, OTHER_SHIP]);
        world.cut_off(&[OTHER_HUB]);
        world.count_at(&[HUB, OTHER_HUB]);
        let once = world.value(HUB, &counter());
        world.expire_keys();
        for hub in [HUB, OTHER_HUB, HUB] {
            world.visit(SHIP, hub);
        }
        world.come_together();
        for number in 0..NODES {
            world.write(number, counter(), Change::Correct);
        }
        world.agree();
        assert_eq!(world.has_violated(Invariant::ExactDelta), fault.is_some());
        if fault == Some(Fault::OmitsExpiredRecords) {
            assert!(world.has_violated(Invariant::Incorporation));
            assert!(world.compare().is_err());
            assert_eq!(world.value(HUB, &counter()), 2 * once);
        } else if fault.is_none() {
            assert_eq!(world.value(HUB, &counter()), once);
            world.converge();
        }
    }
}

#[test]
fn a_hub_sends_all_records_while_it_lacks_writes_of_the_leaf() {
    for fault in [None, Some(Fault::CollectsWhatAllHave)] {
        let mut world = fleet(1, fault);
        world.cut_off(&[SHIP]);
        world.count_at(&[HUB, SHIP]);
        world.expire_keys();
        world.network.join();
        world.connect(HUB, SHIP);
        world.settle_but(|event| matches!(event, SimEvent::Serves(SHIP, ..)));
        assert_eq!(world.records(SHIP) == [2], fault.is_none());
    }
}

/// A bundle is in the same situation: its reader goes on writing while it travels.
#[test]
fn a_record_is_sent_if_it_expires_while_the_request_for_the_page_travels() {
    for fault in [None, Some(Fault::OmitsExpiredRecords)] {
        let mut world = fleet(1, fault);
        world.cut_off(&[SHIP]);
        let request = u32::try_from(world.now_ms + 5_000).expect("a short run");
        world.write_durably(HUB, &counter(), Change::CountOnce(request));
        world.agree();
        world.network.join();
        world.connect(HUB, SHIP);
        world.settle_but(|event| {
            matches!(event, SimEvent::Arrives(packet)
                if packet.to == HUB && matches!(packet.message, Message::Pull(_)))
        });
        world.write_durably(SHIP, &counter(), Change::CountOnce(request));
        world.take_packets(|packet| matches!(packet.message, Message::Push { .. }));
        world.now_ms += 5_000;
        world.settle_but(|event| matches!(event, SimEvent::Serves(SHIP, ..)));
        assert_eq!(world.records(SHIP) == [2], fault.is_none());
    }
}

#[test]
fn all_records_are_sent_while_an_evicted_store_may_have_a_duplicate() {
    for fault in [None, Some(Fault::ReturnsAsAnybody)] {
        let mut world = fleet(1, fault);
        world.cut_off(&[SHIP, OTHER_SHIP]);
        world.count_at(&[HUB, OTHER_SHIP]);
        world.evict_for_long(HUB, &[OTHER_SHIP]);
        world.agree();
        world.read_member_lists();
        world.expire_keys();
        world.visit(SHIP, HUB);
        assert_eq!(world.records(SHIP) == [1], fault.is_none());
    }
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn sums_are_exact_after_absences_with_failovers_bundles_evictions_and_promotions() {
    assert_seeds_pass(run, "sums_are_exact");
}

/// Runs some absences. In the end, each node must have all records of each duplicate.
fn run(seed: u64) -> Result<u64, String> {
    let mut world = fleet(seed, None);
    for _ in 0..4 {
        let [away, other, hub] = [NODES, NODES, 2].map(|end| world.rng.random_range(0..end));
        world.cut_off(&[away]);
        if world.rng.random_bool(0.3) {
            world.cut_off(&[other]);
        }
        for _ in 0..6 {
            let nodes: Vec<_> = (0..NODES).filter(|_| world.rng.random_bool(0.3)).collect();
            world.count_at(&nodes);
        }
        world.expire_keys();
        match world.rng.random_range(0..8) {
            0 if away != other => {
                let bundle = world.export(other, &Cut::default());
                world.import(away, &bundle);
            }
            1 if world.is_leaf(away) => world.evict_for_long(hub, &[away]),
            2 => {
                world.crash(away);
                world.settings.leaves.remove(&away);
                world.restart(away);
            }
            3 => world.write(other, counter(), Change::Reset),
            _ => world.write(other, counter(), Change::Correct),
        }
        world.read_member_lists();
        world.visit(away, hub);
        world.visit(away, 1 - hub);
        world.gather();
        world.read_member_lists();
    }
    let healed_ms = world.now_ms;
    world.reunite();
    world.first_failure()?;
    world.compare()?;
    let requests: Vec<_> = (0..NODES)
        .map(|number| world.records(number).len())
        .collect();
    println!("seed {seed}: the nodes have the records of {requests:?} requests");
    Ok(world.now_ms - healed_ms)
}
