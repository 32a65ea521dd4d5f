//! Invariant 37: a node that was cut off, and that connects for a moment, stops no other node.

use std::collections::BTreeSet;

use grapevine_model::{Collection, EntityId, PartitionId};
use grapevine_sync::{Message, PeerInfo, engine::Quorum};

use crate::{
    clients::client::Change,
    scenarios::transfers::ids_in_one_partition,
    world::{
        SimEvent, World,
        fault::Fault,
        member_list::{entry_id, eviction_id, store_id},
        settings::Settings,
    },
};

const HUBS: [usize; 2] = [0, 1];
const SHIP: usize = 2;

impl World {
    /// Returns the introduction of a node, as the votes of other nodes see it.
    pub(crate) fn vote_info(&self, number: usize) -> PeerInfo {
        let mut info = self.hello(number);
        info.is_leaf &= self.fault != Some(Fault::CountsLeaves);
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
        for hub in HUBS {
            let store = self.nodes[hub].store;
            self.write_durably(SHIP, &eviction_id(store, by, 0), Change::Put(store));
            self.write_durably(SHIP, &entry_id(self.nodes[hub].incarnation), Change::Delete);
        }
    }
}

/// The ship is away for long. Then it delivers only its member list, and goes away again. After
/// that, one hub edits the first of the returned contacts.
fn short_visit(is_leaf: bool, fault: Option<Fault>) -> (World, Vec<EntityId>) {
    let mut settings = Settings::directed(3);
    settings.leaves.extend(is_leaf.then_some(SHIP));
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
    world.time_out_hubs();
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
    for is_leaf in [false, true] {
        let (mut world, ids) = short_visit(is_leaf, None);
        assert!(hubs_exchange_writes(&world, &ids[0]), "leaf: {is_leaf}");
        let is_evicted = world.is_evicted(1, world.nodes[SHIP].incarnation);
        assert!(!is_evicted, "leaf: {is_leaf}");
        world.reunite();
        world.converge();
        assert!(world.all_show(&ids[0], &[("name", 2)]), "leaf: {is_leaf}");
        assert!(world.all_show(&ids[1], &[("name", 7)]), "leaf: {is_leaf}");
        assert!(world.all_show(&ids[2], &[]), "leaf: {is_leaf}");
        assert_eq!(world.repairs, 0, "leaf: {is_leaf}");
    }
}

#[test]
fn the_check_finds_each_way_in_which_a_ship_evicts_the_hubs() {
    for (fault, is_leaf) in [
        (Fault::EvictsAsLeaf, true),
        (Fault::EvictsInMinority, false),
    ] {
        let (world, ids) = short_visit(is_leaf, Some(fault));
        assert!(!hubs_exchange_writes(&world, &ids[0]), "{fault:?}");
    }
}
