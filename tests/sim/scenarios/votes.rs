//! Invariant 37: only hubs vote on clocks and evictions, and only a majority measures silence.
//!
//! The real `Clocks`, `Quorum` and `AbsenceTracker` of one hub get the links, the clocks and the
//! member list of the simulated nodes.

use std::{collections::BTreeSet, time::Duration};

use grapevine_crdt::raw::Timestamp;
use grapevine_sync::engine::{AbsenceTracker, Clocks, MAX_CLOCK_AHEAD_MS, check_hello};

use crate::world::{World, fault::Fault, settings::Settings};

/// The hub that decides.
const HUB: usize = 0;
const MAX_SKEW_MS: u64 = 60_000;
const MINUTE: Duration = Duration::from_secs(60);
const MAX_OFFLINE: Duration = Duration::from_mins(5);

/// Each letter of `kinds` is a node: a hub, a leaf or an ephemeral node.
pub(super) fn fleet(kinds: &str, fault: Option<Fault>) -> World {
    let numbers = |kind: char| kinds.match_indices(kind).map(|(number, _)| number);
    let mut settings = Settings::directed(kinds.len());
    settings.leaves.extend(numbers('l'));
    settings.ephemeral.extend(numbers('e'));
    let mut world = World::new(42, Some(settings), fault);
    world.gather();
    world
}

/// The nodes `wrong` connect with wrong clocks, long after the others. Returns true if the hub
/// still accepts writes.
fn stays_writable(kinds: &str, wrong: [usize; 2], fault: Option<Fault>) -> bool {
    let mut world = fleet(kinds, fault);
    world.cut_off(&wrong);
    let mut clocks = Clocks::new(MAX_SKEW_MS);
    let peers = world.nodes[HUB].sees.values();
    let connected: Vec<_> = peers.map(|peer| world.vote_info(*peer)).collect();
    for peer in &connected {
        clocks.heard(peer, None, world.now(HUB));
    }
    for _ in 0..10 {
        world.now_ms += 60_000;
        if fault != Some(Fault::ExpiresLiveClocks) {
            clocks.refresh(connected.iter(), world.now(HUB));
        }
    }
    for (number, skew_ms) in wrong.into_iter().zip([-300_000, 300_000]) {
        world.nodes[number].skew_ms = skew_ms;
        let theirs = world.vote_info(number);
        let checked = check_hello(&world.hello(HUB), &theirs, MAX_SKEW_MS);
        let refusal = checked.expect_err("its clock is wrong");
        clocks.heard(&theirs, Some(&refusal), world.now(HUB));
    }
    clocks.fault(world.now(HUB)).is_none()
}

#[test]
fn only_most_hubs_outvote_the_clock_of_a_hub() {
    assert!(!stays_writable("hhh", [1, 2], None));
    for (kinds, fault) in [
        ("hll", Fault::CountsLeaves),
        ("hee", Fault::IgnoresEphemeral),
        ("hhhh", Fault::ExpiresLiveClocks),
    ] {
        assert!(stays_writable(kinds, [1, 2], None), "{kinds}");
        assert!(!stays_writable(kinds, [1, 2], Some(fault)), "{fault:?}");
    }
}

#[test]
fn a_hub_takes_no_logical_time_from_a_leaf_that_another_hub_would_refuse() {
    for fault in [None, Some(Fault::CountsLeaves)] {
        let mut world = fleet("hhl", fault);
        world.nodes[1].skew_ms = -40_000;
        let splits_hubs = (0..=MAX_CLOCK_AHEAD_MS).step_by(10_000).any(|ahead_ms| {
            let [mut hub, other, mut leaf] = [HUB, 1, 2].map(|number| world.vote_info(number));
            leaf.clock = Timestamp::from_unix_ms(hub.unix_ms + ahead_ms);
            if check_hello(&hub, &leaf, MAX_SKEW_MS).is_ok() {
                hub.clock = leaf.clock;
            }
            check_hello(&other, &hub, MAX_SKEW_MS).is_err()
        });
        assert_eq!(splits_hubs, fault.is_some());
    }
}

/// Returns the minute in which the hub first evicts a node. `step` runs before each minute.
fn eviction_minute(mut world: World, step: impl Fn(&mut World, u32)) -> Option<u32> {
    let mut absence = AbsenceTracker::default();
    (1..=10).find(|minute| {
        let incarnation = world.nodes[HUB].incarnation;
        step(&mut world, *minute);
        world.gather();
        if world.nodes[HUB].incarnation != incarnation {
            absence = if world.fault == Some(Fault::ForgetsSilence) {
                AbsenceTracker::default()
            } else {
                AbsenceTracker::new(absence.silences().clone())
            };
        }
        let hub = &world.nodes[HUB];
        let alive: BTreeSet<_> = hub.engine.reachable().chain([hub.incarnation]).collect();
        let members = world.members(HUB).into_iter().map(|(member, _)| member);
        absence.set_absent(members.filter(|member| !alive.contains(member)));
        let may_evict = world.quorum(HUB).may_evict();
        let counts = may_evict || world.fault == Some(Fault::CountsSilenceInMinority);
        absence.advance(MINUTE, counts);
        let is_due = absence.absent().any(|(member, silence)| {
            let info = world.vote_info(world.owners[&member]);
            silence.evicts(MAX_OFFLINE, info.ephemeral)
        });
        may_evict && is_due
    })
}

#[test]
fn a_hub_that_restarts_often_evicts_a_dead_member() {
    for (fault, expected) in [(None, Some(5)), (Some(Fault::ForgetsSilence), None)] {
        let minute = eviction_minute(fleet("hhh", fault), |world, _| {
            world.cut_off(&[2]);
            world.disconnect_both(HUB, 1);
            world.crash(HUB);
            world.restart(HUB);
        });
        assert_eq!(minute, expected, "{fault:?}");
    }
}

#[test]
fn silence_does_not_count_while_the_hub_is_in_a_minority() {
    for (fault, expected) in [(None, 9), (Some(Fault::CountsSilenceInMinority), 5)] {
        let minute = eviction_minute(fleet("hhh", fault), |world, minute| {
            world.cut_off(&[if minute < 5 { HUB } else { 2 }]);
        });
        assert_eq!(minute, Some(expected), "{fault:?}");
    }
}

#[test]
fn vanished_leaves_and_ephemeral_nodes_take_no_majority_from_the_hubs() {
    for (kinds, fault, expected) in [
        ("hee", None, Some(1)),
        ("hee", Some(Fault::IgnoresEphemeral), None),
        ("hll", None, Some(5)),
        ("hll", Some(Fault::CountsLeaves), None),
        ("eeeee", None, None),
    ] {
        let minute = eviction_minute(fleet(kinds, fault), |world, _| world.cut_off(&[1, 2]));
        assert_eq!(minute, expected, "{kinds} {fault:?}");
    }
}
