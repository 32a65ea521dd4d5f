//! Makes a data directory from a backup.
//!
//! The result is a new store with its own id, and its first write begins a new incarnation. So its
//! writes can never have the name of another write (invariant 2), whatever the node of the backup
//! did afterwards. The store has the data, version vectors and GC frontiers of that node, and pulls
//! later writes from its cluster. Where the cluster has garbage-collected something that the backup
//! does not cover, the store rejoins (invariant 9), like every member that was away. No member
//! waits for its reports before it is on the member list (invariant 8). It does not keep the id of
//! the backup, because the node of the backup may still run or come back: two stores with one id
//! would remove each other from the member list as earlier incarnations.
//!
//! Invariants: the whole file is read and checked before anything is created. The store's files get
//! their final names only when everything is durable, and one of them alone does not open.

use std::{
    fs::{self, File},
    io::{self, BufReader, Seek as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use grapevine_model::{Claim, Op, PartitionSet, StoreHooks, Transition};
use grapevine_platform::{create_private_directory, sync_directory};
use grapevine_util::clock::WallClock;
use tokio::runtime::Handle;

use super::{
    Admission, BundleError, BundleFile, BundleHeader, FileKeys, ImportStats, Importer,
    import::walk_backup,
};
use crate::{STORE_FILES, Store, StoreError, StoreOptions};

/// The directory in which the store is made before its files are moved to their place.
const PARTIAL: &str = "restore.partial";
/// A directory that some file systems create in their root.
const LOST_AND_FOUND: &str = "lost+found";
/// The directory with the settings and the cluster secret, which outlive the data.
const SETUP: &str = "setup";

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreSummary {
    /// The origin of the backup.
    pub header: BundleHeader,
    /// The contents of the backup.
    pub contents: ImportStats,
}

/// The reason why nothing was restored. The directory then has no store that opens.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The backup cannot be used.
    #[error("{0}")]
    Bundle(#[from] BundleError),
    /// The directory is not empty.
    #[error("{} is not empty; choose an empty or new directory", .0.display())]
    NotEmpty(PathBuf),
    /// The directory cannot be created or written.
    #[error("cannot write to {}: {source}", directory.display())]
    Directory {
        /// The data directory that the backup was to be restored into.
        directory: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The store cannot be created.
    #[error("{0}")]
    Store(#[from] StoreError),
}

/// Makes a store in `directory`, which must be empty or missing, from the backup `file`. Blocks, so
/// call it on a thread of a runtime where that is allowed.
///
/// `finish` can change the store before its files get their final names.
pub fn restore(
    mut file: &File,
    keys: &FileKeys,
    directory: &Path,
    clock: Arc<dyn WallClock>,
    hooks: &'static StoreHooks,
    finish: impl FnOnce(&Store) -> io::Result<()>,
) -> Result<RestoreSummary, RestoreError> {
    let mut open = || {
        file.rewind()?;
        BundleFile::open(BufReader::new(file), keys)
    };
    let (header, contents) = walk_backup(open()?, &mut |_| Ok(()))?;
    let failed = |source| RestoreError::Directory {
        directory: directory.to_owned(),
        source,
    };
    let created = prepare(directory)?;
    let partial = directory.join(PARTIAL);
    let restored = create_store(&partial, open()?, &header, clock, hooks, |store| {
        finish(store).map_err(failed)
    })
    .and_then(|()| install_files(&partial, directory).map_err(failed));
    if restored.is_err() {
        let _left_behind = fs::remove_dir_all(&partial);
        if created {
            let _left_behind = fs::remove_dir(directory);
        }
    }
    restored.map(|()| RestoreSummary { header, contents })
}

/// Makes sure that the directory exists and is empty. Removes what an interrupted restore left
/// there. Returns true if it created the directory.
fn prepare(directory: &Path) -> Result<bool, RestoreError> {
    let failed = |source| RestoreError::Directory {
        directory: directory.to_owned(),
        source,
    };
    let entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            create_private_directory(directory).map_err(failed)?;
            return Ok(true);
        }
        Err(error) => return Err(failed(error)),
    };
    let mut has_partial = false;
    for entry in entries {
        let name = entry.map_err(failed)?.file_name();
        has_partial |= name == PARTIAL;
        if name != PARTIAL && name != LOST_AND_FOUND && name != SETUP {
            return Err(RestoreError::NotEmpty(directory.to_owned()));
        }
    }
    if has_partial {
        fs::remove_dir_all(directory.join(PARTIAL)).map_err(failed)?;
    }
    Ok(false)
}

/// Makes the store.
fn create_store(
    partial: &Path,
    input: BundleFile<BufReader<&File>>,
    header: &BundleHeader,
    clock: Arc<dyn WallClock>,
    hooks: &'static StoreHooks,
    finish: impl FnOnce(&Store) -> Result<(), RestoreError>,
) -> Result<(), RestoreError> {
    let now_unix_ms = clock.unix_ms();
    let store = Store::open(StoreOptions::new(partial, hooks), clock)?;
    let importer = Importer {
        store: store.clone(),
        cluster: header.cluster.clone(),
        now_unix_ms,
    };
    // A new store has no evictions and imports everything.
    let import_result = importer.import(input, &mut |_| Ok(Admission::Restore));
    let result = import_result.map_err(RestoreError::from);
    let result = result.and_then(|_| Ok(set_presence(&store, header)?));
    let result = result.and_then(|()| finish(&store));
    Handle::current().block_on(store.close());
    result
}

/// Makes the store a replica of exactly the partitions that the backup has in full. Those that it
/// lacks must not count as empty.
fn set_presence(store: &Store, header: &BundleHeader) -> Result<(), StoreError> {
    let ops = PartitionSet::USER.iter().filter_map(|partition| {
        let transition = if header.partitions.contains(partition) {
            header.is_full.then_some(Transition::MarkWhole)?
        } else {
            Transition::Release(None)
        };
        Some(Op::from_claim(partition, Claim::Transition(transition)))
    });
    Handle::current().block_on(store.apply_all(ops.collect()))
}

/// Moves the files to their place, the write-ahead log last: without it, `data.redb` does not open.
fn install_files(partial: &Path, directory: &Path) -> io::Result<()> {
    for name in STORE_FILES {
        fs::rename(partial.join(name), directory.join(name))?;
    }
    fs::remove_dir_all(partial)?;
    sync_directory(directory)
}

#[cfg(test)]
mod tests {
    use crate::WriteMode;
    use std::convert::Infallible;

    use grapevine_crdt::raw::{LwwMapView, Timestamp};
    use grapevine_model::{Collection, EntityId, Outcome, PartitionId};
    use grapevine_util::clock::SystemClock;
    use tokio::task::spawn_blocking;

    use super::*;
    use crate::tests::hooks::STORE_HOOKS;
    use crate::{
        Edit,
        bundle::{Export, tests::whole},
    };

    fn id(key: &str) -> EntityId {
        EntityId::new(Collection::Contacts, key).expect("a valid key")
    }

    async fn write(store: &Store, key: &str) {
        let edit = |edit: Edit<'_>| {
            let cells = LwwMapView::new(edit.entity).set("x", b"y", edit.dot, edit.time);
            Ok::<_, Infallible>((cells, ()))
        };
        store
            .write(WriteMode::Queued, id(key), edit)
            .await
            .expect("the write is durable");
    }

    async fn remove(store: &Store, key: &str) {
        let edit = |edit: Edit<'_>| {
            Ok::<_, Infallible>((LwwMapView::new(edit.entity).remove(edit.dot), ()))
        };
        store
            .write(WriteMode::Queued, id(key), edit)
            .await
            .expect("the write is durable");
    }

    fn opened(directory: &Path) -> Store {
        let options = StoreOptions::new(directory, STORE_HOOKS);
        Store::open(options, Arc::new(SystemClock)).expect("the directory is not in use")
    }

    fn header() -> BundleHeader {
        BundleHeader {
            cluster: "fleet".to_owned(),
            node: "ann".to_owned(),
            store: uuid::Uuid::nil(),
            unix_ms: 1,
            is_full: true,
            partitions: PartitionSet::ALL,
            membership: Vec::new(),
        }
    }

    async fn restored(file: &Path, directory: &Path) -> Result<RestoreSummary, RestoreError> {
        let file = File::open(file).expect("the backup exists");
        let directory = directory.to_owned();
        let restore = move || {
            let keys = FileKeys::default();
            let clock = Arc::new(SystemClock);
            restore(&file, &keys, &directory, clock, STORE_HOOKS, |_| Ok(()))
        };
        spawn_blocking(restore)
            .await
            .expect("the task does not panic")
    }

    /// Garbage-collects the deletion of `key`, as if all members had it.
    async fn collect(store: &Store, key: &str) {
        let partition = id(key).partition();
        let stable = store.snapshot().state().partition(partition).vector.clone();
        let op = Op {
            partition,
            entities: Vec::new(),
            claim: Claim::Collect {
                stable,
                ids: vec![id(key)],
            },
        };
        let outcome = store.enqueue(op, Timestamp::ZERO).await;
        let outcome = outcome
            .expect("the store is open")
            .await
            .expect("the store answers");
        assert_eq!(outcome.expect("the write is durable"), Outcome::Applied);
    }

    /// Makes a store with a few contacts, one of them deleted and one garbage-collected, and its
    /// backup in `file`.
    async fn backed_up(directory: &Path, file: &Path) -> Store {
        let store = opened(directory);
        for number in 0..300 {
            write(&store, &number.to_string()).await;
        }
        remove(&store, "7").await;
        write(&store, "forgotten").await;
        remove(&store, "forgotten").await;
        collect(&store, "forgotten").await;
        let backup = whole(Export::backup(store.snapshot(), header()));
        fs::write(file, backup).expect("the file can be written");
        store
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_restored_backup_is_a_new_store_with_the_same_data() {
        let at = tempfile::tempdir().expect("a temporary directory");
        let file = at.path().join("backup");
        let store = backed_up(&at.path().join("ann"), &file).await;
        let directory = at.path().join("deep/bob");
        let result = restored(&file, &directory)
            .await
            .expect("the backup is complete");
        assert_eq!(result.header, header());
        assert_eq!(result.contents.entities, 300);
        let copy = opened(&directory);
        let ours = store.snapshot();
        let theirs = copy.snapshot();
        let forgotten = theirs.state().partition(id("forgotten").partition());
        assert!(!forgotten.frontier.is_empty(), "{forgotten:?}");
        assert_eq!(theirs.state().root(), ours.state().root());
        for partition in PartitionId::all() {
            let state = |snapshot: &crate::Snapshot| {
                let state = snapshot.state().partition(partition);
                (state.vector.clone(), state.frontier.clone(), state.garbage)
            };
            assert_eq!(state(&theirs), state(&ours));
        }
        assert!(theirs.state().clock() >= ours.state().clock());
        assert_ne!(copy.identity().store_id, store.identity().store_id);
        write(&copy, "new").await;
        assert_ne!(copy.replica(), store.replica());
        copy.close().await;
        let mut names: Vec<_> = fs::read_dir(&directory)
            .expect("a directory")
            .map(|entry| entry.expect("an entry").file_name())
            .collect();
        names.sort();
        assert_eq!(names, ["data.redb", "reserve", "wal.log"]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_backup_has_the_data_of_one_moment_despite_later_writes() {
        let at = tempfile::tempdir().expect("a temporary directory");
        let store = backed_up(&at.path().join("ann"), &at.path().join("first")).await;
        let snapshot = store.snapshot();
        let root = snapshot.state().root();
        for number in 0..300 {
            remove(&store, &number.to_string()).await;
        }
        let file = at.path().join("backup");
        let backup = whole(Export::backup(snapshot, header()));
        fs::write(&file, backup).expect("the file can be written");
        let directory = at.path().join("bob");
        restored(&file, &directory)
            .await
            .expect("the backup is complete");
        assert_eq!(opened(&directory).snapshot().state().root(), root);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_refused_restore_leaves_no_files_behind() {
        let at = tempfile::tempdir().expect("a temporary directory");
        let file = at.path().join("backup");
        let store = backed_up(&at.path().join("ann"), &file).await;
        let bytes = fs::read(&file).expect("a file");
        let wrong = at.path().join("wrong");
        let directory = at.path().join("bob");
        for offset in [0, 8, bytes.len() / 2, bytes.len() - 1] {
            let mut damaged = bytes.clone();
            damaged[offset] ^= 1;
            for damaged in [&damaged[..], &bytes[..offset]] {
                fs::write(&wrong, damaged).expect("the file can be written");
                let refused = restored(&wrong, &directory).await;
                assert!(matches!(refused, Err(RestoreError::Bundle(_))));
                assert!(!directory.exists(), "byte {offset}");
            }
        }
        // A bundle with only a part of the data is not a backup.
        let token = store.snapshot().state().cut();
        write(&store, "1").await;
        let partial = whole(Export::new(store.clone(), header(), token));
        fs::write(&wrong, partial).expect("the file can be written");
        let refused = restored(&wrong, &directory).await;
        assert!(matches!(
            refused,
            Err(RestoreError::Bundle(BundleError::Partial))
        ));
        // Existing files are kept, except those of an interrupted restore.
        fs::create_dir_all(directory.join(PARTIAL)).expect("the directory can be created");
        fs::write(directory.join("precious"), b"x").expect("the file can be written");
        let refused = restored(&file, &directory).await;
        assert!(matches!(refused, Err(RestoreError::NotEmpty(_))));
        assert!(directory.join("precious").exists());
        fs::remove_file(directory.join("precious")).expect("the file exists");
        restored(&file, &directory)
            .await
            .expect("the backup is complete");
    }
}
