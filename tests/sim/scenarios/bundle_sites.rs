//! Two sites of two nodes each, between which only bundles travel.

use grapevine_model::{Collection, Cut, EntityId};
use rand::{RngExt, SeedableRng, rngs::Xoshiro256PlusPlus};

use crate::{
    clients::client::Change,
    random::assert_seeds_pass,
    scenarios::transfers::{ids_in_one_partition, world},
    world::{World, fault::Fault},
};

const SITES: [[usize; 2]; 2] = [[0, 1], [2, 3]];

/// All nodes know some contacts. Then the sites are cut off from each other.
fn two_sites(contacts: usize) -> (World, Vec<EntityId>) {
    let mut world = world(4, None);
    world.gather();
    let ids = ids_in_one_partition(Collection::Contacts, contacts);
    for id in &ids {
        world.write_durably(0, id, Change::Set("name", 1));
    }
    world.agree();
    world.cut_off(&SITES[1]);
    (world, ids)
}

/// The first site has evicted the second. That one has rejoined, but has sent no bundle since.
fn returned_site(contacts: usize) -> (World, Vec<EntityId>) {
    let (mut world, ids) = two_sites(contacts);
    world.evict_for_long(0, &SITES[1]);
    assert!(world.carry(0, 2));
    (world, ids)
}

impl World {
    /// Lets the nodes of each site read their member lists, rejoin from each other, and agree.
    fn calm_down(&mut self) {
        for _ in 0..3 {
            self.agree();
            self.read_member_lists();
        }
        self.agree();
    }

    /// Carries a full bundle. Returns false if it is refused.
    fn carry(&mut self, from: usize, to: usize) -> bool {
        self.calm_down();
        let bundle = self.export(from, &Cut::default());
        let accepted = self.import(to, &bundle);
        self.calm_down();
        accepted
    }

    /// Carries bundles both ways until all nodes agree, and checks the result.
    fn converge_by_bundles(&mut self) {
        for _ in 0..4 {
            self.carry(0, 2);
            self.carry(2, 0);
        }
        assert!(self.converged(), "{}", self.differences());
        assert!((0..4).all(|number| self.evictions(number).is_empty()));
        self.converge();
    }
}

#[test]
fn a_removal_is_collected_once_a_bundle_shows_that_the_other_site_has_it() {
    let (mut world, ids) = two_sites(2);
    world.write_durably(3, &ids[1], Change::Set("note", 7));
    for id in &ids {
        world.write_durably(1, id, Change::Remove);
    }
    world.calm_down();
    let early = world.export(2, &Cut::default());
    assert!(world.carry(0, 2));
    assert!(world.import(0, &early));
    world.collect_at(1);
    assert!(world.holds(1, &ids[0]));
    assert!(world.carry(2, 0));
    world.collect_at(1);
    assert!(!world.holds(1, &ids[0]));
    assert!(world.import(1, &early));
    world.converge_by_bundles();
    assert!(world.all_show(&ids[0], &[]));
    assert!(world.all_show(&ids[1], &[("name", 1), ("note", 7)]));
}

#[test]
fn an_evicted_site_keeps_its_edit_whether_or_not_the_writer_has_collected() {
    for writer in SITES[0] {
        let (mut world, ids) = two_sites(2);
        world.write_durably(3, &ids[1], Change::Set("note", 7));
        for id in &ids {
            world.write_durably(0, id, Change::Remove);
        }
        world.evict_for_long(0, &SITES[1]);
        world.collect_at(0);
        assert!(!world.holds(0, &ids[1]) && world.holds(1, &ids[1]));
        assert!(!world.carry(2, 1));
        assert!(world.carry(writer, 2));
        assert!(world.carry(2, 1));
        world.converge_by_bundles();
        assert!(world.all_show(&ids[0], &[]));
        assert!(world.all_show(&ids[1], &[("name", 1), ("note", 7)]));
    }
}

#[test]
fn a_returned_site_gets_a_removal_that_is_then_collected_without_its_edit() {
    for is_full in [true, false] {
        let (mut world, ids) = returned_site(1);
        world.write_durably(3, &ids[0], Change::Set("note", 7));
        world.write_durably(0, &ids[0], Change::Remove);
        world.calm_down();
        let token = world.current_token(2);
        let bundle = world.export(0, &if is_full { Cut::default() } else { token });
        assert!(world.import(2, &bundle));
        for number in SITES[0] {
            world.collect_at(number);
            assert!(!world.holds(number, &ids[0]));
        }
        world.converge_by_bundles();
        assert!(world.all_show(&ids[0], &[("name", 1), ("note", 7)]));
    }
}

#[test]
fn a_value_that_an_evicted_site_has_removed_and_collected_does_not_come_back() {
    let (mut world, ids) = two_sites(1);
    world.write_durably(0, &ids[0], Change::Set("name", 2));
    world.write_durably(0, &ids[0], Change::Remove);
    world.write_durably(2, &ids[0], Change::Set("name", 3));
    world.evict_for_long(0, &SITES[1]);
    world.evict_for_long(2, &SITES[0]);
    for number in SITES[0] {
        world.collect_at(number);
        assert!(!world.holds(number, &ids[0]));
    }
    world.converge_by_bundles();
    assert!(world.all_show(&ids[0], &[("name", 3)]));
}

/// The second site revives the first contact with all its fields. The first site has collected it.
/// The nodes in `writers` keep writing to the same partition.
fn revived_on_one_site(writers: &[usize], fault: Option<Fault>) -> (World, Vec<EntityId>) {
    let (mut world, ids) = two_sites(2);
    world.fault = fault;
    world.evict_for_long(0, &SITES[1]);
    assert!(world.carry(0, 2));
    // The sites differ for a while.
    world.disturbed = true;
    world.write_durably(0, &ids[0], Change::Remove);
    for writer in writers {
        world.write_durably(*writer, &ids[1], Change::Set("note", 0));
    }
    // Node 2 imports the removal before it has the edit of its neighbour.
    world.network.split(vec![0, 0, 1, 2]);
    world.disconnect_both(2, 3);
    world.write_durably(3, &ids[0], Change::Set("note", 7));
    assert!(world.carry(0, 2));
    for number in SITES[0] {
        world.collect_at(number);
        assert!(!world.holds(number, &ids[0]));
    }
    world.cut_off(&SITES[1]);
    world.connect(2, 3);
    (world, ids)
}

/// Returns true if bundles that are exported with tokens repair the contact, despite restarts.
fn deltas_repair(writers: &[usize], fault: Option<Fault>) -> bool {
    let (mut world, ids) = revived_on_one_site(writers, fault);
    for (from, to) in [(2, 0), (0, 2), (2, 0)] {
        for [gateway, neighbour] in SITES {
            world.settle();
            world.disconnect_both(gateway, neighbour);
            world.crash(gateway);
            world.restart(gateway);
            world.connect(gateway, neighbour);
        }
        for writer in writers {
            world.write_durably(*writer, &ids[1], Change::Set("note", 1));
        }
        world.calm_down();
        let token = world.current_token(to);
        let bundle = world.export(from, &token);
        assert!(world.import(to, &bundle));
        world.calm_down();
    }
    assert_eq!(world.first_failure(), Ok(()));
    world.all_show(&ids[0], &[("name", 1), ("note", 7)])
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn the_usual_exchanges_repair_a_contact_that_only_one_site_has_revived() {
    for writers in [&[][..], &[0], &[2], &[0, 2]] {
        assert!(deltas_repair(writers, None), "{writers:?}");
    }
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn the_check_finds_sites_that_differ_for_ever() {
    assert!(!deltas_repair(&[], Some(Fault::IgnoresBundleDigests)));
    assert!(!deltas_repair(&[0, 2], Some(Fault::SendsDeltasAfterReturn)));
    assert!(!deltas_repair(&[0, 2], Some(Fault::ForgetsBundleRepairs)));
}

#[test]
fn a_full_bundle_repairs_a_contact_that_only_one_site_has_revived() {
    let (mut world, ids) = revived_on_one_site(&[], None);
    world.converge_by_bundles();
    assert!(world.all_show(&ids[0], &[("name", 1), ("note", 7)]));
}

/// Writes, removals, evictions and collections, with bundles that come late, twice or never.
/// Returns how long the last exchange took, in milliseconds.
fn run((mut world, ids): (World, Vec<EntityId>), seed: u64) -> u64 {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut bundles = Vec::new();
    for step in 0..24 {
        let site = rng.random_range(0..2);
        let number = SITES[site][rng.random_range(0..2)];
        let id = &ids[rng.random_range(0..ids.len())];
        match rng.random_range(0..12) {
            0 | 1 => world.write_durably(number, id, Change::Set("note", step)),
            2 | 3 => world.write_durably(number, id, Change::Remove),
            4 => world.evict_for_long(number, &SITES[1 - site]),
            5 | 6 => {
                for number in SITES[site] {
                    world.collect_at(number);
                }
            }
            7 | 8 => {
                let token = world.current_token(SITES[1 - site][0]);
                let since = if rng.random() { token } else { Cut::default() };
                bundles.push((1 - site, world.export(number, &since)));
            }
            _ if bundles.is_empty() => {}
            _ => {
                let (to, bundle) = &bundles[rng.random_range(bundles.len() / 2..bundles.len())];
                world.import(SITES[*to][number % 2], bundle);
            }
        }
        world.calm_down();
    }
    let start_ms = world.now_ms;
    world.converge_by_bundles();
    world.now_ms - start_ms
}

#[test]
fn sites_agree_through_bundles_alone() {
    assert_seeds_pass(|seed| Ok(run(two_sites(3), seed)), "sites_agree_through");
}

#[test]
fn sites_agree_although_one_has_not_heard_of_the_return_of_the_other() {
    let run = |seed| Ok(run(returned_site(2), seed));
    assert_seeds_pass(run, "sites_agree_although");
}
