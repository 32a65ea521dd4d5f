//! Bulk data: other writes overtake a backlog of it on the link of a leaf, and reach all nodes.

use grapevine_model::{Collection, Cursor, EntityId};
use grapevine_sync::engine::Request;

use crate::{
    clients::client::{Change, entity, file_part},
    world::{SimEvent, World, settings::Settings},
};

const HUB: usize = 0;
const OTHER_HUB: usize = 1;
const SHIP: usize = 2;
const OTHER_SHIP: usize = 3;
const NODES: usize = 4;

const RECORDS: u32 = 3;
const PARTS: u32 = 6;

/// Returns two hubs with one leaf each. A page has one entity.
fn fleet() -> World {
    let mut settings = Settings::directed(NODES);
    settings.leaves = [SHIP, OTHER_SHIP].into();
    settings.missing_links = [(HUB, OTHER_SHIP), (OTHER_HUB, SHIP)].into();
    settings.engine.max_pulls_per_peer = 2;
    settings.full_check_period = 64;
    let mut world = World::new(1, Some(settings), None);
    world.gather();
    world.tick(1_000);
    world.agree();
    world
}

fn records() -> impl Iterator<Item = EntityId> {
    (0..RECORDS).map(|number| entity(Collection::Contacts, number))
}

fn parts() -> impl Iterator<Item = EntityId> {
    records().flat_map(|record| (0..PARTS).map(move |number| file_part(&record, number)))
}

fn is_bulk_page(event: &SimEvent) -> bool {
    matches!(event, SimEvent::Serves(.., Request::Page(page))
        if matches!(page.cursor, Some(Cursor::Bulk(_))))
}

/// Writes parts and then their records, and edits the records while the parts travel.
fn assert_records_overtake(writer: usize, reader: usize, is_connected: bool) {
    let mut world = fleet();
    if !is_connected {
        world.cut_off(&[SHIP]);
    }
    for part in parts() {
        world.write_durably(writer, &part, Change::Put(1));
    }
    for value in 1..=2 {
        for record in records() {
            world.write_durably(writer, &record, Change::Set("name", value));
        }
        world.network.join();
        world.connect(HUB, SHIP);
        world.settle_but(is_bulk_page);
        while !records().all(|record| world.all_show(&record, &[("name", value)])) {
            assert!(world.pick(is_bulk_page), "edit {value} does not arrive");
            world.settle_but(is_bulk_page);
        }
    }
    let stored = parts().filter(|part| world.holds(reader, part)).count();
    assert!(stored <= 4, "two edits have waited for {stored} parts");
    world.settle();
    assert!(parts().all(|part| world.all_show(&part, &[("value", 1)])));
    world.converge();
}

#[test]
fn records_of_a_leaf_overtake_its_files() {
    assert_records_overtake(SHIP, HUB, true);
}

#[test]
fn records_of_a_leaf_overtake_its_files_after_a_reconnect() {
    assert_records_overtake(SHIP, HUB, false);
}

#[test]
fn records_for_a_leaf_overtake_files() {
    assert_records_overtake(OTHER_HUB, SHIP, true);
}

#[test]
fn records_for_a_leaf_overtake_files_after_a_reconnect() {
    assert_records_overtake(OTHER_HUB, SHIP, false);
}

#[test]
fn a_record_does_not_wait_for_the_files_of_another_leaf() {
    let mut world = fleet();
    let record = entity(Collection::Contacts, 0);
    world.cut_off(&[HUB, SHIP]);
    world.write_durably(SHIP, &file_part(&record, 0), Change::Put(1));
    world.write_durably(OTHER_SHIP, &record, Change::Set("name", 1));
    world.settle_but(is_bulk_page);
    world.network.join();
    world.connect(HUB, OTHER_HUB);
    world.settle_but(is_bulk_page);
    assert!(world.holds(HUB, &record));
    assert!(!world.holds(HUB, &file_part(&record, 0)));
    world.converge();
}

#[test]
fn parts_that_are_written_during_a_pull_cross_the_link_once() {
    let mut world = fleet();
    world.cut_off(&[HUB, SHIP]);
    let record = entity(Collection::Contacts, 0);
    for number in 0..PARTS {
        world.write_durably(SHIP, &file_part(&record, number), Change::Put(1));
        world.settle_but(is_bulk_page);
    }
    let mut pages = 0;
    while world.pick(is_bulk_page) {
        pages += 1;
        world.settle_but(is_bulk_page);
    }
    assert_eq!(pages, PARTS + 1, "the first pass ends with an empty page");
    world.network.join();
    world.converge();
}
