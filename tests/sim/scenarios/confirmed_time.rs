//! Invariant 41: a wrong clock deletes nothing for others, and a lone node still cleans up.
//!
//! A node is cut off for a month, with a leaf that shares its clock. That clock jumps, and the node
//! restarts. Its real `Clocks` and `ConfirmedTime` decide when it deletes the value of each day.

use grapevine_model::Collection;
use grapevine_store::ConfirmedTime;
use grapevine_sync::engine::{Clocks, check_hello};
use rand::{RngExt, SeedableRng, rngs::Xoshiro256PlusPlus};

use super::votes::fleet;
use crate::{
    clients::client::{Change, entity},
    world::{World, fault::Fault},
};

const HUB: usize = 0;
const SHIP: usize = 1;
const LEAF: usize = 2;
const MAX_SKEW_MS: u64 = 60_000;
const DAY_MS: u64 = 86_400_000;
const YEAR_MS: i64 = 365 * 86_400_000;
const DAYS: u32 = 30;
const RETAINED_DAYS: u32 = 10;

/// Lets the ship compare its clock with that of `peer`. Returns true if that confirms it.
fn confirms(world: &World, peer: usize) -> bool {
    let theirs = world.vote_info(peer);
    let refusal = check_hello(&world.hello(SHIP), &theirs, MAX_SKEW_MS).err();
    let mut clocks = Clocks::new(MAX_SKEW_MS);
    clocks.heard(&theirs, refusal.as_ref(), world.now(SHIP));
    clocks.is_confirmed(world.now(SHIP))
}

/// Returns true if the hub ends with all fresh values, and with none of the old ones.
fn retains_exactly(kinds: &str, seed: u64, fault: Option<Fault>) -> bool {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut world = fleet(kinds, fault);
    assert!(confirms(&world, HUB));
    let mut time = ConfirmedTime::exactly(world.wall_ms(SHIP), world.now_ms);
    let departure_ms = world.now_ms;
    world.cut_off(&[SHIP]);
    let mut values = Vec::new();
    for day in 1..=DAYS {
        world.now_ms += DAY_MS;
        let skew_ms = rng.random_range(-2 * YEAR_MS..2 * YEAR_MS);
        world.nodes[SHIP].skew_ms = skew_ms;
        world.nodes[LEAF].skew_ms = skew_ms;
        let wall_ms = world.wall_ms(SHIP);
        if rng.random_bool(0.3) {
            let saved_ms = match fault {
                Some(Fault::TrustsClockAtStart) => wall_ms,
                _ => time.unix_ms(world.now_ms),
            };
            time = ConfirmedTime::at_least(saved_ms, world.now_ms);
        }
        if confirms(&world, LEAF) || confirms(&world, HUB) {
            time = ConfirmedTime::exactly(wall_ms, world.now_ms);
        }
        let confirmed_ms = match fault {
            Some(Fault::AgesByWallClock) => wall_ms,
            Some(Fault::IgnoresRunningTime) => world.true_ms() - (world.now_ms - departure_ms),
            _ => time.unix_ms(world.now_ms),
        };
        let request_ms = match fault {
            Some(Fault::WritesInThePast) => wall_ms,
            _ => time.request_ms(wall_ms, world.now_ms),
        };
        // The timestamps of the cells are right, as after `repair-clock`.
        world.nodes[SHIP].skew_ms = 0;
        world.nodes[LEAF].skew_ms = 0;
        let id = entity(Collection::Kv, day);
        world.write_durably(SHIP, &id, Change::Put(day));
        values.push((id, request_ms.min(world.true_ms())));
        let oldest_ms = confirmed_ms + DAY_MS / 2 - u64::from(RETAINED_DAYS) * DAY_MS;
        for (id, _) in values.extract_if(.., |(_, written_ms)| *written_ms < oldest_ms) {
            world.write_durably(SHIP, &id, Change::Delete);
        }
    }
    world.network.join();
    world.gather();
    world.agree();
    let is_visible = |day: &u32| {
        world
            .entity(HUB, &entity(Collection::Kv, *day))
            .is_visible()
    };
    (1..=DAYS)
        .filter(is_visible)
        .eq(DAYS - RETAINED_DAYS + 1..=DAYS)
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn no_clock_deletes_fresh_data_and_a_lone_node_still_cleans_up() {
    for kinds in ["hhl", "hll"] {
        for seed in 0..3 {
            assert!(retains_exactly(kinds, seed, None), "{kinds}, seed {seed}");
        }
    }
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn the_check_finds_each_wrong_way_to_measure_age() {
    for fault in [
        Fault::AgesByWallClock,
        Fault::TrustsClockAtStart,
        Fault::IgnoresRunningTime,
        Fault::WritesInThePast,
        Fault::CountsLeaves,
    ] {
        fault.assert_found(|seed| !retains_exactly("hhl", seed, Some(fault)));
    }
}
