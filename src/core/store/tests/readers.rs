//! Readers that run next to the writer and the flusher. A row that was visible once stays visible.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use tempfile::tempdir;

use super::fixture::{TestResult, get, kv, open, options, put, range, rows, until, visible_value};
use crate::{PrefetchedEntity, Rows, Store, StoreOptions, Table, WriteMode, row_format};

const KEYS: usize = 8;

/// Reads until `stop` is set. No value may be older than the last one that was acknowledged before
/// the snapshot, or than the last one that this reader saw.
fn read(store: &Store, acknowledged: &[AtomicU64], stop: &AtomicBool) {
    let mut seen = [0; KEYS];
    while !stop.load(Ordering::Relaxed) {
        for (index, last) in seen.iter_mut().enumerate() {
            let least = acknowledged[index].load(Ordering::SeqCst);
            let snapshot = store.snapshot();
            let key = format!("k{index}");
            let value = get(&snapshot, &key).map_or(0, |bytes| {
                u64::from_be_bytes(bytes.try_into().expect("eight bytes"))
            });
            assert!(
                value >= least,
                "{key} is {value}, but {least} was acknowledged"
            );
            assert!(value >= *last, "{key} went back from {last} to {value}");
            *last = value;
            let partition = kv(&key).partition();
            let row = row_format::entity_key(partition, &kv(&key));
            let end = row_format::partition_end(partition);
            let scanned = range(&*snapshot, Table::Entities, &row, false, &end);
            let first = scanned.first().map(|(_, _, value)| value.clone());
            let got = snapshot
                .get(Table::Entities, &row)
                .expect("the row can be read");
            assert_eq!(first, got.map(|value| value.to_vec()), "scan and get");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_row_stays_visible_while_it_moves_to_data_redb() -> TestResult {
    let directory = tempdir()?;
    let store = open(StoreOptions {
        batch_rows: 10,
        ..options(directory.path())
    })?;
    let acknowledged: Arc<[AtomicU64]> = (0..KEYS).map(|_| AtomicU64::new(0)).collect();
    let stop = Arc::new(AtomicBool::new(false));
    let readers: Vec<_> = (0..2)
        .map(|_| {
            let store = store.clone();
            let acknowledged = acknowledged.clone();
            let stop = stop.clone();
            std::thread::spawn(move || read(&store, &acknowledged, &stop))
        })
        .collect();
    let writers: Vec<_> = (0..KEYS)
        .map(|index| {
            let store = store.clone();
            let acknowledged = acknowledged.clone();
            tokio::spawn(async move {
                for value in 1..=150u64 {
                    put(&store, &format!("k{index}"), &value.to_be_bytes()).await?;
                    acknowledged[index].store(value, Ordering::SeqCst);
                }
                Ok::<_, crate::WriteError<String>>(())
            })
        })
        .collect();
    for writer in writers {
        writer.await??;
    }
    stop.store(true, Ordering::Relaxed);
    for reader in readers {
        reader.join().map_err(|_| "a reader saw an old value")?;
    }
    assert!(store.stats().applied_batches > 10);
    Ok(())
}

#[tokio::test]
async fn a_snapshot_never_changes() -> TestResult {
    let directory = tempdir()?;
    let store = open(StoreOptions {
        batch_rows: 5,
        ..options(directory.path())
    })?;
    let mut retained = Vec::new();
    for round in 0..40u8 {
        put(&store, &format!("k{}", round % 3), &[round]).await?;
        let snapshot = store.snapshot();
        retained.push((rows(&*snapshot), snapshot));
    }
    for (before, snapshot) in retained {
        assert_eq!(rows(&*snapshot), before);
    }
    Ok(())
}

/// Returns the value of the key `k` that a write sees after it has got `entity`.
async fn value_after_offer(store: &Store, entity: PrefetchedEntity) -> Option<Vec<u8>> {
    let written = store.write_batch(WriteMode::Queued, |batch| {
        batch.offer(entity);
        batch.write(&kv("k"), |edit| {
            Ok::<_, String>((Vec::new(), visible_value(edit.entity)))
        })
    });
    written
        .await
        .expect("the store is open")
        .expect("the row can be read")
}

#[tokio::test]
async fn a_write_ignores_a_prefetched_entity_that_has_changed() -> TestResult {
    let directory = tempdir()?;
    let store = open(options(directory.path()))?;
    let prefetch = || store.snapshot().prefetch_entity(&kv("k"), store.hooks());
    let is_flushed = || store.snapshot().memtable_rows() == 0;
    put(&store, "k", &[1]).await?;
    until(is_flushed).await;
    let [first, second, third] = [(); 3].map(|()| prefetch().expect("the row is flushed"));
    assert!(store.snapshot().is_current(&first));
    assert_eq!(value_after_offer(&store, first).await, Some(vec![1]));
    put(&store, "k", &[2]).await?;
    assert_eq!(value_after_offer(&store, second).await, Some(vec![2]));
    until(is_flushed).await;
    assert_eq!(value_after_offer(&store, third).await, Some(vec![2]));
    Ok(())
}
