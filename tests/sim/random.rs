//! Random schedules.

use std::{
    collections::BTreeMap,
    num::NonZero,
    panic::catch_unwind,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use crate::{
    invariants::Observation,
    world::{World, fault::Fault},
};

/// A long run prints its progress each time it has begun this many seeds.
const SEEDS_PER_NOTE: u64 = 1_000;
/// The number of failed seeds after which a run ends.
const MAX_FAILURES: usize = 20;
/// The number of characters that are printed of a failure at once.
const MAX_PRINTED_CHARS: usize = 400;
/// The longest time in which nodes must agree once all faults are over. In the slowest runs a page
/// has one entity, the next page is requested only when it is durable, a message takes 120 ms, and
/// one in five is lost. So the 300 checkpoints of a run, which are all in one partition, take a
/// minute and a half.
const MAX_HEALING_MS: u64 = 180_000;
/// The longest time until the nodes also know that they agree.
pub(crate) const MAX_ASKING_MS: u64 = 2_000;
/// The longest time after that until all garbage is collected.
const MAX_COLLECTING_MS: u64 = 60_000;

/// Runs one seed, and returns the time until all nodes agreed.
type Run = fn(u64) -> Result<u64, String>;

/// Runs one seed to its end. Returns the time until all nodes agreed, in milliseconds.
fn run(seed: u64) -> Result<u64, String> {
    run_with(seed, None)
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_rejoin_does_not_clear_the_winner_of_a_register() {
    assert_eq!(run(27).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn an_offline_addition_to_a_set_is_later_than_all_that_its_client_had_read() {
    assert_eq!(run(45).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn an_offline_client_replaces_both_copies_of_its_repeated_edit() {
    assert_eq!(run(148).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn an_offline_edit_is_later_than_both_copies_of_an_edit_that_its_client_had_read() {
    assert_eq!(run(335).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn an_offline_edit_is_later_than_a_copy_that_its_causal_context_cannot_cover() {
    assert_eq!(run(206).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_position_from_a_node_that_was_catching_up_stays_valid() {
    assert_eq!(run_with_clean_stops(420).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn distant_hubs_accept_the_reports_of_a_node_that_restarts_with_an_earlier_clock() {
    assert_eq!(run_with_clean_stops(523).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_client_begins_again_after_the_checkpoint_of_its_position_is_pruned() {
    assert_eq!(run(118).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_page_from_before_a_reconnect_is_not_taken_for_a_preview() {
    assert_eq!(run_with_files(32).err(), None);
}

/// Like [`run`], but most nodes that stop keep their replica ids.
fn run_with_clean_stops(seed: u64) -> Result<u64, String> {
    let mut world = World::new(seed, None, None);
    world.settings.clean_stops = Some(0.9);
    run_world(world)
}

/// Like [`run`], but some writes are bulk data.
fn run_with_files(seed: u64) -> Result<u64, String> {
    let mut world = World::new(seed, None, None);
    world.settings.file_writes = Some(0.3);
    run_world(world)
}

/// Like [`run`], with a fault.
pub(crate) fn run_with(seed: u64, fault: Option<Fault>) -> Result<u64, String> {
    run_world(World::new(seed, None, fault))
}

fn run_world(mut world: World) -> Result<u64, String> {
    world.start();
    let chaos_ms = world.settings.chaos_ms;
    while world.step(chaos_ms) {}
    heal_and_compare(&mut world)
}

/// Ends all faults, and compares the nodes with the reference. Returns the time until they agreed.
pub(crate) fn heal_and_compare(world: &mut World) -> Result<u64, String> {
    world.heal();
    let healed_ms = world.now_ms;
    let until_ms = healed_ms + MAX_HEALING_MS;
    let mut converged_ms;
    loop {
        while !world.converged() && world.step(until_ms) {}
        converged_ms = world.now_ms;
        world.poll();
        let deadline_ms = world.now_ms + MAX_ASKING_MS;
        while !world.convergence_is_known() && world.step(deadline_ms) {}
        // Restarted nodes must add themselves to the member list, and every node must learn of
        // them.
        let calm = world.converged() && world.convergence_is_known();
        if calm || world.now_ms + MAX_ASKING_MS >= until_ms || world.is_broken() {
            break;
        }
    }
    // Garbage collection goes on in the meantime.
    while !world.converged() && world.step(converged_ms + MAX_ASKING_MS) {}
    world.check(&Observation::Everything);
    world.first_failure()?;
    if !world.converged() {
        return Err(format!(
            "no agreement after {MAX_HEALING_MS} ms: {}",
            world.differences()
        ));
    }
    if !world.convergence_is_known() {
        return Err(format!(
            "the agreement is not known after {MAX_ASKING_MS} ms: {}",
            world.knowledge()
        ));
    }
    world.compare()?;
    if !world.disturbed {
        world.compare_offline_clients()?;
        collect_all(world)?;
    }
    Ok(converged_ms - healed_ms)
}

/// Collects all garbage, and checks that the shown data stays the same.
pub(crate) fn collect_all(world: &mut World) -> Result<(), String> {
    let until_ms = world.now_ms + MAX_COLLECTING_MS;
    while world.compare_garbage().is_err() && world.now_ms < until_ms {
        let next_ms = world.now_ms + 500;
        while world.step(next_ms) {}
        world.now_ms = next_ms;
    }
    world.check(&Observation::Everything);
    world.first_failure()?;
    world.compare_garbage()?;
    world.compare()
}

/// Checks that some run with this fault fails with a message that contains `what`.
pub(crate) fn assert_found_at_the_end(fault: Fault, what: &str) {
    fault.assert_found(|seed| run_with(seed, Some(fault)).is_err_and(|text| text.contains(what)));
}

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().expect("SEED, FROM and SEEDS are numbers"))
}

/// Runs seeds on one thread for each core. Returns the messages of the failed seeds, and the
/// longest time until all nodes agreed.
fn run_all(run: Run, first: u64, count: u64) -> (BTreeMap<u64, String>, u64) {
    let next = AtomicU64::new(first);
    let slowest_ms = AtomicU64::new(0);
    let failures = Mutex::new(BTreeMap::new());
    let begun = Instant::now();
    let threads = std::thread::available_parallelism().map_or(1, NonZero::get);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= first + count {
                        return;
                    }
                    if (seed - first).is_multiple_of(SEEDS_PER_NOTE) && seed > first {
                        let begun_s = begun.elapsed().as_secs();
                        println!("{} seeds are begun after {begun_s} s", seed - first);
                    }
                    // A failed assertion in a run is a failure of that seed, and does not stop the
                    // others.
                    let ended = catch_unwind(|| run(seed));
                    match ended.unwrap_or_else(|_| Err("a panic, printed above".to_owned())) {
                        Ok(took_ms) => {
                            slowest_ms.fetch_max(took_ms, Ordering::Relaxed);
                        }
                        Err(what) => {
                            let message: String = what.chars().take(MAX_PRINTED_CHARS).collect();
                            println!("seed {seed} fails: {message}");
                            let mut failures =
                                failures.lock().expect("no holder of the lock panics");
                            failures.insert(seed, what);
                            if failures.len() >= MAX_FAILURES {
                                next.store(u64::MAX / 2, Ordering::Relaxed);
                            }
                        }
                    }
                }
            });
        }
    });
    let failures = failures
        .into_inner()
        .expect("no holder of the lock panicked");
    (failures, slowest_ms.into_inner())
}

#[test]
fn all_nodes_end_with_exactly_the_durable_writes() {
    assert_seeds_pass(run, "all_nodes_end");
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn nodes_that_keep_their_replica_ids_end_with_exactly_the_durable_writes() {
    assert_seeds_pass(run_with_clean_stops, "nodes_that_keep");
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn nodes_with_files_end_with_exactly_the_durable_writes() {
    assert_seeds_pass(run_with_files, "nodes_with_files");
}

/// Runs the seeds that the environment names, or one. `test` is the filter that repeats a failure.
pub(crate) fn assert_seeds_pass(run: Run, test: &str) {
    let (first, count) = match number("SEED") {
        Some(seed) => (seed, 1),
        None => (number("FROM").unwrap_or(0), number("SEEDS").unwrap_or(1)),
    };
    let begun = Instant::now();
    let (failures, slowest_ms) = run_all(run, first, count);
    let message: Vec<String> = failures
        .iter()
        .map(|(seed, what)| {
            format!("{what}\nrepeat it with: SEED={seed} cargo test --test sim {test}")
        })
        .collect();
    assert!(failures.is_empty(), "{}", message.join("\n\n"));
    println!(
        "{count} seeds from {first} in {} s; the slowest agreed {slowest_ms} ms after the last fault",
        begun.elapsed().as_secs()
    );
}
