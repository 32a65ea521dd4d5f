//! Random runs in which a ship is away for 45, 100 or 400 days (invariant 46). The others evict it
//! and collect garbage, and every node crashes and restarts meanwhile.
//!
//! A simulated month is the time for which deletions are remembered.

use std::iter::repeat_with;

use grapevine_model::Collection;
use rand::{RngExt as _, SeedableRng, rngs::Xoshiro256PlusPlus, seq::IndexedRandom as _};

use crate::{
    clients::client::Change,
    random::{assert_seeds_pass, heal_and_compare},
    scenarios::transfers::ids_in_one_partition,
    world::{World, fault::Fault, positions::RETENTION, settings::Settings},
};

const MONTH_MS: u64 = RETENTION.position_ttl_ms;
/// The time before the ship leaves.
const HARBOUR_MS: u64 = 2 * MONTH_MS;

/// Runs a voyage of so many `ships`, and returns the world at their return.
fn voyage(seed: u64, ships: usize, fault: Option<Fault>) -> World {
    let days = [45, 100, 400][usize::try_from(seed % 3).expect("a small number")];
    let return_ms = HARBOUR_MS + days * MONTH_MS / 30;
    // The cost of a run grows with the square of its nodes.
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
    let settings = repeat_with(|| Settings::draw(&mut rng)).find(|settings| settings.nodes <= 4);
    let mut world = World::new(seed, settings, fault);
    world.settings.full_check_period *= 8;
    world.settings.disturbs = false;
    world.settings.chaos_ms = return_ms;
    // A long run has no more writes than a short one, so that many deletions stay the last word.
    world.settings.write_period_ms *= return_ms / MONTH_MS;
    world.start();
    while world.step(HARBOUR_MS) {}
    // No other node depends on the last ones for its links.
    world.network.away = (1..world.nodes.len()).rev().take(ships).collect();
    world.last_contact_ms = Some(world.true_ms());
    let stores: Vec<_> = (world.network.away.iter())
        .map(|ship| world.nodes[*ship].store)
        .collect();
    if ships > 1 {
        put_the_same_keys(&mut world);
    }
    for day_ms in (HARBOUR_MS + MONTH_MS..return_ms).step_by(500) {
        while world.step(day_ms) {}
        for (incarnation, store) in world.members(0) {
            if stores.contains(&store) {
                world.evict_entry(0, incarnation, store);
            }
        }
    }
    while world.step(return_ms) {}
    world.network.away.clear();
    world
}

/// In the first days, the ships put keys that nobody writes later. The last deletion raises the GC
/// frontier of their partition above these puts. Random clients hardly leave a key alone for so
/// long.
fn put_the_same_keys(world: &mut World) {
    // The random clients use the first key of the partition.
    let keys = ids_in_one_partition(Collection::Kv, 7).split_off(1);
    let writers = [&[0][..], &world.network.away].concat();
    for step in 1..=24_u32 {
        while world.step(HARBOUR_MS + u64::from(step) * MONTH_MS / 200) {}
        let writer = *writers.choose(&mut world.rng).expect("there are nodes");
        let key = keys[1..].choose(&mut world.rng).expect("there are keys");
        let change = if world.rng.random_bool(0.8) {
            Change::Put(step)
        } else {
            Change::Delete
        };
        world.write(writer, key.clone(), change);
    }
    world.write(0, keys[0].clone(), Change::Put(0));
    world.write(0, keys[0].clone(), Change::Delete);
}

fn run_with(seed: u64, fault: Option<Fault>) -> Result<u64, String> {
    let mut world = voyage(seed, 1, fault);
    let took_ms = heal_and_compare(&mut world)?;
    if !world.disturbed {
        world.compare_with_client_writes()?;
    }
    Ok(took_ms)
}

/// Two ships return after deletions were forgotten.
fn run_beyond_the_hold(seed: u64, fault: Fault) -> Result<u64, String> {
    let mut world = voyage(seed, 2, Some(fault));
    let took_ms = heal_and_compare(&mut world)?;
    if !world.disturbed {
        world.compare_order_of_puts()?;
    }
    Ok(took_ms)
}

#[test]
fn a_long_absence_changes_no_result() {
    assert_seeds_pass(|seed| run_with(seed, None), "a_long_absence");
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_late_edit_is_later_than_a_deletion_that_its_client_had_read() {
    assert_eq!(run_with(283, None).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn nodes_agree_count_right_and_keep_the_order_of_puts_after_the_hold_has_ended() {
    let run = |seed| run_beyond_the_hold(seed, Fault::HoldsNothing);
    assert_seeds_pass(run, "after_the_hold");
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn the_check_finds_a_rejoin_that_changes_the_order_of_puts() {
    let fault = Fault::RaisesLateEdits;
    fault.assert_found(|seed| {
        run_beyond_the_hold(seed, fault).is_err_and(|text| text.contains("without timers"))
    });
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn the_check_finds_a_horizon_that_rises_while_a_member_is_absent() {
    let fault = Fault::HoldsNothing;
    fault.assert_found(|seed| {
        run_with(seed, Some(fault)).is_err_and(|text| text.contains("without timers"))
    });
}
