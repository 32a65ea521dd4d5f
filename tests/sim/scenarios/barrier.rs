//! Barriers, and members that are behind, in a cluster that never rests. Node 0 is the observer.

use grapevine_model::{Collection, EntityId, PartitionId, PartitionState};
use grapevine_sync::{
    Message,
    engine::{Barrier, BarrierKind, Event},
};

use crate::{
    clients::client::{self, Change},
    scenarios::transfers::world,
    sharding::scenarios::world_with_a_gateway,
    world::{SimEvent, World, fault::Fault, network::Packet, settings::Settings},
};

/// A barrier ends within this many rounds, or never.
const MAX_ROUNDS: usize = 25;
const ROUND_MS: u64 = 100;

fn id() -> EntityId {
    client::entity(Collection::Kv, 0)
}

fn three_nodes(fault: Option<Fault>) -> World {
    let mut world = world(3, fault);
    world.gather();
    world
}

const fn has_data(packet: &Packet) -> bool {
    matches!(packet.message, Message::Push { .. } | Message::Delta { .. })
}

impl World {
    /// Nodes 1 and 2 write, and the messages of the round before arrive, unless they are blocked.
    fn busy_round(&mut self, ms: u64, is_blocked: fn(&Packet) -> bool) {
        let packets = self.take_packets(|packet| !is_blocked(packet));
        for number in [1, 2] {
            self.write_durably(number, &id(), Change::Put(7));
        }
        for packet in packets {
            let sender = self.nodes[packet.from].incarnation;
            self.feed(packet.to, Event::Received(sender, packet.message));
        }
        self.settle_but(|event| matches!(event, SimEvent::Arrives(_)));
        self.tick(ms);
    }

    /// Returns true if a new barrier ends.
    fn passes(&mut self, kind: BarrierKind, is_blocked: fn(&Packet) -> bool) -> bool {
        let poll = self.new_poll();
        let mut barrier = Barrier::new(kind, poll);
        (0..MAX_ROUNDS).any(|_| {
            self.feed(0, Event::Poll(poll));
            let node = &self.nodes[0];
            let status = node
                .engine
                .check_barrier(&mut barrier, &node.view(), self.now(0));
            for peer in status.probes {
                self.feed(0, Event::Probe(peer));
            }
            self.busy_round(ROUND_MS, is_blocked);
            status.is_complete
        })
    }

    fn behind(&self) -> Vec<bool> {
        let node = &self.nodes[0];
        let peers = node.engine.peers(&node.view(), self.now(0));
        peers.iter().map(|peer| peer.behind_ms.is_some()).collect()
    }
}

#[test]
fn a_barrier_waits_for_earlier_writes_and_not_for_later_ones() {
    for mut world in [three_nodes(None), world_with_a_gateway()] {
        world.write_durably(1, &id(), Change::Put(1));
        assert!(
            !world.passes(BarrierKind::Convergence, |packet| packet.to == 2
                && has_data(packet))
        );
        let written = world.covered(1, id().partition(), 1);
        assert!(world.passes(BarrierKind::Convergence, |_| false));
        assert!(world.covered(2, id().partition(), 1) >= written);
        assert!(!world.converged());
    }
}

#[test]
fn a_barrier_needs_reports_from_after_its_beginning() {
    for fault in [None, Some(Fault::IgnoresPolls)] {
        let mut world = three_nodes(fault);
        world.write_durably(1, &id(), Change::Put(1));
        assert_eq!(
            world.passes(BarrierKind::Convergence, has_data),
            fault.is_some()
        );
    }
}

#[test]
fn a_barrier_finds_different_digests_while_other_partitions_change() {
    for mut world in [three_nodes(None), world_with_a_gateway()] {
        let partition = PartitionId::member_list();
        let mut damaged = PartitionState::clone(world.nodes[2].state.partition(partition));
        damaged.digest = !damaged.digest;
        world.nodes[2].state.set(partition, damaged);
        assert!(!world.passes(BarrierKind::Convergence, |_| false));
    }
}

#[test]
fn a_departure_waits_only_for_the_writes_that_the_leaver_has() {
    let mut world = three_nodes(None);
    let kind = BarrierKind::Departure(world.nodes[0].incarnation);
    world.write_durably(0, &id(), Change::Put(1));
    assert!(!world.passes(kind, has_data));
    assert!(world.passes(kind, |packet| packet.from != 0 && has_data(packet)));
}

#[test]
fn a_silent_leaf_delays_no_departure() {
    let mut settings = Settings::directed(3);
    settings.leaves.insert(2);
    let mut world = World::new(7, Some(settings), None);
    world.gather();
    let kind = BarrierKind::Departure(world.nodes[0].incarnation);
    world.write_durably(0, &id(), Change::Put(1));
    assert!(world.passes(kind, |packet| packet.to == 2));
    assert!(!world.passes(BarrierKind::Convergence, |packet| packet.to == 2));
}

#[test]
fn only_a_member_that_lacks_an_old_write_is_behind() {
    let mut world = three_nodes(None);
    for _ in 0..30 {
        world.write_durably(0, &id(), Change::Put(1));
        world.busy_round(5_000, |packet| packet.to == 2 && has_data(packet));
    }
    assert_eq!(world.behind(), [false, true]);
    world.agree();
    assert_eq!(world.behind(), [false, false]);
}
