//! Clean closes, crashes and starts: acknowledged writes survive, and every start begins a new
//! incarnation.

use tempfile::tempdir;

use super::fixture::{
    SetClock, TestResult, check_state, copy_files, get, open, options, put, rows, until,
};
use crate::{Store, StoreError, StoreOptions};

#[tokio::test]
async fn acknowledged_writes_survive_a_clean_close() -> TestResult {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    for number in 0..100 {
        put(&store, &format!("k{number}"), b"v").await?;
    }
    let before = store.snapshot();
    let stored = rows(&*before);
    let state = before.state().clone();
    drop(before);
    store.close().await;
    let store = open(options(directory.path()))?;
    assert_eq!(store.identity().boots, 2);
    let after = store.snapshot();
    assert_eq!(rows(&*after), stored);
    assert_eq!(*after.state(), state);
    check_state(&*after, after.state());
    Ok(())
}

#[tokio::test]
async fn acknowledged_writes_survive_a_crash() -> TestResult {
    for batch_rows in [1, 7, 64_000] {
        let directory = tempdir()?;
        let copy = tempdir()?;
        let never_idle = StoreOptions {
            idle_apply_after_ms: 3_600_000,
            ..options(directory.path())
        };
        let store = open(never_idle)?;
        for number in 0..100 {
            put(&store, &format!("k{}", number % 7), b"v").await?;
        }
        assert_eq!(store.stats().applied_batches, 0);
        copy_files(directory.path(), copy.path())?;
        // The log may hold more than one batch of the store that replays it.
        let crashed = open(StoreOptions {
            batch_rows,
            ..options(copy.path())
        })?;
        let before = store.snapshot();
        let after = crashed.snapshot();
        assert_eq!(rows(&*before), rows(&*after));
        assert_eq!(before.state(), after.state());
        check_state(&*after, after.state());
    }
    Ok(())
}

/// The flusher must be idle during the copy. Otherwise the copied files do not show a single
/// moment.
#[tokio::test]
async fn the_mark_of_data_redb_fits_its_rows() -> TestResult {
    let directory = tempdir()?;
    let copy = tempdir()?;
    let store = open(StoreOptions {
        batch_rows: 20,
        idle_apply_after_ms: 3_600_000,
        ..options(directory.path())
    })?;
    for round in 0..10 {
        let mut applied = store.stats().applied_batches;
        while store.stats().applied_batches == applied {
            put(&store, &format!("k{}", applied % 5), &[round]).await?;
        }
        // The flusher may be writing another batch. Wait until it has nothing to do.
        until(|| {
            let now = store.stats().applied_batches;
            core::mem::replace(&mut applied, now) == now
        })
        .await;
        copy_files(directory.path(), copy.path())?;
        let crashed = open(options(copy.path()))?;
        let before = store.snapshot();
        let after = crashed.snapshot();
        assert_eq!(rows(&*before), rows(&*after));
        assert_eq!(before.state(), after.state());
        crashed.close().await;
    }
    Ok(())
}

#[tokio::test]
async fn a_second_store_in_the_same_directory_is_refused() -> TestResult {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    let second = Store::open(options(directory.path()), SetClock::at(1));
    match second {
        Err(StoreError::InUse { directory: named }) => assert_eq!(named, directory.path()),
        other => panic!("the second store must be refused: {other:?}"),
    }
    store.close().await;
    open(options(directory.path()))?.close().await;
    Ok(())
}

#[tokio::test]
async fn a_dropped_store_releases_its_directory() -> TestResult {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    put(&store, "k", b"v").await?;
    drop(store);
    let mut again = None;
    until(|| {
        again = Store::open(options(directory.path()), SetClock::at(1)).ok();
        again.is_some()
    })
    .await;
    let again = again.ok_or("the store must open")?;
    assert_eq!(get(&again.snapshot(), "k").as_deref(), Some(&b"v"[..]));
    Ok(())
}

#[tokio::test]
async fn every_start_writes_under_a_new_replica_id() -> TestResult {
    let directory = tempdir()?;
    let mut replicas = std::collections::BTreeSet::new();
    for boot in 1..=4 {
        let store = open(options(directory.path()))?;
        assert_eq!(store.identity().boots, boot);
        assert_eq!(
            store.replica(),
            None,
            "an incarnation begins with its first write"
        );
        put(&store, "k", b"v").await?;
        let replica = store.replica().ok_or("the incarnation has a replica id")?;
        put(&store, "k", b"w").await?;
        assert_eq!(store.replica(), Some(replica));
        assert!(replicas.insert(replica));
        store.close().await;
    }
    Ok(())
}

#[tokio::test]
async fn write_times_rise_although_the_wall_clock_goes_back() -> TestResult {
    let directory = tempdir()?;
    let copy = tempdir()?;
    let store = Store::open(options(directory.path()), SetClock::at(5_000_000))?;
    let first = put(&store, "k", b"late").await?;
    // The clock comes once from the write-ahead log and once from `data.redb`.
    copy_files(directory.path(), copy.path())?;
    store.close().await;
    for directory in [copy.path(), directory.path()] {
        let store = Store::open(options(directory), SetClock::at(1_000))?;
        assert!(store.snapshot().state().clock() >= first);
        let second = put(&store, "k", b"early").await?;
        assert!(second > first);
        assert_eq!(get(&store.snapshot(), "k").as_deref(), Some(&b"early"[..]));
        store.close().await;
    }
    Ok(())
}

#[tokio::test]
async fn a_directory_opens_after_a_crash_during_file_creation() -> TestResult {
    // Until the header of a file is written, the file has its first length and contains only zeros.
    for (name, length) in [("wal.log", 4_096), ("data.redb", 8_192)] {
        let directory = tempdir()?;
        if name == "data.redb" {
            open(options(directory.path()))?.close().await;
        }
        std::fs::write(directory.path().join(name), vec![0; length])?;
        let store = open(options(directory.path()))?;
        put(&store, "k", b"v").await?;
        store.close().await;
    }
    Ok(())
}
