//! Random schedules with layouts, lost disks, evictions and old directories.

use grapevine_model::PartitionSet;
use rand::{RngExt, SeedableRng, rngs::Xoshiro256PlusPlus};

use super::tagged;
use crate::{
    clients::client,
    invariants::Observation,
    random::{MAX_ASKING_MS, assert_seeds_pass, collect_all},
    world::{World, settings::Settings},
};

/// The longest time in which all partitions must be on their owners once the faults are over.
const MAX_HEALING_MS: u64 = 240_000;

/// The operator looks at the cluster once in this time.
const OPERATOR_PERIOD_MS: u64 = 1_000;

fn world(seed: u64) -> World {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(!seed);
    let mut settings = Settings::draw(&mut rng);
    settings.nodes = settings.nodes.min(5);
    // Replicas must reach each other. Offline clients read through a coordinator.
    settings.missing_links.clear();
    settings.leaves.clear();
    settings.offline_clients = 0;
    let written = (0..1_000).map(|_| tagged(client::draw(&mut rng).0).partition());
    settings.partitions = written.collect::<PartitionSet>();
    let mut world = World::new(seed, Some(settings), None);
    world.start();
    for _ in 0..world.rng.random_range(2..=8) {
        world.plan_rebalance();
    }
    world
}

impl World {
    fn run_for(&mut self, ms: u64) {
        let until_ms = self.now_ms + ms;
        while self.step(until_ms) {}
        self.now_ms = until_ms;
    }

    /// Returns true if the nodes agree, and find that out when they ask.
    fn is_calm(&mut self) -> bool {
        if !self.converged() {
            return false;
        }
        self.poll();
        let deadline_ms = self.now_ms + MAX_ASKING_MS;
        while !self.convergence_is_known() && self.step(deadline_ms) {}
        self.converged() && self.convergence_is_known()
    }
}

/// Runs one seed to its end. Returns the time until all nodes agreed, in milliseconds.
fn run(seed: u64) -> Result<u64, String> {
    let mut world = world(seed);
    world.run_for(world.settings.chaos_ms);
    world.heal();
    let healed_ms = world.now_ms;
    while !world.is_broken() && !world.is_calm() {
        if world.now_ms > healed_ms + MAX_HEALING_MS {
            return Err(format!(
                "no agreement: {}\n{}",
                world.placement(),
                world.knowledge()
            ));
        }
        world.repair_layout();
        world.run_for(OPERATOR_PERIOD_MS);
    }
    let took_ms = world.now_ms - healed_ms;
    world.check(&Observation::Everything);
    world.first_failure()?;
    world.compare()?;
    if !world.disturbed {
        collect_all(&mut world)?;
    }
    Ok(took_ms)
}

#[test]
fn each_partition_ends_on_its_owners_with_exactly_the_durable_writes() {
    assert_seeds_pass(run, "each_partition_ends");
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_release_that_waits_through_a_failed_commit_sees_the_write_before_it() {
    assert_eq!(run(3790).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_revived_contact_keeps_the_times_of_its_fields_and_the_nodes_agree() {
    assert_eq!(run(828).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn an_evicted_node_returns_after_it_collected_checkpoints_alone() {
    assert_eq!(run(945).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_revived_contact_is_hidden_again_when_its_reviving_edit_is_deleted() {
    assert_eq!(run(3119).err(), None);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_write_that_only_an_evicted_owner_has_merges_after_a_collection() {
    assert_eq!(run(3249).err(), None);
}
