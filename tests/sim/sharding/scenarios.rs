//! The rules of moves. For each there is a schedule that ends well with the rule. Without it, the
//! check of its invariant fails.

use std::sync::Arc;

use grapevine_model::{
    Claim, Collection, EntityId, Horizon, Layout, Op, PartitionId, PartitionSet,
};
use grapevine_sync::{Message, engine::Ticket};

use crate::{
    clients::client::{self, Change},
    invariants::{Invariant, Observation},
    world::{SimEvent, World, fault::Fault, network::Packet, node::Job, settings::Settings},
};

/// The number of rounds in which the nodes do all that they can.
const ROUNDS: usize = 8;
const ROUND_MS: u64 = 300;

fn id() -> EntityId {
    client::entity(Collection::Kv, 0)
}

/// Returns three nodes that all have one value, and no layout.
fn world(fault: Option<Fault>) -> World {
    let settings = Settings {
        partitions: id().partition().into(),
        ..Settings::directed(3)
    };
    let mut world = World::new(42, Some(settings), fault);
    world.gather();
    world.write_durably(0, &id(), Change::Put(1));
    world.agree();
    world
}

/// Returns three nodes with a layout, of which node 0 lacks the partition of the value.
pub(crate) fn world_with_a_gateway() -> World {
    let mut world = world(None);
    world.assign(0, &[1, 2]);
    world.run_long();
    assert_eq!(world.replica_numbers(), [1, 2]);
    world
}

fn is_page(packet: &Packet, to: usize, of: PartitionId) -> bool {
    packet.to == to && matches!(packet.message, Message::Delta { id, .. } if id.partition == of)
}

fn brings_data(packet: &Packet, to: usize, of: PartitionId) -> bool {
    let is_push =
        matches!(&packet.message, Message::Push { records, .. } if records[0].partition == of);
    is_page(packet, to, of) || (packet.to == to && is_push)
}

impl World {
    /// A node writes a layout in which these nodes own the partition.
    fn assign(&mut self, number: usize, owners: &[u16]) {
        let stores: Vec<u32> = self.nodes.iter().map(|node| node.store).collect();
        let layout = Arc::new(self.layout(&stores, || owners.to_vec()));
        self.write_durably(number, &Layout::entity_id(), Change::Layout(layout));
    }

    /// Lets time pass. The messages that `is_delayed` selects stay in transit.
    fn run_but(&mut self, is_delayed: impl Fn(&Packet) -> bool) {
        for _ in 0..ROUNDS {
            self.connect_all();
            for number in 0..self.nodes.len() {
                self.keep_member_list(number);
            }
            self.tick(ROUND_MS);
            self.settle_but(|what| matches!(what, SimEvent::Arrives(packet) if is_delayed(packet)));
        }
    }

    fn run(&mut self) {
        self.run_but(|_| false);
    }

    /// Runs so long that a move whose commit has failed is tried again.
    fn run_long(&mut self) {
        for _ in 0..4 {
            self.run();
        }
    }

    /// Node 0 deletes the value and tries to collect the tombstone.
    fn delete_and_collect(&mut self, is_delayed: impl Fn(&Packet) -> bool) {
        self.write_durably(0, &id(), Change::Delete);
        let horizon = Horizon {
            cut: self.nodes[0].state.cut(),
            ..Horizon::default()
        };
        let entity = Horizon::id(self.nodes[0].incarnation, self.nodes[0].incarnation);
        self.write_durably(0, &entity, Change::Horizon(Arc::new(horizon)));
        // More than one period of garbage collection passes.
        for _ in 0..3 {
            self.run_but(&is_delayed);
        }
    }

    /// Stores the cells of a push without its claim, like a page of a pull that never ends.
    fn store_unclaimed(&mut self, number: usize, push: Message) {
        let Message::Push { clock, mut records } = push else {
            panic!("{push:?} is no push");
        };
        let op = Op {
            claim: Claim::Nothing,
            ..records.remove(0).into_op()
        };
        let job = Job::Apply(Ticket(u64::MAX), op, clock);
        self.nodes[number].jobs.push_back(job);
        self.kick(number);
        self.sync(number);
    }

    fn replica_numbers(&self) -> Vec<usize> {
        let replicas = self.replicas(id().partition());
        replicas.map(|(number, _)| number).collect()
    }
}

/// Checks that `schedule` violates `invariant` only with `fault`. Without it, the owners end with
/// `value`.
fn assert_needed(invariant: Invariant, fault: Fault, schedule: fn(&mut World), value: Option<u32>) {
    let mut sound = world(None);
    schedule(&mut sound);
    sound.network.join();
    sound.run_long();
    sound.check(&Observation::Everything);
    assert_eq!(sound.first_failure(), Ok(()));
    assert!(sound.converged(), "{}", sound.placement());
    assert_eq!(sound.compare(), Ok(()));
    let visible = sound.shows(sound.replica(id().partition()), &id());
    assert_eq!(visible.first().map(|(_, value)| *value), value);

    let mut faulty = world(Some(fault));
    schedule(&mut faulty);
    let violated: Vec<_> = faulty.violations.iter().map(|(which, _)| *which).collect();
    assert!(
        violated.contains(&invariant),
        "{violated:?}: {}",
        faulty.placement()
    );
}

#[test]
fn a_bootstrapping_node_serves_nothing() {
    let schedule = |world: &mut World| {
        world.assign(0, &[0]);
        world.run();
        world.assign(0, &[1, 2]);
        world.settings.missing_links.insert((0, 2));
        world.disconnect_both(0, 2);
        world.run_but(|packet| is_page(packet, 1, id().partition()));
        world.settings.missing_links.clear();
    };
    assert_needed(
        Invariant::WholePartitions,
        Fault::ServesWhileBootstrapping,
        schedule,
        Some(1),
    );
}

#[test]
fn a_node_serves_no_bootstrap_that_its_layout_does_not_have() {
    let schedule = |world: &mut World| {
        world.assign(0, &[0, 1]);
        world.run();
        world.assign(2, &[0, 1, 2]);
        // Only node 1 hears from node 2, and it does not get the layout.
        let is_delayed = |packet: &Packet| {
            (packet.from, packet.to) == (2, 0)
                || brings_data(packet, 1, PartitionId::member_list())
                || is_page(packet, 2, id().partition())
        };
        world.run_but(is_delayed);
        world.delete_and_collect(is_delayed);
        world.run();
    };
    assert_needed(Invariant::SameLayout, Fault::IgnoresLayouts, schedule, None);
}

#[test]
fn a_release_waits_until_every_owner_has_the_writes() {
    let schedule = |world: &mut World| {
        world.write_durably(0, &id(), Change::Put(2));
        world.assign(0, &[1, 2]);
        world.run_but(|packet| brings_data(packet, 2, id().partition()));
    };
    assert_needed(
        Invariant::Confirmation,
        Fault::ReleasesUnconfirmed,
        schedule,
        Some(2),
    );
}

#[test]
fn a_confirmation_ends_with_its_connection() {
    let mut world = world(None);
    world.assign(0, &[1, 2]);
    let is_confirmation = |packet: &Packet, from| {
        packet.from == from && matches!(packet.message, Message::Confirmed { .. })
    };
    world.run_but(|packet| is_confirmation(packet, 2));
    world.disconnect_both(0, 1);
    world.run_but(|packet| is_confirmation(packet, 1));
    assert_eq!(world.replica_numbers(), [0, 1, 2]);
    world.run();
    assert_eq!(world.replica_numbers(), [1, 2]);
}

#[test]
fn a_release_waits_until_the_owner_has_the_unclaimed_cells() {
    let schedule = |world: &mut World| {
        // The writer of this cell is gone, so no vector will ever cover it.
        world.write_durably(1, &id(), Change::Put(2));
        world.intercept(1, 2);
        let push = world.intercept(1, 0).remove(0);
        world.store_unclaimed(0, push.message);
        world.lose_disk(1);
        world.disturbed = false;
        world.restart(1);
        world.assign(0, &[2]);
        world.run_but(|packet| is_page(packet, 2, id().partition()));
    };
    assert_needed(
        Invariant::UnclaimedCells,
        Fault::ConfirmsOnlyVectors,
        schedule,
        Some(2),
    );
}

#[test]
fn a_write_that_is_queued_before_a_release_survives() {
    let schedule = |world: &mut World| {
        world.assign(0, &[1]);
        world.run_but(|packet| matches!(packet.message, Message::Confirmed { .. }));
        world.write(0, id(), Change::Put(2));
        while world.deliver(1, 0) {}
        world.sync(0);
        world.intercept(0, 1);
    };
    assert_needed(
        Invariant::Recheck,
        Fault::ReleasesWithoutRecheck,
        schedule,
        Some(2),
    );
}

#[test]
fn a_writer_that_bootstraps_from_a_lagging_replica_uses_new_dots() {
    let schedule = |world: &mut World| {
        world.cut_off(&[2]);
        world.write_durably(1, &id(), Change::Put(2));
        world.assign(1, &[0]);
        world.run();
        world.cut_off(&[0]);
        world.assign(1, &[0, 1]);
        world.run_long();
        assert_eq!(world.replica_numbers(), [0, 1, 2]);
        world.write_durably(1, &id(), Change::Put(3));
    };
    assert_needed(
        Invariant::NewIncarnation,
        Fault::KeepsIncarnation,
        schedule,
        Some(3),
    );
}

#[test]
fn nothing_is_collected_while_an_owner_bootstraps() {
    let schedule = |world: &mut World| {
        world.assign(0, &[0]);
        world.run();
        world.assign(0, &[0, 2]);
        let is_delayed = |packet: &Packet| is_page(packet, 2, id().partition());
        world.run_but(is_delayed);
        world.delete_and_collect(is_delayed);
        world.run();
    };
    assert_needed(
        Invariant::Owners,
        Fault::CollectsDuringMoves,
        schedule,
        None,
    );
}

#[test]
fn an_evicted_store_serves_no_bootstrap() {
    let schedule = |world: &mut World| {
        world.assign(0, &[0, 1]);
        world.run();
        world.cut_off(&[1]);
        world.evict_for_long(0, &[1]);
        world.delete_and_collect(|_| false);
        assert!(!world.holds(0, &id()), "the tombstone is collected");
        world.cut_off(&[0]);
        world.run();
        world.assign(2, &[0, 2]);
        world.run();
    };
    assert_needed(
        Invariant::Evicted,
        Fault::TrustsEvictedReplicas,
        schedule,
        None,
    );
}

#[test]
fn an_evicted_store_with_the_only_copy_returns() {
    let mut world = world(None);
    world.assign(0, &[1]);
    world.run();
    world.cut_off(&[1]);
    world.evict_for_long(0, &[1]);
    world.assign(0, &[0]);
    world.run();
    world.network.join();
    world.run_long();
    assert_eq!(world.replica_numbers(), [0]);
    assert_eq!(world.shows(0, &id()), [("value".to_owned(), 1)]);
}

#[test]
fn a_bootstrap_waits_for_the_horizon_of_its_source() {
    let schedule = |world: &mut World| {
        world.assign(0, &[0]);
        world.run();
        world.cut_off(&[2]);
        world.delete_and_collect(|_| false);
        assert!(
            !world.holds(0, &id()),
            "a member that is down and lacks it blocks nothing"
        );
        world.network.join();
        world.assign(0, &[2]);
        world.run_but(|packet| brings_data(packet, 2, PartitionId::checkpoints()));
    };
    assert_needed(Invariant::Horizon, Fault::IgnoresHorizons, schedule, None);
}

#[test]
fn the_primary_begins_a_lost_partition_only_when_the_loss_is_accepted() {
    let mut world = world(None);
    world.assign(0, &[1]);
    world.run();
    world.cut_off(&[1]);
    world.lose_disk(1);
    world.network.join();
    world.run();
    world.assign(0, &[2, 0]);
    world.run();
    assert_eq!(world.replica_numbers(), [0; 0]);
    let layout = Layout {
        accepted_loss: PartitionSet::from(id().partition()),
        ..Layout::clone(&world.nodes[0].state.layout().expect("a layout").layout)
    };
    world.write_durably(0, &Layout::entity_id(), Change::Layout(Arc::new(layout)));
    world.run();
    assert_eq!(world.replica_numbers(), [0, 2]);
    assert_eq!(world.first_failure(), Ok(()));
}

#[test]
fn a_node_with_a_full_disk_bootstraps_nothing_and_still_releases() {
    let mut world = world(None);
    world.nodes[2].has_space = false;
    world.assign(0, &[0]);
    world.run();
    assert_eq!(world.replica_numbers(), [0]);
    world.assign(0, &[2]);
    world.run();
    assert_eq!(world.replica_numbers(), [0]);
    world.nodes[2].has_space = true;
    world.run();
    assert_eq!(world.replica_numbers(), [2]);
}

#[test]
fn a_write_causes_no_message_to_a_node_without_a_shared_partition() {
    let mut world = world(None);
    world.assign(0, &[0, 1]);
    world.run_long();
    world.write_durably(0, &id(), Change::Put(2));
    world.run_but(|packet| packet.to == 2);
    assert_eq!(world.shows(1, &id()), [("value".to_owned(), 2)]);
    assert!(world.take_packets(|packet| packet.to == 2).is_empty());
}

#[test]
fn a_repair_needs_one_source_and_keeps_the_writes_of_an_owner_that_returns_with_the_old_layout() {
    for deletes_last in [false, true] {
        let mut world = world(None);
        world.assign(0, &[0, 1, 2]);
        world.run();
        world.cut_off(&[2]);
        world.lose_disk(1);
        world.run();
        assert!(world.take_over(1));
        world.run();
        assert_eq!(world.replica_numbers(), [0, 1, 2]);
        assert!(world.nodes[2].layout_id() < world.nodes[1].layout_id());
        world.write_durably(2, &id(), Change::Put(2));
        world.run();
        if deletes_last {
            world.delete_and_collect(|_| false);
        }
        world.network.join();
        world.run_long();
        world.check(&Observation::Everything);
        assert_eq!(world.first_failure(), Ok(()));
        assert!(world.converged(), "{}", world.placement());
        let value = world.shows(1, &id()).first().map(|(_, value)| *value);
        assert_eq!(value, (!deletes_last).then_some(2));
    }
}
