//! Random histories of a chain, with cuts, crashes, failovers, evictions, deletions, lost hubs, a
//! restore, changed read prefixes, and added write prefixes.

use grapevine_model::{Collection, PartitionSet};
use rand::{RngExt, SeedableRng, rngs::Xoshiro256PlusPlus, seq::IndexedRandom};

use super::chain::{CATALOG, Chain, HUBS, OFFERS, SHARED, SHOPS, key, own_prefix};
use crate::{
    clients::{
        client::Change,
        values::{self, ValueChange},
    },
    world::{disk::Disk, settings::Settings},
};

const STEPS: usize = 300;

/// Returns a prefix that the hubs write from the start, and that a shop gets only later.
fn bonus_prefix(shop: usize) -> String {
    format!("bonus/node-{shop}/")
}

struct History {
    chain: Chain,
    rng: Xoshiro256PlusPlus,
    backup: Option<Disk>,
    /// The number of hubs that may still be lost.
    losses: u32,
    last_request: u32,
}

impl History {
    fn choose<T: Clone>(&mut self, options: &[T]) -> T {
        options
            .choose(&mut self.rng)
            .expect("there are options")
            .clone()
    }

    /// A hub with a new disk takes no requests before it has met its cluster.
    fn takes_requests(&self, node: usize) -> bool {
        let node = &self.chain.world.nodes[node];
        node.up && node.state.scopes().is_some()
    }

    fn write(&mut self) {
        let shop = self.choose(&SHOPS);
        let mut prefixes = self.chain.write_prefixes(shop);
        prefixes.push(own_prefix(shop));
        let mut node = shop;
        if self.rng.random_bool(0.4) {
            node = self.choose(&HUBS);
            prefixes.extend([CATALOG.to_owned(), OFFERS.to_owned(), bonus_prefix(shop)]);
        }
        let prefix = self.choose(&prefixes);
        let tag = self.rng.random_range(0..2);
        let name = self.choose(&["a", "b", "c"]);
        if !self.takes_requests(node) {
            return;
        }
        let points = key(Collection::Counters, &prefix, tag, "points");
        let repeats_at_shop =
            self.takes_requests(shop) && self.chain.write_prefixes(shop).contains(&prefix);
        let chain = &mut self.chain;
        match self.rng.random_range(0..14) {
            10 | 11 => {
                self.last_request += 1;
                chain.count_once(node, &points, self.last_request);
                // The till has got no response, and repeats the request.
                if repeats_at_shop && self.rng.random_bool(0.7) {
                    chain.count_once(shop, &points, self.last_request);
                }
            }
            12 => _ = chain.write(node, &points, Change::Correct),
            13 => {
                let changes = [ValueChange::Set(1), ValueChange::Delete];
                let change = changes.choose(&mut self.rng).expect("there are changes");
                let message = key(Collection::Topics, &prefix, tag, name);
                chain.write(node, &message, Change::Value(*change));
            }
            0..=2 => _ = chain.set(node, &key(Collection::Maps, &prefix, tag, name)),
            3 | 4 => chain.delete(node, &key(Collection::Maps, &prefix, tag, name)),
            5 | 6 => chain.count(node, &key(Collection::Counters, &prefix, tag, "sales")),
            // The model does not know the other edits. All nodes must agree on them.
            7 => {
                let changes = [
                    Change::Increment(3),
                    Change::Reset,
                    Change::DeleteCounter,
                    Change::Tally(0, 9),
                ];
                let change = changes.choose(&mut self.rng).expect("there are changes");
                chain.write(
                    node,
                    &key(Collection::Counters, &prefix, tag, "stock"),
                    change.clone(),
                );
            }
            _ => {
                let (id, change) = values::draw(&mut self.rng);
                if id.collection() != Collection::Sets {
                    chain.write(
                        node,
                        &key(id.collection(), &prefix, tag, "other"),
                        Change::Value(change),
                    );
                }
            }
        }
    }

    fn disturb(&mut self) {
        let hub = self.choose(&HUBS);
        let shop = self.choose(&SHOPS);
        let node = self.choose(&[hub, shop]);
        let read =
            self.choose::<&[&str]>(&[&[CATALOG], &[CATALOG, OFFERS], &[OFFERS, "shops/"], &[]]);
        let world = &mut self.chain.world;
        let is_ready = world.nodes[hub].up
            && world.nodes[hub]
                .state
                .scope_of(world.nodes[shop].incarnation)
                .is_some();
        match self.rng.random_range(0..16) {
            0..=3 => {
                let sides = (0..world.nodes.len()).map(|_| self.rng.random_range(0..3).min(1));
                world.network.split(sides.collect());
            }
            4..=6 => world.network.join(),
            7 if world.nodes[node].up => world.crash(node),
            8 | 9 => (0..world.nodes.len()).for_each(|node| world.restart(node)),
            10 if is_ready && !world.network.reach(hub, shop) => world.remove(hub, shop),
            11 if is_ready => self.chain.set_read(hub, shop, read),
            12 if is_ready && self.backup.is_none() => {
                self.backup = Some(world.nodes[hub].disk.clone());
            }
            13 | 14 if self.losses > 0 => self.lose(hub),
            15 => {
                let prefix = self.choose(&[bonus_prefix(shop), SHARED.to_owned()]);
                self.chain.add_prefix(hub, shop, &prefix);
            }
            _ => {}
        }
    }

    /// One hub loses its disk, or both do and the backup is restored.
    fn lose(&mut self, hub: usize) {
        self.losses -= 1;
        if let Some(backup) = self.backup.take() {
            self.chain.replace_hub(1 - hub, backup);
        }
        self.chain.replace_hub(hub, Disk::new(PartitionSet::USER));
    }
}

fn run(seed: u64) -> Result<(), String> {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut settings = Settings::draw(&mut rng);
    settings.engine.refresh_period_ms = 3_000;
    let mut history = History {
        chain: Chain::new(seed, settings, None),
        rng,
        backup: None,
        losses: u32::from(seed % 2 == 1),
        last_request: 0,
    };
    history.chain.world.chaos = true;
    for _ in 0..STEPS {
        history.write();
        if history.rng.random_bool(0.15) {
            history.disturb();
        }
        let pause_ms = history.rng.random_range(0..300);
        history.chain.run(pause_ms);
        history.chain.world.first_failure()?;
    }
    history.chain.converge()
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn the_hubs_agree_with_the_model_and_each_shop_with_its_part() {
    let number =
        |name, default| std::env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let first = number("SEED", 0);
    let seeds = first..first + number("SEEDS", 2);
    let failures: Vec<_> = seeds
        .filter_map(|seed| Some((seed, run(seed).err()?)))
        .collect();
    for (seed, failure) in &failures {
        eprintln!("SEED={seed} SEEDS=1: {failure}");
    }
    assert_eq!(failures, []);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_reset_keeps_no_unclaimed_cell_of_an_earlier_scope() {
    assert_eq!(run(516), Ok(()));
}
