//! One schedule for each rule of scopes. Where a fault can switch the rule off, the same schedule
//! must then fail.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{CausalContext, Dot, FieldCell, Seq};
use grapevine_model::{
    Collection, CommitRecord, EntityCells, EntityId, PartitionId, PartitionSet, ResetMark,
};
use grapevine_sync::{Message, engine::Event};

use super::{
    chain::{CATALOG, Chain, HUBS, OFFERS, SHOPS, key, own_prefix},
    model::HUB_AMOUNT,
};
use crate::{
    clients::{client::Change, values::ValueChange},
    world::{disk::Disk, fault::Fault, settings::Settings},
};

const OLD_HUB: usize = HUBS[0];
const HUB: usize = HUBS[1];
const SHOP: usize = SHOPS[0];
/// Longer than every timer of the engine that a schedule has to outlast.
const LONG_MS: u64 = 20_000;

/// Returns a chain whose shops are all connected to [`OLD_HUB`].
fn chain(fault: Option<Fault>) -> Chain {
    let mut settings = Settings::directed(0);
    settings.full_check_period = 64;
    settings.bandwidth = Some(10_000_000);
    settings.engine.metered_period_ms = 2_000;
    settings.engine.collect_period_ms = 1_000;
    let chain = Chain::new(1, settings, fault);
    assert!(chain.world.nodes[SHOP].sees.values().eq(&[OLD_HUB]));
    chain
}

fn own_map(name: &str) -> EntityId {
    key(Collection::Maps, &own_prefix(SHOP), 0, name)
}

/// The old hub and the shop go on without the other hub, and the old hub then fails.
fn with_old_hub_alone(chain: &mut Chain, writes: impl FnOnce(&mut Chain)) {
    chain.world.cut_off(&[HUB]);
    writes(chain);
    chain.run(1_000);
    chain.world.cut_off(&[OLD_HUB]);
}

fn covers_shop(chain: &Chain, hub: usize, partition: PartitionId) -> bool {
    let shop = chain.world.nodes[SHOP].incarnation;
    let last = |node: usize| {
        chain.world.nodes[node]
            .state
            .partition(partition)
            .vector
            .get(shop)
    };
    last(hub) == last(SHOP)
}

#[test]
fn a_shop_receives_only_its_scope() {
    for fault in [None, Some(Fault::SendsAllToShops)] {
        let mut chain = chain(fault);
        chain.world.cut_off(&[SHOP]);
        for prefix in [CATALOG, OFFERS] {
            chain.set(HUB, &key(Collection::Maps, prefix, 0, "tea"));
        }
        chain.set(
            SHOPS[1],
            &key(Collection::Maps, &own_prefix(SHOPS[1]), 0, "receipt"),
        );
        assert_eq!(chain.converge().is_ok(), fault.is_none());
    }
}

#[test]
fn a_shop_refuses_a_write_outside_its_write_prefixes() {
    let mut chain = chain(None);
    for prefix in [CATALOG, &own_prefix(SHOPS[1])] {
        assert!(!chain.write(
            SHOP,
            &key(Collection::Kv, prefix, 0, "price"),
            Change::Put(1)
        ));
    }
    assert!(chain.write(
        SHOP,
        &key(Collection::Kv, &own_prefix(SHOP), 0, "price"),
        Change::Put(1)
    ));
}

#[test]
fn a_hub_takes_only_the_own_writes_of_a_shop_in_its_write_prefixes() {
    for fault in [None, Some(Fault::TrustsShops)] {
        let mut chain = chain(fault);
        let shop = chain.world.nodes[SHOP].incarnation;
        let price = key(Collection::Maps, CATALOG, 0, "tea");
        let forged = [
            (shop, price),
            (chain.world.nodes[HUB].incarnation, own_map("receipt")),
        ];
        for (replica, id) in forged {
            let dot = Dot::new(replica, Seq::new(1));
            let clock = chain.world.nodes[SHOP].state.clock();
            let edit = grapevine_crdt::raw::Entity::default();
            let write = grapevine_model::map::MapEdit::new(&edit, dot, clock, 0);
            let (cells, _) = write.add("field", 1).expect("a small number");
            let record = CommitRecord {
                partition: id.partition(),
                replica,
                after: Seq::ZERO,
                upto: dot.seq,
                needs: CausalContext::default(),
                entities: vec![EntityCells {
                    id: id.clone(),
                    fence: None,
                    cells,
                }],
            };
            let records = vec![record];
            chain.world.feed(
                OLD_HUB,
                Event::Received(shop, Message::Push { clock, records }),
            );
            chain.world.sync(OLD_HUB);
            assert_eq!(chain.world.holds(OLD_HUB, &id), fault.is_some(), "{id}");
        }
    }
}

#[test]
fn sales_flow_unclaimed_while_a_hub_lacks_an_edit_of_the_office() {
    for fault in [None, Some(Fault::ClaimsUnclean)] {
        let mut chain = chain(fault);
        let edited = own_map("edited");
        with_old_hub_alone(&mut chain, |chain| {
            chain.set(SHOP, &edited);
            chain.run(1_000);
            chain.set(OLD_HUB, &edited);
        });
        let sale = chain.set(SHOP, &own_map("sale"));
        chain.run(LONG_MS);
        assert_eq!(chain.values(HUB, &own_map("sale")), [sale].into());
        // The hub has neither the shop's write to `edited` nor the one that replaced it.
        assert_eq!(chain.values(HUB, &edited), BTreeSet::new());
        assert_eq!(
            covers_shop(&chain, HUB, edited.partition()),
            fault.is_some()
        );
        assert_eq!(chain.converge(), Ok(()));
    }
}

/// Returns the bytes on all links for 300 sales, while a dead hub has `orders` that only the shop
/// has too.
fn bytes_of_sales(orders: u32) -> u64 {
    let mut chain = chain(None);
    let own = |tag, name: &str| key(Collection::Maps, &own_prefix(SHOP), tag, name);
    with_old_hub_alone(&mut chain, |chain| {
        for tag in 0..orders {
            chain.set(OLD_HUB, &own(tag, "order"));
        }
    });
    chain.world.crash(OLD_HUB);
    chain.run(LONG_MS);
    let before = chain.world.network.bytes;
    for number in 0..300 {
        let receipt = own(number * 7 % 250, &number.to_string());
        let sale = chain.set(SHOP, &receipt);
        chain.run(300);
        assert_eq!(chain.values(HUB, &receipt), [sale].into());
    }
    let bytes = chain.world.network.bytes - before;
    assert_eq!(chain.converge(), Ok(()));
    bytes
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_hub_does_not_fetch_the_orders_of_a_dead_hub_again_and_again() {
    let bytes = [0, 300].map(bytes_of_sales);
    assert!(bytes[1] < 2 * bytes[0], "{bytes:?}");
}

#[test]
fn garbage_collection_waits_for_a_shop_only_for_the_writers_that_it_sees() {
    for fault in [None, Some(Fault::CollectsWithoutShops)] {
        let mut chain = chain(fault);
        let product = key(Collection::Maps, CATALOG, 0, "tea");
        let receipt = key(Collection::Maps, &own_prefix(SHOPS[1]), 0, "receipt");
        chain.set(HUB, &product);
        chain.run(LONG_MS);
        chain.world.cut_off(&[SHOP]);
        chain.delete(HUB, &product);
        chain.set(SHOPS[1], &receipt);
        chain.delete(SHOPS[1], &receipt);
        chain.run(LONG_MS);
        assert!(!chain.world.holds(HUB, &receipt) && !chain.world.holds(SHOPS[1], &receipt));
        assert_eq!(chain.world.holds(HUB, &product), fault.is_none());
    }
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_failover_takes_no_new_price_back_until_its_hub_is_evicted() {
    for fault in [None, Some(Fault::ResetsAtOnce)] {
        let mut chain = chain(fault);
        let product = key(Collection::Maps, CATALOG, 0, "tea");
        let old = chain.set(HUB, &product);
        chain.run(1_000);
        with_old_hub_alone(&mut chain, |chain| _ = chain.set(OLD_HUB, &product));
        chain.run(5 * LONG_MS);
        assert_eq!(chain.values(SHOP, &product).contains(&old), fault.is_some());
        chain.replace_hub(OLD_HUB, Disk::new(PartitionSet::USER));
        assert_eq!(chain.converge(), Ok(()));
        assert_eq!(chain.values(SHOP, &product), [old].into());
    }
}

#[test]
fn a_shop_rescues_the_lost_edits_and_counts_in_its_write_prefixes() {
    for fault in [None, Some(Fault::DropsLostValues)] {
        let mut chain = chain(fault);
        let [edited, deleted] = ["edited", "deleted"].map(own_map);
        let [sales, stock] =
            ["sales", "stock"].map(|name| key(Collection::Counters, &own_prefix(SHOP), 0, name));
        chain.set(SHOP, &deleted);
        chain.write(OLD_HUB, &stock, Change::Increment(5));
        chain.run(1_000);
        let mut edit = 0;
        with_old_hub_alone(&mut chain, |chain| {
            chain.set(SHOP, &edited);
            chain.count(SHOP, &sales);
            chain.write(SHOP, &stock, Change::Reset);
            chain.run(1_000);
            edit = chain.set(OLD_HUB, &edited);
            chain.delete(OLD_HUB, &deleted);
            chain.count(OLD_HUB, &sales);
            chain.write(OLD_HUB, &stock, Change::Increment(7));
        });
        chain.replace_hub(OLD_HUB, Disk::new(PartitionSet::USER));
        assert_eq!(chain.converge(), Ok(()));
        let is_rescued =
            chain.values(HUB, &edited) == [edit].into() && chain.values(HUB, &deleted).is_empty();
        assert_eq!(is_rescued, fault.is_none());
        if fault.is_none() {
            assert_eq!(
                [chain.sum(HUB, &sales), chain.sum(HUB, &stock)],
                [HUB_AMOUNT + 1, 7]
            );
        }
    }
}

#[test]
fn a_repeated_request_counts_once_if_its_first_count_is_lost_after_the_correction() {
    let mut chain = chain(None);
    let points = key(Collection::Counters, &own_prefix(SHOP), 0, "points");
    with_old_hub_alone(&mut chain, |chain| {
        chain.count_once(OLD_HUB, &points, 1);
        chain.count_once(SHOP, &points, 1);
        chain.run(1_000);
        assert!(chain.write(SHOP, &points, Change::Correct));
    });
    chain.replace_hub(OLD_HUB, Disk::new(PartitionSet::USER));
    assert_eq!(chain.converge(), Ok(()));
    chain.count_once(HUB, &points, 4);
    chain.count_once(SHOP, &points, 4);
    assert_eq!(chain.converge(), Ok(()));
    assert_eq!(chain.sum(OLD_HUB, &points), 2 + 5);
}

#[test]
fn a_reset_that_loses_its_hub_and_its_new_scope_halfway_is_repeated_without_an_alarm() {
    let mut chain = chain(None);
    let products = ["a", "b", "c"].map(|name| key(Collection::Maps, CATALOG, 0, name));
    let prices = products.each_ref().map(|id| chain.set(OLD_HUB, id));
    for name in ["a", "b", "c"] {
        chain.set(SHOP, &own_map(name));
    }
    // This fills the first page, which is applied last.
    let state = key(Collection::Kv, &own_prefix(SHOP), 0, "state");
    chain.write(SHOP, &state, Change::Value(ValueChange::Set(1)));
    assert_eq!(chain.converge(), Ok(()));
    chain.world.cut_off(&[HUB]);
    chain.set_read(OLD_HUB, SHOP, &[]);
    let deadline_ms = chain.world.now_ms + LONG_MS;
    while chain.world.holds(SHOP, &products[0]) {
        assert!(chain.world.step(deadline_ms), "the reset begins");
    }
    chain.replace_hub(OLD_HUB, Disk::new(PartitionSet::USER));
    assert_eq!(chain.converge(), Ok(()));
    assert_eq!(chain.values(SHOP, &products[0]), [prices[0]].into());
    assert_eq!(chain.world.repairs, 0);
}

#[test]
fn a_shop_deletes_nothing_in_a_write_prefix_that_it_gets_from_a_restored_hub() {
    let mut chain = chain(None);
    let points = key(Collection::Maps, "points/", 0, "ann");
    let value = chain.set(OLD_HUB, &points);
    chain.set(SHOP, &own_map("deleted"));
    chain.run(1_000);
    let backup = chain.world.nodes[HUB].disk.clone();
    chain.delete(SHOP, &own_map("deleted"));
    assert_eq!(chain.converge(), Ok(()));
    chain.replace_hub(OLD_HUB, backup);
    chain.add_prefix(OLD_HUB, SHOP, "points/");
    chain.replace_hub(HUB, Disk::new(PartitionSet::USER));
    assert_eq!(chain.converge(), Ok(()));
    assert_eq!(chain.values(SHOP, &points), [value].into());
    assert!(!chain.world.holds(HUB, &own_map("deleted")));
}

/// The shop has an edit of the office, but not the write before it. So its vector does not show
/// the edit. It then changes to a hub without the edit, which gives it new read prefixes.
fn reset_with_unclaimed_edit(edited: &EntityId) -> (Chain, i64) {
    let mut chain = chain(None);
    chain.set(SHOP, edited);
    chain.run(1_000);
    chain.world.cut_off(&[HUB]);
    chain.set(OLD_HUB, &own_map("missed"));
    let office = chain.world.nodes[OLD_HUB].incarnation;
    let last = |chain: &Chain, node: usize| {
        let state = &chain.world.nodes[node].state;
        state.partition(edited.partition()).vector.get(office)
    };
    let after = last(&chain, OLD_HUB);
    let edit = chain.set(OLD_HUB, edited);
    let entity = chain.world.entity(OLD_HUB, edited);
    let cells = entity.cells().map(|(field, cell)| FieldCell {
        field: field.clone(),
        cell: cell.clone(),
    });
    let records = vec![CommitRecord {
        partition: edited.partition(),
        replica: office,
        after,
        upto: last(&chain, OLD_HUB),
        needs: CausalContext::default(),
        entities: vec![EntityCells {
            id: edited.clone(),
            fence: None,
            cells: cells.filter(|new| new.cell.dot.replica == office).collect(),
        }],
    }];
    let clock = chain.world.nodes[OLD_HUB].state.clock();
    // During a pull, a push is stored before the earlier writes.
    let notice = Message::Notice(edited.partition());
    for message in [notice, Message::Push { clock, records }] {
        chain.world.feed(SHOP, Event::Received(office, message));
    }
    chain.world.cut_off(&[OLD_HUB]);
    chain.world.sync(SHOP);
    assert_eq!(chain.values(SHOP, edited), [edit].into());
    assert_eq!(last(&chain, SHOP), Seq::ZERO);

    let offer = key(Collection::Maps, OFFERS, 0, "tea");
    chain.set(HUB, &offer);
    chain.set_read(HUB, SHOP, &[OFFERS]);
    chain.run(2 * LONG_MS);
    assert!(chain.world.holds(SHOP, &offer));
    assert_eq!(chain.values(SHOP, edited), [edit].into());
    (chain, edit)
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_reset_does_not_repeat_an_edit_that_an_absent_hub_has_replaced() {
    let edited = own_map("edited");
    let (mut chain, _) = reset_with_unclaimed_edit(&edited);
    chain.delete(OLD_HUB, &edited);
    assert_eq!(chain.converge(), Ok(()));
    assert_eq!(chain.values(HUB, &edited), BTreeSet::new());
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_shop_rescues_an_unclaimed_edit_once_its_hub_is_lost() {
    let edited = own_map("edited");
    let (mut chain, edit) = reset_with_unclaimed_edit(&edited);
    chain.replace_hub(OLD_HUB, Disk::new(PartitionSet::USER));
    assert_eq!(chain.converge(), Ok(()));
    assert_eq!(chain.values(HUB, &edited), [edit].into());
}

#[test]
fn a_restore_brings_back_nothing_that_a_shop_has_deleted_and_collected() {
    let mut chain = chain(None);
    let [deleted, kept] = ["deleted", "kept"].map(own_map);
    let state = key(Collection::Kv, &own_prefix(SHOP), 0, "state");
    chain.set(SHOP, &deleted);
    chain.write(SHOP, &state, Change::Value(ValueChange::Set(1)));
    chain.run(1_000);
    let backup = chain.world.nodes[HUB].disk.clone();
    chain.delete(SHOP, &deleted);
    chain.write(SHOP, &state, Change::Value(ValueChange::Delete));
    chain.set(SHOP, &kept);
    assert_eq!(chain.converge(), Ok(()));
    assert!(!chain.world.holds(SHOP, &deleted) && !chain.world.holds(SHOP, &state));
    chain.replace_hub(OLD_HUB, backup);
    chain.replace_hub(HUB, Disk::new(PartitionSet::USER));
    assert_eq!(chain.converge(), Ok(()));
    assert!(!chain.world.holds(HUB, &deleted) && !chain.world.holds(HUB, &state));
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_row_that_a_shop_misses_raises_the_alarm_and_comes_back() {
    let mut chain = chain(None);
    chain.world.settings.engine.refresh_period_ms = 2_000;
    chain.world.crash(SHOP);
    chain.world.restart(SHOP);
    chain.run(5_000);
    let order = own_map("order");
    chain.world.fault = Some(Fault::EmptiesPushesToShops);
    let value = chain.set(OLD_HUB, &order);
    chain.run(1_000);
    chain.world.fault = None;
    assert_eq!(chain.values(SHOP, &order), BTreeSet::new());
    chain.world.disturbed = true;
    chain.run(200_000);
    assert!(chain.world.repairs > 0);
    assert_eq!(chain.values(SHOP, &order), [value].into());
    assert_eq!(chain.converge(), Ok(()));
}

#[test]
fn new_read_prefixes_bring_old_data_and_keep_unsent_writes() {
    let mut chain = chain(None);
    let [product, offer] = [CATALOG, OFFERS].map(|prefix| key(Collection::Maps, prefix, 0, "tea"));
    chain.set(HUB, &product);
    let value = chain.set(HUB, &offer);
    chain.run(LONG_MS);
    assert!(!chain.world.holds(SHOP, &ResetMark::id()));
    chain.world.cut_off(&[SHOP]);
    chain.set(SHOP, &own_map("unsent"));
    chain.set_read(HUB, SHOP, &[OFFERS]);
    assert_eq!(chain.converge(), Ok(()));
    assert_eq!(chain.values(SHOP, &offer), [value].into());
    assert!(!chain.world.holds(SHOP, &product));
    assert!(chain.world.holds(SHOP, &ResetMark::id()));
    assert!(!chain.world.holds(HUB, &ResetMark::id()));
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn writes_to_other_scopes_cause_no_pulls() {
    let mut chain = chain(None);
    let pages = chain.world.pages_served;
    for tag in 0..200 {
        chain.set(
            HUBS[tag as usize % 2],
            &key(Collection::Maps, OFFERS, tag % 20, "tea"),
        );
        chain.set(
            SHOPS[1],
            &key(Collection::Maps, &own_prefix(SHOPS[1]), tag, "receipt"),
        );
        chain.run(50);
    }
    let product = key(Collection::Maps, CATALOG, 0, "tea");
    let price = chain.set(HUB, &product);
    chain.run(100);
    assert_eq!(chain.values(SHOP, &product), [price].into());
    chain.run(LONG_MS);
    assert_eq!(chain.world.pages_served, pages);
}
