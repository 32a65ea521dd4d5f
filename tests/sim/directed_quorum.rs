//! Invariant 37: a node that was cut off, and that connects for a moment, stops no other node.

use std::collections::BTreeSet;

use grapevine_crdt::raw::Timestamp;
use grapevine_model::{Collection, EntityId, PartitionId};
use grapevine_sync::{
    Message, PeerInfo,
    engine::{EvictedStores, EvictionId, Quorum},
};

use crate::{
    client::Change,
    directed::ids_in_one_partition,
    fault::Fault,
    member_list::{entry_id, eviction_id, store_id},
    settings::Settings,
    world::{SimEvent, World},
};

const HUBS: [usize; 2] = [0, 1];
const SHIP: usize = 2;

/// The kinds of ships.
#[derive(Clone, Copy, Debug)]
struct Ship {
    is_leaf: bool,
    /// True if it ran release 0.3.0 at sea, which evicts without a majority.
    is_old: bool,
}

impl World {
    /// Returns the introduction of a node, as the votes of other nodes see it.
    pub(crate) fn vote_info(&self, number: usize) -> PeerInfo {
        let mut info = self.hello(number);
        info.metered &= self.fault != Some(Fault::CountsLeaves);
        info.ephemeral &= self.fault != Some(Fault::IgnoresEphemeral);
        info
    }

    pub(crate) fn quorum(&self, number: usize) -> Quorum {
        let has_vote = |number| self.vote_info(number).is_voting_hub();
        let node = &self.nodes[number];
        let mut quorum = Quorum::new(store_id(node.store), has_vote(number));
        let alive: BTreeSet<_> = node.engine.reachable().collect();
        for (index, other) in self.nodes.iter().enumerate() {
            let is_alive = alive.contains(&other.incarnation);
            quorum.insert(store_id(other.store), has_vote(index), is_alive);
        }
        quorum
    }

    /// The hubs have been silent at the ship for too long.
    fn time_out_hubs(&mut self) {
        let fault = if self.is_leaf(SHIP) {
            Fault::EvictsAsLeaf
        } else {
            Fault::EvictsInMinority
        };
        if !self.quorum(SHIP).may_evict() && self.fault != Some(fault) {
            return;
        }
        let by = self.nodes[SHIP].store;
        let mark = EvictionId::binding(store_id(by), Timestamp::ZERO).mark;
        for hub in HUBS {
            let store = self.nodes[hub].store;
            self.write_durably(SHIP, &eviction_id(store, by, mark), Change::Put(store));
            self.write_durably(SHIP, &entry_id(self.nodes[hub].incarnation), Change::Delete);
        }
    }

    /// A hub undoes the evictions of the ship if it may, before its engine reads them.
    fn overrule_ship(&mut self, hub: usize) {
        let records = self.evictions(hub);
        let mut evicted = EvictedStores::new();
        for (_, store, eviction) in &records {
            evicted
                .entry(store_id(*store))
                .or_default()
                .insert(*eviction);
        }
        let overruled = self.quorum(hub).overruled_evictors(&evicted);
        if overruled.is_empty() || self.fault == Some(Fault::ObeysMinorities) {
            return;
        }
        self.evict_for_long(hub, &[SHIP]);
        for other in HUBS {
            let entry = entry_id(self.nodes[other].incarnation);
            self.write_durably(hub, &entry, Change::Put(self.nodes[other].store));
        }
        for (id, _, _) in records {
            self.write_durably(hub, &id, Change::Delete);
        }
    }
}

/// The ship is away for long. Then it delivers only its member list, and goes away again. After
/// that, one hub edits the first of the returned contacts.
fn short_visit(ship: Ship, fault: Option<Fault>) -> (World, Vec<EntityId>) {
    let mut settings = Settings::directed(3);
    settings.leaves.extend(ship.is_leaf.then_some(SHIP));
    let mut world = World::new(42, Some(settings), fault);
    world.gather();
    let ids = ids_in_one_partition(Collection::Contacts, 3);
    for id in &ids {
        world.write_durably(0, id, Change::Set("name", 1));
    }
    world.agree();
    world.cut_off(&[SHIP]);
    world.write_durably(SHIP, &ids[1], Change::Set("name", 7));
    world.write_durably(SHIP, &ids[2], Change::Remove);
    if ship.is_old {
        world.evict_for_long(SHIP, &HUBS);
    } else {
        world.time_out_hubs();
    }
    world.collect_at(SHIP);
    world.network.join();
    world.connect(0, SHIP);
    let is_data = |message: &Message| {
        matches!(message, Message::Delta { id, .. } | Message::State { id, .. }
            if id.partition != PartitionId::member_list())
    };
    for _ in 0..4 {
        world.agree_but(
            |event| matches!(event, SimEvent::Arrives(packet) if is_data(&packet.message)),
        );
    }
    world.take_packets(|packet| is_data(&packet.message));
    world.cut_off(&[SHIP]);
    world.overrule_ship(0);
    for _ in 0..3 {
        world.agree();
        world.read_member_lists();
    }
    world.write_durably(0, &ids[0], Change::Set("name", 2));
    world.agree();
    (world, ids)
}

fn hubs_exchange_writes(world: &World, id: &EntityId) -> bool {
    world.shows(0, id) == world.shows(1, id)
}

#[test]
fn a_ship_that_connects_for_a_moment_stops_no_hub_and_keeps_its_edits() {
    for (is_leaf, is_old) in [(false, false), (false, true), (true, false), (true, true)] {
        let ship = Ship { is_leaf, is_old };
        let (mut world, ids) = short_visit(ship, None);
        assert!(hubs_exchange_writes(&world, &ids[0]), "{ship:?}");
        let is_evicted = world.is_evicted(1, world.nodes[SHIP].incarnation);
        assert_eq!(is_evicted, is_old, "{ship:?}");
        world.reunite();
        world.converge();
        assert!(world.all_show(&ids[0], &[("name", 2)]), "{ship:?}");
        assert!(world.all_show(&ids[1], &[("name", 7)]), "{ship:?}");
        assert!(world.all_show(&ids[2], &[]), "{ship:?}");
        assert_eq!(world.repairs, 0, "{ship:?}");
    }
}

#[test]
fn the_check_finds_each_way_in_which_a_ship_evicts_the_hubs() {
    for (fault, is_leaf, is_old) in [
        (Fault::EvictsAsLeaf, true, false),
        (Fault::EvictsInMinority, false, false),
        (Fault::ObeysMinorities, true, true),
    ] {
        let (world, ids) = short_visit(Ship { is_leaf, is_old }, Some(fault));
        assert!(!hubs_exchange_writes(&world, &ids[0]), "{fault:?}");
    }
}
