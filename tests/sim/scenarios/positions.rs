//! Directed schedules for the positions of clients.

use std::sync::Arc;

use grapevine_model::{Collection, Cut, Horizon};

use crate::{
    clients::{client::Change, offline_client::OfflineClient},
    scenarios::transfers::{ids_in_one_partition, world},
    world::{fault::Fault, member_list::entry_id},
};

/// Node 0 deletes a key, and the horizon covers that. Node 1 receives `later_writes` more writes of
/// node 0, but not the last one. It learns that the incarnation has ended, and gives a position.
/// Returns true if both nodes find the cut of that position after the last write has arrived.
fn position_stays_valid(later_writes: u32, fault: Option<Fault>) -> bool {
    let mut world = world(2, fault);
    world.gather();
    let ids = ids_in_one_partition(Collection::Kv, 2);
    let partition = ids[0].partition();
    let ended = world.nodes[0].incarnation;
    world.write_durably(0, &ids[0], Change::Put(1));
    world.write_durably(0, &ids[0], Change::Delete);
    for number in 0..2 {
        world.collect_at(number);
        assert!(world.has_frontier(number, partition));
    }
    let state = &world.nodes[0].state;
    let horizon = Horizon {
        cut: Cut::from_vectors([(partition, &state.partition(partition).vector)]),
        time: state.clock(),
    };
    world.write_durably(
        0,
        &Horizon::id(ended, ended),
        Change::Horizon(Arc::new(horizon)),
    );
    for value in 0..later_writes {
        world.write_durably(0, &ids[1], Change::Put(value));
    }
    world.agree();

    world.cut_off(&[1]);
    world.write_durably(0, &ids[1], Change::Put(9));
    world.crash(0);
    world.restart(0);
    world.write_durably(1, &entry_id(ended), Change::RemoveMember);
    world.publish_checkpoint(1);
    world.settle();
    let position = world.position(1).expect("the node has a checkpoint");
    let expected = world.nodes[1].state.partition(partition).vector.clone();

    world.reunite();
    assert!(world.all_show(&ids[1], &[("value", 9)]));
    (0..2).all(|number| {
        let cut = world.cut_at(number, position.moment);
        cut.is_ok_and(|cut| *cut.vector(partition) == expected)
    })
}

#[test]
fn a_position_stays_valid_when_more_writes_of_an_ended_incarnation_arrive() {
    assert!(position_stays_valid(1, None));
    assert!(!position_stays_valid(1, Some(Fault::OmitsPreimages)));
}

#[test]
fn a_position_needs_no_preimage_of_writes_that_the_horizon_covers() {
    assert!(position_stays_valid(0, Some(Fault::OmitsPreimages)));
}

/// A client reads a key. The key is deleted, the node collects garbage, and the client continues.
fn read_after_deletion(fault: Option<Fault>) -> Result<(), String> {
    let mut world = world(2, fault);
    world.settings.collects = true;
    world.offline_clients.push(OfflineClient::default());
    world.gather();
    let id = ids_in_one_partition(Collection::Kv, 1).remove(0);
    world.write_durably(0, &id, Change::Put(1));
    world.publish_checkpoint(0);
    world.agree();
    assert_eq!(world.compare_offline_clients(), Ok(()));
    world.write_durably(0, &id, Change::Delete);
    world.collect_at(0);
    world.compare_offline_clients()
}

#[test]
fn the_check_finds_a_client_that_misses_a_change() {
    assert_eq!(read_after_deletion(None), Ok(()));
    for fault in [Fault::ForgetsTooEarly, Fault::TakesPositionsForNew] {
        let result = read_after_deletion(Some(fault));
        assert!(
            result.is_err_and(|text| text.contains("was sent")),
            "{fault:?}"
        );
    }
}
