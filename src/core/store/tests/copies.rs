//! Files that do not belong together: copies of two moments, files of two stores, or a single file.
//! The store either opens in a sound state, or refuses the files with a specific error.

use std::path::Path;

use redb::{Database, TableDefinition};
use tempfile::{TempDir, tempdir};

use super::fixture::{
    SetClock, TestResult, check_state, copy_files, get, open, open_wal, options, put,
};
use crate::{Store, StoreError, StoreOptions};

/// Some of these values fill a segment of the write-ahead log.
const VALUE: &[u8] = &[7; 60_000];

fn tiny_batches(directory: &Path) -> StoreOptions {
    StoreOptions {
        batch_rows: 30,
        ..options(directory)
    }
}

/// Opens `directory`, makes `writes` writes with keys that begin with `name`, and closes it.
async fn live(directory: &Path, name: &str, writes: u64) -> TestResult {
    let store = open(tiny_batches(directory))?;
    for number in 0..writes {
        put(&store, &format!("{name}{number}"), VALUE).await?;
    }
    store.close().await;
    Ok(())
}

pub(super) fn copy_of(directory: &Path) -> Result<TempDir, std::io::Error> {
    let copy = tempdir()?;
    copy_files(directory, copy.path())?;
    Ok(copy)
}

/// Creates a directory with the write-ahead log of one store and the data of another.
fn mixed(wal: &Path, data: &Path) -> Result<TempDir, std::io::Error> {
    let mixed = tempdir()?;
    std::fs::copy(wal.join("wal.log"), mixed.path().join("wal.log"))?;
    std::fs::copy(data.join("data.redb"), mixed.path().join("data.redb"))?;
    Ok(mixed)
}

fn wal_numbers(directory: &Path) -> Result<Vec<u64>, Box<dyn std::error::Error>> {
    let found = open_wal(directory)?.record_index();
    Ok(found.into_iter().map(|(number, _)| number).collect())
}

fn remove_commits(directory: &Path, remove: impl Fn(u64) -> bool) -> TestResult {
    let found = open_wal(directory)?.record_index();
    let path = directory.join("wal.log");
    let mut bytes = std::fs::read(&path)?;
    for (number, offset) in found {
        if remove(number) {
            bytes[offset..offset + 16].fill(0);
        }
    }
    Ok(std::fs::write(path, bytes)?)
}

pub(super) fn refusal(directory: &Path) -> Result<StoreError, String> {
    match Store::open(options(directory), SetClock::at(1)) {
        Ok(_) => Err("the store must not open".to_owned()),
        Err(error) => Ok(error),
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn copies_of_different_moments_are_refused_or_open_in_a_sound_state() -> TestResult {
    let directory = tempdir()?;
    let mut copies = Vec::new();
    for moment in 0..4 {
        live(directory.path(), &format!("m{moment}-"), 25).await?;
        copies.push(copy_of(directory.path())?);
    }
    let mut refused = 0;
    for (wal_at, wal) in copies.iter().enumerate() {
        for (data_at, data) in copies.iter().enumerate() {
            let mixed = mixed(wal.path(), data.path())?;
            match Store::open(options(mixed.path()), SetClock::at(1)) {
                Err(StoreError::WalGap {
                    expected, found, ..
                }) => {
                    assert!(wal_at > data_at && found > expected);
                    refused += 1;
                }
                Err(other) => panic!("{other}"),
                Ok(store) => {
                    let snapshot = store.snapshot();
                    check_state(&*snapshot, snapshot.state());
                    for moment in 0..=data_at {
                        let key = format!("m{moment}-24");
                        assert!(get(&snapshot, &key).is_some(), "{key} is in data.redb");
                    }
                    put(&store, "after", b"v").await?;
                    store.close().await;
                    let store = open(options(mixed.path()))?;
                    assert!(get(&store.snapshot(), "after").is_some());
                }
            }
        }
    }
    assert!(refused > 0);
    Ok(())
}

#[tokio::test]
async fn files_of_two_diverged_copies_are_refused() -> TestResult {
    let first = tempdir()?;
    live(first.path(), "common", 10).await?;
    let second = copy_of(first.path())?;
    live(first.path(), "first", 10).await?;
    live(second.path(), "second", 10).await?;
    // Both write-ahead logs continue after the common mark. The data of the first store ends at the
    // same number as the log of the second.
    let mix = mixed(second.path(), first.path())?;
    let why = refusal(mix.path())?;
    assert!(matches!(why, StoreError::Diverged { commit: 20 }), "{why}");
    live(second.path(), "more", 5).await?;
    let mix = mixed(second.path(), first.path())?;
    let why = refusal(mix.path())?;
    assert!(
        matches!(why, StoreError::Diverged { .. } | StoreError::WalGap { .. }),
        "{why}"
    );
    Ok(())
}

#[tokio::test]
async fn commit_numbers_continue_after_the_wal_was_emptied() -> TestResult {
    let directory = tempdir()?;
    live(directory.path(), "a", 40).await?;
    let last = *wal_numbers(directory.path())?
        .last()
        .ok_or("the last commit must stay in the log")?;
    assert_eq!(last, 40);
    remove_commits(directory.path(), |_| true)?;
    live(directory.path(), "b", 1).await?;
    assert_eq!(wal_numbers(directory.path())?, [41]);
    Ok(())
}

#[tokio::test]
async fn the_wal_uses_its_segments_again() -> TestResult {
    let directory = tempdir()?;
    live(directory.path(), "a", 150).await?;
    live(directory.path(), "b", 10).await?;
    let numbers = wal_numbers(directory.path())?;
    assert!(numbers.len() < 100, "{} commits", numbers.len());
    assert_eq!(numbers.last(), Some(&160));
    Ok(())
}

#[tokio::test]
async fn a_missing_commit_between_the_files_is_refused() -> TestResult {
    let directory = tempdir()?;
    let store = open(StoreOptions {
        idle_apply_after_ms: 3_600_000,
        ..options(directory.path())
    })?;
    for number in 0..5 {
        put(&store, &format!("k{number}"), b"v").await?;
    }
    for (removed, expected, found) in [(1, 1, 2), (3, 3, 4)] {
        let copy = copy_of(directory.path())?;
        remove_commits(copy.path(), |number| number == removed)?;
        match refusal(copy.path())? {
            StoreError::WalGap {
                expected: should,
                found: is,
                ..
            } => assert_eq!((should, is), (expected, found)),
            other => panic!("{other}"),
        }
        // A refusal changes no file.
        assert!(matches!(refusal(copy.path())?, StoreError::WalGap { .. }));
    }
    Ok(())
}

#[tokio::test]
async fn a_file_of_another_store_is_refused() -> TestResult {
    let first = tempdir()?;
    let second = tempdir()?;
    live(first.path(), "a", 3).await?;
    live(second.path(), "b", 3).await?;
    let mixed = mixed(first.path(), second.path())?;
    assert!(matches!(
        refusal(mixed.path())?,
        StoreError::ForeignFile { .. }
    ));
    Ok(())
}

#[tokio::test]
async fn a_missing_file_is_reported_and_not_created() -> TestResult {
    for (name, other) in [("wal.log", "data.redb"), ("data.redb", "wal.log")] {
        let directory = tempdir()?;
        live(directory.path(), "a", 3).await?;
        std::fs::remove_file(directory.path().join(name))?;
        match refusal(directory.path())? {
            StoreError::FileMissing { missing, present } => {
                assert_eq!((missing, present), (name, other));
            }
            error => panic!("{error}"),
        }
        assert!(!directory.path().join(name).exists());
    }
    Ok(())
}

#[tokio::test]
async fn a_table_of_a_later_version_is_refused() -> TestResult {
    let directory = tempdir()?;
    live(directory.path(), "a", 3).await?;
    let database = Database::open(directory.path().join("data.redb"))?;
    let transaction = database.begin_write()?;
    transaction.open_table(TableDefinition::<u64, u64>::new("slots_v1"))?;
    transaction.commit()?;
    drop(database);
    match refusal(directory.path())? {
        StoreError::UnknownTable { file, table } => {
            assert_eq!((file, table.as_str()), ("data.redb", "slots_v1"));
        }
        error => panic!("{error}"),
    }
    Ok(())
}

#[tokio::test]
async fn a_directory_of_a_newer_version_is_refused_and_not_changed() -> TestResult {
    let directory = tempdir()?;
    live(directory.path(), "a", 3).await?;
    let path = directory.path().join("wal.log");
    let mut wal = std::fs::read(&path)?;
    wal[b"GRAPEWAL".len()] += 1;
    std::fs::write(&path, &wal)?;
    let why = refusal(directory.path())?;
    assert!(matches!(why, StoreError::NewerVersion(_)), "{why}");
    assert!(std::fs::read(&path)? == wal);
    Ok(())
}
