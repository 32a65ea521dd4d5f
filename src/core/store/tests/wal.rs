//! The write-ahead log: a reused segment, damage, and the cost of small writes.

use std::path::Path;

use grapevine_crdt::raw::{Timestamp, VersionVector};
use grapevine_model::{Claim, Op};
use tempfile::tempdir;

use super::{
    copies::{copy_of, refusal},
    fixture::{TestResult, check_state, get, kv, open, open_wal, options, put, until},
};
use crate::{
    StoreError, StoreOptions, WalEntry,
    files::{
        data::Mark,
        disk::{Disk, FileSystem},
        wal::Wal,
    },
};

/// The number of commits that `data.redb` does not have yet.
const BEHIND: u64 = 4;

/// Makes a commit of about 300 kB. Three of them fill a segment.
fn large_commit(number: u64) -> WalEntry {
    let ids = (0..17_000).map(|key| kv(&format!("{key:016}")));
    WalEntry {
        number,
        clock: Timestamp::from_u64(number),
        ops: vec![Op {
            partition: kv("k").partition(),
            entities: Vec::new(),
            claim: Claim::Collect {
                stable: VersionVector::default(),
                ids: ids.collect(),
            },
        }],
    }
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn old_records_of_a_reused_segment_are_told_from_new_ones() -> TestResult {
    let directory = tempdir()?;
    let path = directory.path().join("wal.log");
    let id = uuid::Uuid::now_v7();
    let mut wal = Wal::new(FileSystem::default().open_wal(&path)?, Some(id))?;
    let mark = |number, chain| Mark {
        number,
        chain,
        clock: Timestamp::ZERO,
    };
    let mut chains = vec![id.as_u128()];
    let mut went_back = false;
    for number in 1..=40_u64 {
        let applied = number.saturating_sub(BEHIND);
        let before = *chains.last().ok_or("there is a first chain")?;
        chains.push(wal.append(&large_commit(number), before, applied)?);
        drop(wal);
        wal = open_wal(directory.path())?;
        let positions: Vec<_> = wal.record_index();
        let live = positions.iter().filter(|(number, _)| *number > applied);
        went_back |= !live.is_sorted_by_key(|(_, offset)| offset);
        let mut replayed = Vec::new();
        let chain = chains[usize::try_from(applied)?];
        wal.replay(&mark(applied, chain), |commit, _| {
            replayed.push(commit.number);
            Ok(())
        })?;
        assert!(replayed.into_iter().eq(applied + 1..=number));
    }
    assert!(went_back, "the log must go back to its first segments");
    assert!(path.metadata()?.len() < 5 * 1024 * 1024);
    Ok(())
}

/// Flips one bit of a file.
fn flip(path: &Path, offset: usize) -> std::io::Result<()> {
    let mut bytes = std::fs::read(path)?;
    bytes[offset] ^= 1;
    std::fs::write(path, bytes)
}

/// The marker, the number, the length, the chain before, the chain, the first and a later byte of
/// the commit.
const PARTS_OF_A_RECORD: [usize; 7] = [3, 23, 27, 30, 59, 60, 100];

#[tokio::test]
async fn a_flipped_bit_in_any_part_of_a_record_is_found() -> TestResult {
    let directory = tempdir()?;
    let store = open(StoreOptions {
        idle_apply_after_ms: 3_600_000,
        ..options(directory.path())
    })?;
    for number in 1..=3 {
        put(&store, &format!("k{number}"), b"v").await?;
    }
    let found = open_wal(copy_of(directory.path())?.path())?.record_index();
    let [_, (2, second), (3, last)] = found[..] else {
        panic!("{found:?}");
    };
    for part in PARTS_OF_A_RECORD {
        // Later commits show that this one was acknowledged.
        let copy = copy_of(directory.path())?;
        flip(&copy.path().join("wal.log"), second + part)?;
        match refusal(copy.path())? {
            StoreError::WalGap {
                expected: 2,
                found: 3,
                offset,
            } => assert_eq!(offset, second),
            other => panic!("{part}: {other}"),
        }
        // The last record looks like one whose write was interrupted.
        let copy = copy_of(directory.path())?;
        flip(&copy.path().join("wal.log"), last + part)?;
        for key in ["new", "newer"] {
            let store = open(options(copy.path()))?;
            let snapshot = store.snapshot();
            check_state(&*snapshot, snapshot.state());
            assert!(get(&snapshot, "k2").is_some());
            assert!(get(&snapshot, "k3").is_none());
            put(&store, key, b"v").await?;
            store.close().await;
        }
        let store = open(options(copy.path()))?;
        assert!(get(&store.snapshot(), "new").is_some());
    }
    Ok(())
}

#[tokio::test]
async fn a_damaged_header_of_the_wal_is_refused() -> TestResult {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    put(&store, "k", b"v").await?;
    store.close().await;
    for offset in [0, 9, 30, 50] {
        let copy = copy_of(directory.path())?;
        flip(&copy.path().join("wal.log"), offset)?;
        let why = refusal(copy.path())?;
        assert!(matches!(why, StoreError::WalHeader), "{offset}: {why}");
    }
    Ok(())
}

#[tokio::test]
async fn few_writes_stay_in_the_wal_until_they_are_worth_a_flush() -> TestResult {
    let directory = tempdir()?;
    let store = open(StoreOptions {
        idle_apply_after_ms: 0,
        ..StoreOptions::new(directory.path(), super::hooks::STORE_HOOKS)
    })?;
    for number in 0..100 {
        put(&store, &format!("k{number}"), &[1; 100]).await?;
    }
    assert_eq!(store.stats().applied_batches, 0);
    let crashed = copy_of(directory.path())?;
    assert!(get(&open(options(crashed.path()))?.snapshot(), "k99").is_some());
    for number in 0..8 {
        put(&store, &format!("large {number}"), &vec![1; 1024 * 1024]).await?;
    }
    until(|| store.stats().applied_batches == 1).await;
    Ok(())
}

/// Only a file system with large folios can fail this test.
#[cfg(target_os = "linux")]
#[test]
fn an_isolated_write_makes_few_pages_dirty() -> TestResult {
    let written = || -> Option<u64> {
        let counts = std::fs::read_to_string("/proc/thread-self/io").ok()?;
        let mut lines = counts.lines();
        let bytes = lines.find_map(|line| line.strip_prefix("write_bytes: "));
        bytes?.parse().ok()
    };
    let directory = tempdir()?;
    let file = FileSystem::default().open_wal(&directory.path().join("wal.log"))?;
    file.write(0, &vec![0; 2 * 1024 * 1024])?;
    file.sync_data()?;
    // The pause is the input of this test.
    std::thread::sleep(std::time::Duration::from_millis(100));
    let before = written();
    file.write(1024 * 1024, &[1; 300])?;
    file.sync_data()?;
    if let Some((before, after)) = before.zip(written()) {
        assert!(after - before <= 128 * 1024, "{} bytes", after - before);
    }
    Ok(())
}
