//! Power failures: changes that were not synced survive only in part, in another order, or torn.
//!
//! A store works on a disk in memory. The disk records what a power failure would leave at every
//! sync, and at some of the writes between. The test opens another store from each such image. That
//! store must be sound and have every write that was acknowledged before the moment. During its
//! start, the power fails again.

mod disk;
mod medium;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, mpsc},
    thread,
    time::{Duration, Instant},
};

use rand::{RngExt, SeedableRng, rngs::Xoshiro256PlusPlus};
use tempfile::tempdir;

use self::disk::{CrashDisk, Image, Known, Ledger, Sink};
use super::fixture::{SetClock, TestResult, check_state, get, options, put, rows};
use crate::{Store, StoreOptions};

/// The time after which the test has seen enough crashes. `CRASH_SECONDS` sets another one.
const ENOUGH_AFTER: Duration = Duration::from_secs(2);

const CLIENTS: u64 = 4;
const KEYS_OF_A_CLIENT: u64 = 6;

fn tiny(directory: &std::path::Path) -> StoreOptions {
    StoreOptions {
        cache_bytes: 1024 * 1024,
        batch_rows: 24,
        idle_apply_after_ms: 1,
        reopen_period_ms: 1,
        ..options(directory)
    }
}

fn value(number: u64, padding: usize) -> Vec<u8> {
    let mut value = number.to_le_bytes().to_vec();
    value.resize(8 + padding, number.to_le_bytes()[0]);
    value
}

/// Returns the number in a value, and checks that every byte is as it was written.
fn number(bytes: &[u8]) -> u64 {
    let (number, padding) = bytes.split_first_chunk().expect("eight bytes");
    let number = u64::from_le_bytes(*number);
    assert!(padding.iter().all(|byte| *byte == number.to_le_bytes()[0]));
    number
}

/// Opens the files that a crash has left and checks them. During the start, up to `again` further
/// crashes are checked in the same way.
fn check(image: Image, seed: u64, again: usize) {
    let directory = tempdir().expect("a temporary directory");
    let Image { files, ledger } = image;
    for name in files.keys() {
        std::fs::write(directory.path().join(name), b"").expect("the file can be created");
    }
    let shared = Arc::new(Mutex::new(ledger.clone()));
    let disk = CrashDisk::new(seed, files, shared, Sink::Keep(Vec::new(), again));
    let options = tiny(directory.path());
    let open = || {
        Store::open_on(
            options.clone(),
            SetClock::at(1_000_000),
            Box::new(disk.clone()),
        )
        .unwrap_or_else(|error| panic!("the store cannot be opened after the crash: {error}"))
    };
    let sound = |store: &Store| {
        let snapshot = store.snapshot();
        check_state(&*snapshot, snapshot.state());
        for (key, known) in &ledger {
            let stored = get(&snapshot, key).map_or(0, |bytes| number(&bytes));
            assert!(
                (known.acknowledged..=known.tried).contains(&stored),
                "{key} holds {stored}, not {known:?}"
            );
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .expect("the runtime starts");
    let store = open();
    sound(&store);
    let images = disk.retained();
    runtime.block_on(async {
        put(&store, "after", b"v")
            .await
            .expect("the store accepts writes");
        store.close().await;
        let store = open();
        sound(&store);
        assert_eq!(get(&store.snapshot(), "after").as_deref(), Some(&b"v"[..]));
        assert_ne!(rows(&*store.snapshot()), []);
        store.close().await;
    });
    for image in images {
        check(image, seed + 1, 0);
    }
}

fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Writes to a store and checks the image of each crash, until the time is up. One of
/// `failing_syncs` syncs fails.
async fn crash_again_and_again(failing_syncs: u32) -> TestResult {
    let seed = env_number("CRASH_SEED").unwrap_or(1);
    let enough_after = env_number("CRASH_SECONDS").map_or(ENOUGH_AFTER, Duration::from_secs);
    eprintln!("CRASH_SEED={seed}");
    let directory = tempdir()?;
    let ledger: Arc<Mutex<Ledger>> = Arc::default();
    let (sender, images) = mpsc::sync_channel(2);
    let checker = thread::spawn(move || {
        let began = Instant::now();
        let mut crashes: u64 = 0;
        for image in images {
            crashes += 1;
            check(image, seed ^ crashes, 1);
            if began.elapsed() > enough_after {
                break;
            }
        }
        crashes
    });
    let sink = Sink::Checker(sender);
    let disk = CrashDisk::new(seed, BTreeMap::new(), ledger.clone(), sink);
    let store = Store::open_on(
        tiny(directory.path()),
        SetClock::at(1_000_000),
        Box::new(disk.clone()),
    )?;
    disk.fail_syncs(failing_syncs);
    let checker = Arc::new(checker);
    let clients: Vec<_> = (0..CLIENTS)
        .map(|client| {
            let store = store.clone();
            let ledger = ledger.clone();
            let checker = checker.clone();
            let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed + client);
            tokio::spawn(async move {
                let mut written = 0;
                while !checker.is_finished() {
                    written += 1;
                    let key = format!("{client}-{}", rng.random_range(0..KEYS_OF_A_CLIENT));
                    let known = |ledger: &Mutex<Ledger>, acknowledged: bool| {
                        let mut ledger = ledger
                            .lock()
                            .expect("no thread panics while it holds the lock");
                        let known = ledger.entry(key.clone()).or_default();
                        known.tried = written;
                        if acknowledged {
                            known.acknowledged = written;
                        }
                    };
                    known(&ledger, false);
                    let padding = rng.random_range(0..3_000);
                    match put(&store, &key, &value(written, padding)).await {
                        Ok(_) => known(&ledger, true),
                        Err(error) => assert!(failing_syncs > 0, "{error}"),
                    }
                }
            })
        })
        .collect();
    for client in clients {
        client.await?;
    }
    store.close().await;
    let checker = Arc::into_inner(checker).ok_or("all clients have ended")?;
    match checker.join() {
        Ok(crashes) => eprintln!("{crashes} crashes"),
        Err(panic) => std::panic::resume_unwind(panic),
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_a_crash_at_any_sync() -> TestResult {
    crash_again_and_again(0).await
}

/// After a failed sync, some kernels return data that the disk does not have and never writes.
#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_a_failed_sync_that_the_kernel_forgets() -> TestResult {
    crash_again_and_again(12).await
}

/// A disk that keeps nothing of what was not synced, at the moment of every response.
#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_the_loss_of_everything_unsynced() -> TestResult {
    let directory = tempdir()?;
    let disk = CrashDisk::new(1, BTreeMap::new(), Arc::default(), Sink::Nowhere);
    let store = Store::open_on(
        tiny(directory.path()),
        SetClock::at(1_000_000),
        Box::new(disk.clone()),
    )?;
    let mut ledger = Ledger::new();
    for written in 1..=60 {
        let key = (written % 7).to_string();
        put(&store, &key, &value(written, 20_000)).await?;
        let known = Known {
            acknowledged: written,
            tried: written,
        };
        ledger.insert(key, known);
        let image = Image {
            files: disk.synced(),
            ledger: ledger.clone(),
        };
        tokio::task::spawn_blocking(move || check(image, written, 0)).await?;
    }
    store.close().await;
    Ok(())
}
