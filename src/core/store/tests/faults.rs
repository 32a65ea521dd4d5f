//! A storage that fails on demand: a write is acknowledged only when it is durable, and the store
//! recovers without help.

use std::{
    collections::BTreeMap,
    fs::OpenOptions,
    io::{Error, ErrorKind},
    ops::Bound,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
};

use redb::{BackendError, Database, DatabaseError, StorageBackend, backends::FileBackend};
use tempfile::tempdir;

use super::{
    commit::hold_writer,
    fixture::{SetClock, TestResult, check_state, get, kv, options, put, register, rows, until},
};
use crate::{
    Store, StoreError, StoreOptions, WriteError, WriteMode,
    files::disk::{DataOptions, Disk},
};

/// Decides when one of the two files fails.
#[derive(Debug)]
struct Fuse {
    /// The number of writes and syncs that still succeed. A negative number means all.
    left: AtomicI64,
    /// If set, every sync fails and everything else works.
    refuse_sync: AtomicBool,
    refuse_open: AtomicBool,
}

impl Default for Fuse {
    fn default() -> Self {
        Self {
            left: AtomicI64::new(-1),
            refuse_sync: AtomicBool::new(false),
            refuse_open: AtomicBool::new(false),
        }
    }
}

impl Fuse {
    fn blow_after(&self, operations: i64) {
        self.left.store(operations, Ordering::SeqCst);
    }

    fn repair(&self) {
        self.left.store(-1, Ordering::SeqCst);
        self.refuse_sync.store(false, Ordering::SeqCst);
        self.refuse_open.store(false, Ordering::SeqCst);
    }

    fn check(&self) -> Result<(), Error> {
        let left = self.left.load(Ordering::SeqCst);
        if left == 0 {
            return Err(Error::from(ErrorKind::StorageFull));
        }
        if left > 0 {
            self.left.fetch_sub(1, Ordering::SeqCst);
        }
        Ok(())
    }
}

#[derive(Clone, Debug, Default)]
struct Fuses {
    wal: Arc<Fuse>,
    data: Arc<Fuse>,
}

impl Disk for Fuses {
    fn open_wal(&self, path: &Path) -> Result<Box<dyn StorageBackend>, Error> {
        Ok(Box::new(FailingBackend::open(path, &self.wal)?))
    }

    fn open_data(&self, path: &Path, options: DataOptions) -> Result<Database, DatabaseError> {
        options.open(FailingBackend::open(path, &self.data)?)
    }

    fn check_space(&self, _directory: &Path, _longest: u64) -> Result<(), Error> {
        self.wal.check()?;
        self.data.check()
    }
}

#[derive(Debug)]
struct FailingBackend {
    file: FileBackend,
    fuse: Arc<Fuse>,
}

impl FailingBackend {
    fn open(path: &Path, fuse: &Arc<Fuse>) -> Result<Self, Error> {
        if fuse.refuse_open.load(Ordering::SeqCst) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        Ok(Self {
            file: FileBackend::new(file),
            fuse: fuse.clone(),
        })
    }
}

impl StorageBackend for FailingBackend {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.fuse.check()?;
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.fuse.check()?;
        if self.fuse.refuse_sync.load(Ordering::SeqCst) {
            return Err(Error::other("the sync fails on purpose").into());
        }
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.fuse.check()?;
        self.file.write(offset, data)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }
}

fn open_on(fuses: &Fuses, options: StoreOptions) -> Result<Store, StoreError> {
    Store::open_on(options, SetClock::at(1_000_000), Box::new(fuses.clone()))
}

#[tokio::test]
async fn no_write_of_a_failed_commit_is_acknowledged() -> TestResult {
    let directory = tempdir()?;
    let fuses = Fuses::default();
    let store = open_on(&fuses, options(directory.path()))?;
    put(&store, "before", b"v").await?;
    let first_incarnation = store.replica();
    let (blocker, release) = hold_writer(&store).await;
    let created = tokio::spawn({
        let store = store.clone();
        async move { put(&store, "k", b"v").await }
    });
    tokio::task::yield_now().await;
    // This write sees the one before it, which will fail. So its refusal must not be reported
    // either.
    let refused = tokio::spawn({
        let store = store.clone();
        async move {
            store
                .write(WriteMode::Queued, kv("k"), |edit| {
                    if edit.entity.is_visible() {
                        Err("exists".to_owned())
                    } else {
                        Ok((register(&edit, b"w"), ()))
                    }
                })
                .await
        }
    });
    tokio::task::yield_now().await;
    let mut commits = store.subscribe(10);
    fuses.wal.blow_after(0);
    drop(release);
    let commit_failed = |error| matches!(error, WriteError::Store(StoreError::NoSpace(_)));
    assert!(blocker.await?.is_err_and(commit_failed));
    assert!(created.await?.is_err_and(commit_failed));
    assert!(refused.await?.is_err_and(commit_failed));
    assert_eq!(store.stats().failed_commits, 1);
    // Reads continue in the meantime.
    assert!(get(&store.snapshot(), "before").is_some());
    fuses.wal.repair();
    until_writable(&store, "after").await;
    assert!(store.stats().reopens > 0);
    assert_ne!(
        store.replica(),
        first_incarnation,
        "a new incarnation begins"
    );
    assert!(get(&store.snapshot(), "before").is_some());
    let pushed = commits.recv().await.ok_or("the next commit")?;
    let names: Vec<_> = pushed.iter().flat_map(|record| &record.entities).collect();
    assert_eq!(names.len(), 1, "only the write that is durable is pushed");
    assert_eq!(names[0].id, kv("after"));
    let snapshot = store.snapshot();
    check_state(&*snapshot, snapshot.state());
    Ok(())
}

#[tokio::test]
async fn a_failed_store_has_released_its_files_when_it_is_closed() -> TestResult {
    let directory = tempdir()?;
    let fuses = Fuses::default();
    // Each round opens the files that the last one has just closed. A late release is a race, so
    // one round could miss it.
    for _ in 0..10 {
        let store = open_on(&fuses, options(directory.path()))?;
        fuses.wal.blow_after(0);
        assert!(put(&store, "k", b"v").await.is_err());
        store.close().await;
        fuses.wal.repair();
    }
    Ok(())
}

async fn until_writable(store: &Store, key: &str) {
    let started = std::time::Instant::now();
    while put(store, key, b"v").await.is_err() {
        assert!(
            started.elapsed().as_secs() < 60,
            "the store must accept writes again"
        );
        tokio::task::yield_now().await;
    }
}

/// Makes one file fail after `operations` writes and syncs, continues to write, repairs the file,
/// and compares the data.
async fn fail_after(wal: bool, operations: i64) -> TestResult {
    let directory = tempdir()?;
    let fuses = Fuses::default();
    let tiny = StoreOptions {
        batch_rows: 12,
        reopen_period_ms: 0,
        ..options(directory.path())
    };
    let store = open_on(&fuses, tiny.clone())?;
    let mut acknowledged = BTreeMap::new();
    let mut in_doubt = BTreeMap::<String, Vec<Vec<u8>>>::new();
    let fuse = if wal { &fuses.wal } else { &fuses.data };
    for round in 0..60u8 {
        if round == 5 {
            fuse.blow_after(operations);
        }
        if round == 50 {
            fuse.repair();
            until_writable(&store, "mended").await;
        }
        let key = format!("k{}", round % 9);
        match put(&store, &key, &[round]).await {
            Ok(_) => {
                in_doubt.remove(&key);
                acknowledged.insert(key, vec![round]);
            }
            Err(_) => in_doubt.entry(key).or_default().push(vec![round]),
        }
    }
    let check = |store: &Store| {
        let snapshot = store.snapshot();
        check_state(&*snapshot, snapshot.state());
        for (key, value) in &acknowledged {
            let got = get(&snapshot, key).expect("an acknowledged write is stored");
            let may_be = in_doubt
                .get(key)
                .is_some_and(|values| values.contains(&got));
            assert!(got == *value || may_be, "{key}: {got:?}, not {value:?}");
        }
    };
    check(&store);
    let before = rows(&*store.snapshot());
    store.close().await;
    let store = open_on(&fuses, tiny)?;
    assert_eq!(rows(&*store.snapshot()), before);
    check(&store);
    store.close().await;
    Ok(())
}

#[tokio::test]
async fn acknowledged_writes_survive_a_wal_failure_at_any_write() -> TestResult {
    for operations in 0..16 {
        fail_after(true, operations).await?;
    }
    Ok(())
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn acknowledged_writes_survive_a_data_redb_failure_at_any_write() -> TestResult {
    for operations in 0..24 {
        fail_after(false, operations * 2).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_store_that_cannot_be_reopened_serves_reads_and_recovers() -> TestResult {
    let directory = tempdir()?;
    let fuses = Fuses::default();
    let store = open_on(&fuses, options(directory.path()))?;
    put(&store, "k", b"v").await?;
    fuses.wal.refuse_open.store(true, Ordering::SeqCst);
    fuses.wal.refuse_sync.store(true, Ordering::SeqCst);
    assert!(put(&store, "k", b"w").await.is_err());
    let failed = put(&store, "k", b"w").await;
    assert!(
        matches!(&failed, Err(WriteError::Store(StoreError::Failed(_)))),
        "{failed:?}"
    );
    assert_eq!(get(&store.snapshot(), "k").as_deref(), Some(&b"v"[..]));
    fuses.wal.repair();
    until_writable(&store, "k").await;
    store.close().await;
    Ok(())
}

#[tokio::test]
async fn an_idle_store_recovers_from_a_failure() -> TestResult {
    let directory = tempdir()?;
    let fuses = Fuses::default();
    let store = open_on(
        &fuses,
        StoreOptions {
            idle_apply_after_ms: 1,
            ..options(directory.path())
        },
    )?;
    fuses.data.blow_after(3);
    put(&store, "k", b"v").await?;
    // The flusher fails although nobody writes. The writer must reopen the files.
    until(|| store.stats().reopens > 0 || fuses.data.left.load(Ordering::SeqCst) == 0).await;
    fuses.data.repair();
    until(|| {
        // A failed read wakes the writer.
        let _failed = store.snapshot().entity(&kv("other"));
        store.stats().applied_batches > 0
    })
    .await;
    assert_eq!(get(&store.snapshot(), "k").as_deref(), Some(&b"v"[..]));
    store.close().await;
    Ok(())
}

/// Every write is either acknowledged and stored, or refused.
#[tokio::test]
async fn no_write_is_acknowledged_without_a_sync() -> TestResult {
    for wal in [true, false] {
        let directory = tempdir()?;
        let fuses = Fuses::default();
        let options = StoreOptions {
            batch_rows: 12,
            reopen_period_ms: 0,
            ..options(directory.path())
        };
        let store = open_on(&fuses, options.clone())?;
        put(&store, "before", b"v").await?;
        let first_incarnation = store.replica();
        let fuse = if wal { &fuses.wal } else { &fuses.data };
        fuse.refuse_sync.store(true, Ordering::SeqCst);
        let mut refused = None;
        let mut acknowledged = Vec::new();
        for number in 0..1_000 {
            let key = format!("k{number}");
            match put(&store, &key, b"v").await {
                Ok(_) => acknowledged.push(key),
                Err(error) => {
                    refused = Some(error);
                    break;
                }
            }
        }
        let refused = refused.ok_or("a write must be refused")?;
        let expected = matches!(
            refused,
            WriteError::Store(StoreError::Commit(_) | StoreError::Failed(_))
        );
        assert!(expected, "{refused:?}");
        assert!(
            !wal || acknowledged.is_empty(),
            "acknowledged without a sync"
        );
        assert!(get(&store.snapshot(), "before").is_some(), "reads go on");
        fuse.repair();
        until_writable(&store, "after").await;
        assert_eq!(
            store.replica() != first_incarnation,
            wal,
            "only a commit with an unknown result ends the incarnation"
        );
        let has_data = |store: &Store| {
            let snapshot = store.snapshot();
            check_state(&*snapshot, snapshot.state());
            acknowledged.iter().all(|key| get(&snapshot, key).is_some())
        };
        assert!(has_data(&store));
        store.close().await;
        let store = open_on(&fuses, options)?;
        assert!(has_data(&store));
        store.close().await;
    }
    Ok(())
}

#[tokio::test]
async fn a_full_disk_only_stops_writes_until_there_is_space() -> TestResult {
    let directory = tempdir()?;
    let fuses = Fuses::default();
    let options = StoreOptions {
        batch_rows: 100,
        reopen_period_ms: 1,
        ..options(directory.path())
    };
    let store = open_on(&fuses, options)?;
    for number in 0..300 {
        put(&store, &format!("old{number}"), b"v").await?;
    }
    fuses.data.blow_after(0);
    let mut acknowledged = Vec::new();
    let refused = loop {
        let key = format!("new{}", acknowledged.len());
        match put(&store, &key, b"v").await {
            Ok(_) => acknowledged.push(key),
            Err(error) => break error,
        }
    };
    assert!(
        matches!(refused, WriteError::Store(StoreError::NoSpace(_))),
        "{refused:?}"
    );
    // While the disk is full, the store does not write to the file again and again. So reads never
    // meet a failed file.
    for number in 0..300 {
        assert!(get(&store.snapshot(), &format!("old{number}")).is_some());
        let refused = put(&store, "more", b"v").await;
        assert!(
            matches!(refused, Err(WriteError::Store(StoreError::NoSpace(_)))),
            "{refused:?}"
        );
    }
    fuses.data.repair();
    // Nobody writes and no read fails. The store must reopen its files without help.
    until(|| store.stats().reopens > 0).await;
    put(&store, "more", b"v").await?;
    for key in &acknowledged {
        assert!(get(&store.snapshot(), key).is_some(), "{key} is gone");
    }
    let snapshot = store.snapshot();
    check_state(&*snapshot, snapshot.state());
    store.close().await;
    Ok(())
}

#[tokio::test]
async fn reads_of_a_failed_file_do_not_stop_writes_to_its_replacement() -> TestResult {
    let directory = tempdir()?;
    let fuses = Fuses::default();
    let options = StoreOptions {
        batch_rows: 100,
        reopen_period_ms: 1,
        cache_bytes: 0,
        ..options(directory.path())
    };
    let store = open_on(&fuses, options)?;
    for number in 0..300 {
        put(&store, &format!("old{number}"), b"v").await?;
    }
    let before = store.snapshot();
    fuses.data.blow_after(0);
    let mut number = 0;
    while put(&store, &format!("new{number}"), b"v").await.is_ok() {
        number += 1;
    }
    fuses.data.repair();
    until(|| store.stats().reopens > 0).await;
    let reopens = store.stats().reopens;
    let unread = (0..300)
        .filter(|number| before.entity(&kv(&format!("old{number}"))).is_err())
        .count();
    assert!(unread > 0, "the old snapshot must read the failed file");
    for number in 0..20 {
        put(&store, &format!("later{number}"), b"v").await?;
    }
    assert_eq!(store.stats().reopens, reopens);
    store.close().await;
    Ok(())
}
