//! A disk damages a counter while a peer has newer keyed counts.

use std::sync::Arc;

use grapevine_model::{Collection, EntityId, PartitionState};
use grapevine_store::{Table, entity_hash};
use grapevine_sync::{Message, engine::Request};

use crate::{
    clients::client::Change,
    invariants::Invariant,
    scenarios::transfers::{ids_in_one_partition, world},
    world::{SimEvent, World, fault::Fault},
};

const WRITER: usize = 0;
const VICTIM: usize = 1;

/// Both nodes had a counter with the value 1. The victim has lost its rows, as after a rebuild.
fn damaged_counter(fault: Option<Fault>) -> (World, EntityId) {
    let mut world = world(2, fault);
    let id = ids_in_one_partition(Collection::Counters, 1).remove(0);
    world.write_durably(VICTIM, &id, Change::Increment(1));
    world.gather();
    let partition = id.partition();
    let entity = world.entity(VICTIM, &id);
    let node = &mut world.nodes[VICTIM];
    let mut key = vec![partition.get(), u8::from(id.collection())];
    key.extend(id.key().as_bytes());
    node.rows.apply([((Table::Entities, key), None)]);
    for dot in entity.dots() {
        let mut key = vec![partition.get()];
        key.extend(dot.replica.as_bytes());
        key.extend(dot.seq.get().to_be_bytes());
        node.rows.apply([((Table::Log, key), None)]);
    }
    let mut state = PartitionState::clone(node.state.partition(partition));
    let hash = entity_hash(&id, &entity).expect("an entity can be encoded");
    state.digest = state.digest.wrapping_sub(hash);
    Arc::make_mut(&mut state.damaged).insert(id.clone(), entity.dots().into_iter().collect());
    node.state.set(partition, state);
    (world, id)
}

/// The writer accepts a request. The victim gets a copy of the counter, but no push and no page.
fn send_early_copy(world: &mut World, id: &EntityId, request: u32) {
    world.write_durably(WRITER, id, Change::CountOnce(request));
    world.take_packets(|packet| matches!(packet.message, Message::Push { .. }));
    world.tick(4_000);
    world.settle_but(|event| matches!(event, SimEvent::Serves(.., Request::Page(_))));
}

fn is_damaged(world: &World) -> bool {
    !world.nodes[VICTIM].state.damaged().is_empty()
}

#[test]
fn a_damaged_counter_waits_for_the_records_of_its_copy() {
    let (mut world, id) = damaged_counter(None);
    send_early_copy(&mut world, &id, 1);
    assert!(is_damaged(&world));
    world.converge();
}

#[test]
fn the_check_finds_a_copy_that_is_merged_before_its_records() {
    let (mut world, id) = damaged_counter(Some(Fault::MergesEarlyCopies));
    send_early_copy(&mut world, &id, 1);
    assert_eq!(world.violations[0].0, Invariant::Together);
}

#[test]
fn a_counter_is_restored_although_each_copy_has_new_counts() {
    for fault in [None, Some(Fault::DiscardsEarlyCopies)] {
        let (mut world, id) = damaged_counter(fault);
        for request in 1..=3 {
            send_early_copy(&mut world, &id, request);
            world.agree();
        }
        assert_eq!(is_damaged(&world), fault.is_some());
        world.converge();
    }
}

#[test]
fn an_evicted_node_restores_a_counter_with_new_counts_and_rejoins() {
    let (mut world, id) = damaged_counter(None);
    world.cut_off(&[VICTIM]);
    world.evict_for_long(WRITER, &[VICTIM]);
    world.read_member_lists();
    world.write_durably(WRITER, &id, Change::CountOnce(1));
    world.reunite();
    world.reunite();
    assert!(!is_damaged(&world));
    world.converge();
}
