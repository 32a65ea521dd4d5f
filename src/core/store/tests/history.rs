//! The history of contacts: its limits, and its replay after a crash.

use grapevine_crdt::raw::LwwMapView;
use grapevine_model::{Attributes, Collection, EntityId, StoreHooks};
use tempfile::tempdir;

use super::fixture::{SetClock, TestResult, copy_files, open, options, rows};
use crate::{HistoryLimits, Rows, Store, StoreOptions, Table, WriteError, WriteMode, read_history};

const NOW_MS: u64 = 1_000_000;

fn contact(key: &str) -> EntityId {
    EntityId::new(Collection::Contacts, key).expect("a valid key")
}

pub(super) async fn name(store: &Store, key: &str, name: &str) -> Result<(), WriteError<String>> {
    let name = name.to_owned();
    store
        .write(WriteMode::Queued, contact(key), move |edit| {
            let map = LwwMapView::new(edit.entity);
            let cells = map.set("name", name.as_bytes(), edit.dot, edit.time);
            Ok((cells, ()))
        })
        .await
}

fn count(rows: &impl Rows, table: Table) -> usize {
    let mut count = 0;
    let counted = rows.scan(table.full_range(), &mut |_, _| {
        count += 1;
        std::ops::ControlFlow::Continue(())
    });
    counted.expect("rows can be read");
    count
}

fn limited(options: StoreOptions, versions: usize, age_ms: u64) -> StoreOptions {
    StoreOptions {
        history: HistoryLimits { versions, age_ms },
        ..options
    }
}

#[tokio::test]
async fn the_history_of_a_contact_has_a_limited_length() -> TestResult {
    let directory = tempdir()?;
    let store = open(limited(options(directory.path()), 3, 1_000_000))?;
    for number in 0..20 {
        name(&store, "ada", &format!("Ada {number}")).await?;
        name(&store, "ada2", &format!("Ada {number}")).await?;
    }
    let snapshot = store.snapshot();
    let remembered = read_history::<Attributes>(&*snapshot, &contact("ada"))?;
    assert_eq!(remembered.len(), 3);
    assert!(remembered.is_sorted_by(|newer, older| newer.0 > older.0));
    assert_eq!(count(&*snapshot, Table::History), 6);
    assert_eq!(count(&*snapshot, Table::HistoryTimes), 6);
    Ok(())
}

/// Nobody edits these contacts any more, so writes to other contacts must delete their old
/// versions.
#[tokio::test]
async fn writes_to_other_contacts_delete_expired_versions() -> TestResult {
    let directory = tempdir()?;
    let old = limited(options(directory.path()), 20, 1_000);
    let store = open(old.clone())?;
    for key in ["a", "b", "c", "d", "e"] {
        name(&store, key, "once").await?;
        name(&store, key, "twice").await?;
    }
    assert_eq!(count(&*store.snapshot(), Table::History), 5);
    store.close().await;
    let later = SetClock::at(NOW_MS + 10_000);
    let store = Store::open(old, later)?;
    for number in 0..5 {
        name(&store, "z", &format!("{number}")).await?;
    }
    let snapshot = store.snapshot();
    // The first write creates `z` and stores no version. The second began before the old versions
    // expired.
    assert_eq!(
        read_history::<Attributes>(&*snapshot, &contact("z"))?.len(),
        4
    );
    assert_eq!(count(&*snapshot, Table::History), 4);
    assert_eq!(count(&*snapshot, Table::HistoryTimes), 4);
    Ok(())
}

#[tokio::test]
async fn writes_with_a_clock_that_is_ahead_delete_no_fresh_versions() -> TestResult {
    const DAY_MS: u64 = 86_400_000;
    let directory = tempdir()?;
    let options = limited(options(directory.path()), 20, DAY_MS);
    let store = open(options.clone())?;
    name(&store, "ada", "once").await?;
    name(&store, "ada", "twice").await?;
    store.close().await;
    let store = Store::open(options, SetClock::at(NOW_MS + 2 * DAY_MS))?;
    store.confirmed_clock().set_peers(crate::ClockPeers::Hubs);
    store.confirmed_clock().confirm(NOW_MS);
    name(&store, "bob", "once").await?;
    name(&store, "bob", "twice").await?;
    assert_eq!(count(&*store.snapshot(), Table::History), 2);
    Ok(())
}

#[tokio::test]
async fn the_history_is_the_same_after_a_crash() -> TestResult {
    let directory = tempdir()?;
    let copy = tempdir()?;
    let never_idle = StoreOptions {
        idle_apply_after_ms: 3_600_000,
        ..limited(options(directory.path()), 3, 1_000_000)
    };
    let store = open(never_idle)?;
    for number in 0..10 {
        for key in ["ada", "bob"] {
            name(&store, key, &format!("{key} {number}")).await?;
        }
    }
    assert_eq!(store.stats().applied_batches, 0);
    copy_files(directory.path(), copy.path())?;
    let crashed = open(limited(options(copy.path()), 3, 1_000_000))?;
    assert_eq!(rows(&*store.snapshot()), rows(&*crashed.snapshot()));
    assert_eq!(
        read_history::<Attributes>(&*crashed.snapshot(), &contact("ada"))?.len(),
        3
    );
    Ok(())
}

#[tokio::test]
async fn a_limit_of_zero_versions_turns_the_history_off() -> TestResult {
    let directory = tempdir()?;
    let store = open(limited(options(directory.path()), 0, 1_000_000))?;
    name(&store, "ada", "Ada").await?;
    name(&store, "ada", "Ada Lovelace").await?;
    assert_eq!(count(&*store.snapshot(), Table::History), 0);
    Ok(())
}

#[tokio::test]
async fn a_change_that_the_hook_cannot_record_ends_the_history_of_that_entity() -> TestResult {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    for key in ["ada", "bob"] {
        name(&store, key, "once").await?;
        name(&store, key, "twice").await?;
    }
    store.close().await;
    let store = open(StoreOptions::new(directory.path(), StoreHooks::CORE))?;
    name(&store, "ada", "three times").await?;
    let snapshot = store.snapshot();
    assert_eq!(
        read_history::<Attributes>(&*snapshot, &contact("ada"))?.len(),
        0
    );
    assert_eq!(
        read_history::<Attributes>(&*snapshot, &contact("bob"))?.len(),
        1
    );
    assert_eq!(count(&*snapshot, Table::HistoryTimes), 1);
    Ok(())
}

#[tokio::test]
async fn a_prefetched_history_is_outdated_after_one_of_its_versions_has_expired() -> TestResult {
    let directory = tempdir()?;
    let mut options = limited(options(directory.path()), 20, 1_000);
    // A flush would outdate all prefetched rows.
    options.idle_apply_bytes = usize::MAX;
    let store = open(options.clone())?;
    name(&store, "ada", "once").await?;
    name(&store, "ada", "twice").await?;
    store.close().await;
    let store = Store::open(options, SetClock::at(NOW_MS + 10_000))?;
    let ada = store
        .snapshot()
        .prefetch_entity(&contact("ada"), store.hooks());
    let ada = ada.expect("the row is short");
    name(&store, "z", "once").await?;
    assert!(store.snapshot().is_current(&ada));
    for number in 0..4 {
        name(&store, "z", &format!("{number}")).await?;
    }
    assert!(!store.snapshot().is_current(&ada));
    Ok(())
}
