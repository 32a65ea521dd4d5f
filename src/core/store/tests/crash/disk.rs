//! A simulated disk that records what a power failure at different moments would leave.

use std::{
    collections::BTreeMap,
    fs::OpenOptions,
    io::Error,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, mpsc::SyncSender},
};

use rand::{RngExt, SeedableRng, rngs::Xoshiro256PlusPlus};
use redb::{BackendError, Database, DatabaseError, StorageBackend};

use super::medium::Medium;
use crate::files::disk::{DataOptions, Disk};

/// One of this many writes is a moment of power failure, in addition to every sync.
const WRITES_A_CRASH: u32 = 24;

/// The last acknowledged number of one key, and the last one that a client tried to write.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Known {
    pub(super) acknowledged: u64,
    pub(super) tried: u64,
}

pub(super) type Ledger = BTreeMap<String, Known>;

/// The files after a power failure, and the acknowledged writes before it.
#[derive(Clone, Debug)]
pub(super) struct Image {
    pub(super) files: BTreeMap<String, Vec<u8>>,
    pub(super) ledger: Ledger,
}

/// The receiver of images.
#[derive(Debug)]
pub(super) enum Sink {
    Nowhere,
    /// Send images to the checker. The store waits for it.
    Checker(SyncSender<Image>),
    /// Keep images, each with a probability of a quarter, up to this number.
    Keep(Vec<Image>, usize),
}

struct Inner {
    rng: Xoshiro256PlusPlus,
    files: BTreeMap<String, Medium>,
    ledger: Arc<Mutex<Ledger>>,
    sink: Sink,
    /// One of this many syncs fails; 0 means that none fails.
    failing_syncs: u32,
}

/// The disk with both files of a store.
#[derive(Clone)]
pub(super) struct CrashDisk(Arc<Mutex<Inner>>);

impl CrashDisk {
    pub(super) fn new(
        seed: u64,
        files: BTreeMap<String, Vec<u8>>,
        ledger: Arc<Mutex<Ledger>>,
        sink: Sink,
    ) -> Self {
        let files = files.into_iter();
        Self(Arc::new(Mutex::new(Inner {
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            files: files
                .map(|(name, bytes)| (name, Medium::new(bytes)))
                .collect(),
            ledger,
            sink,
            failing_syncs: 0,
        })))
    }

    /// Makes one of `failing_syncs` syncs fail from now on.
    pub(super) fn fail_syncs(&self, failing_syncs: u32) {
        self.inner().failing_syncs = failing_syncs;
    }

    /// Returns the recorded images and stops recording.
    pub(super) fn retained(&self) -> Vec<Image> {
        match std::mem::replace(&mut self.inner().sink, Sink::Nowhere) {
            Sink::Keep(images, _) => images,
            Sink::Nowhere | Sink::Checker(_) => Vec::new(),
        }
    }

    /// Returns the files without anything that was not synced.
    pub(super) fn synced(&self) -> BTreeMap<String, Vec<u8>> {
        let inner = self.inner();
        let files = inner.files.iter();
        files
            .map(|(name, file)| (name.clone(), file.synced().to_vec()))
            .collect()
    }

    fn file(&self, path: &Path) -> Result<Backend, Error> {
        // The store checks the directory for its files.
        OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        let name = path.file_name().expect("the path of a file has a name");
        let name = name.to_string_lossy().into_owned();
        self.inner().file(&name);
        Ok(Backend {
            name,
            disk: self.clone(),
        })
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0
            .lock()
            .expect("no thread panics while it holds the lock")
    }
}

impl Inner {
    fn file(&mut self, name: &str) -> &mut Medium {
        self.files.entry(name.to_owned()).or_default()
    }

    /// Records what a power failure would leave now.
    fn lose_power(&mut self) {
        match &self.sink {
            Sink::Nowhere => return,
            Sink::Checker(_) => {}
            Sink::Keep(images, max_images) => {
                if images.len() >= *max_images || self.rng.random_range(0..4) > 0 {
                    return;
                }
            }
        }
        let rng = &mut self.rng;
        let image = Image {
            files: self
                .files
                .iter()
                .map(|(name, file)| (name.clone(), file.after_crash(rng)))
                .collect(),
            ledger: self
                .ledger
                .lock()
                .expect("no thread panics while it holds the lock")
                .clone(),
        };
        match &mut self.sink {
            Sink::Nowhere => {}
            Sink::Checker(checker) => {
                let _enough = checker.send(image);
            }
            Sink::Keep(images, _) => images.push(image),
        }
    }
}

impl Disk for CrashDisk {
    fn open_wal(&self, path: &Path) -> Result<Box<dyn StorageBackend>, Error> {
        Ok(Box::new(self.file(path)?))
    }

    fn open_data(&self, path: &Path, options: DataOptions) -> Result<Database, DatabaseError> {
        options.open(self.file(path)?)
    }

    fn check_space(&self, _directory: &Path, _longest: u64) -> Result<(), Error> {
        Ok(())
    }
}

#[derive(Clone)]
struct Backend {
    name: String,
    disk: CrashDisk,
}

impl std::fmt::Debug for Backend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backend").finish_non_exhaustive()
    }
}

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.disk.inner().file(&self.name).len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.disk.inner().file(&self.name).read(offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.disk.inner().file(&self.name).set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut inner = self.disk.inner();
        inner.lose_power();
        if inner.failing_syncs > 0 {
            let failing_syncs = inner.failing_syncs;
            if inner.rng.random_range(0..failing_syncs) == 0 {
                let inner = &mut *inner;
                let file = inner.files.entry(self.name.clone()).or_default();
                file.fail_to_sync(&mut inner.rng);
                return Err(Error::other("the sync failed").into());
            }
        }
        inner.file(&self.name).sync();
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut inner = self.disk.inner();
        if inner.rng.random_range(0..WRITES_A_CRASH) == 0 {
            inner.lose_power();
        }
        Ok(inner.file(&self.name).write(offset, data)?)
    }
}
