//! The folder `imports` of the data directory: an undo log for each recent import of this node.
//!
//! A log is named by the id of its import, a UUID v7. An undo replaces it by its report, so that a
//! repeated undo changes nothing. The folder is not part of a bundle or of a backup.

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, Weak},
};

use grapevine_api::{ImportInfo, ImportUndoReport};
use grapevine_crdt::raw::Timestamp;
use grapevine_model::rfc3339;
use grapevine_service::ServiceError;
use grapevine_store::{is_no_space, run_blocking};
use grapevine_util::mutex::lock;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};
use uuid::Uuid;

use super::file::{Header, read_frame, write_frame};

/// The maximum number of imports that can be undone.
const MAX_UNDO_LOGS: usize = 100;
/// The maximum size in bytes of the logs of earlier imports.
const MAX_UNDO_LOG_BYTES: u64 = 1_024 * 1_024 * 1_024;
const REPORT_EXTENSION: &str = "undone";

/// The undo logs of one node. All methods but [`Self::lock`] block.
#[derive(Debug)]
pub(crate) struct UndoLogs {
    data: PathBuf,
    /// The imports that are running, or being undone.
    locks: Mutex<BTreeMap<Uuid, Weak<AsyncMutex<()>>>>,
}

impl UndoLogs {
    pub(crate) fn new(data: &Path) -> Self {
        Self {
            data: data.to_owned(),
            locks: Mutex::default(),
        }
    }

    pub(crate) fn data_directory(&self) -> &Path {
        &self.data
    }

    fn directory(&self) -> PathBuf {
        self.data.join("imports")
    }

    pub(crate) fn path(&self, id: Uuid) -> PathBuf {
        self.directory().join(id.to_string())
    }

    /// Waits until no other request uses the log `id`.
    pub(crate) async fn lock(&self, id: Uuid) -> OwnedMutexGuard<()> {
        let mutex = {
            let mut locks = lock(&self.locks);
            locks.retain(|_, mutex| mutex.strong_count() > 0);
            let mutex = locks.get(&id).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(id, Arc::downgrade(&mutex));
            mutex
        };
        mutex.lock_owned().await
    }

    /// Creates the folder, and deletes the oldest logs, so that there is room for a new one.
    pub(crate) fn make_room(&self) -> io::Result<()> {
        if !self.directory().exists() {
            DirBuilder::new()
                .mode(0o700)
                .recursive(true)
                .create(self.directory())?;
            File::open(&self.data)?.sync_all()?;
        }
        let mut bytes = 0;
        for (count, (id, path)) in (1..).zip(self.files()?) {
            bytes += unless_missing(path.metadata())?.map_or(0, |file| file.len());
            let is_in_use = lock(&self.locks).contains_key(&id);
            if !is_in_use && (count >= MAX_UNDO_LOGS || bytes > MAX_UNDO_LOG_BYTES) {
                unless_missing(fs::remove_file(path))?;
            }
        }
        Ok(())
    }

    /// Returns the logs and the reports, the newest first.
    fn files(&self) -> io::Result<Vec<(Uuid, PathBuf)>> {
        let mut files = Vec::new();
        for entry in unless_missing(fs::read_dir(self.directory()))?
            .into_iter()
            .flatten()
        {
            let path = entry?.path();
            let id = path
                .file_stem()
                .and_then(|name| Uuid::try_parse(name.to_str()?).ok());
            files.extend(id.map(|id| (id, path)));
        }
        files.sort_unstable_by(|left, right| right.cmp(left));
        Ok(files)
    }

    /// Returns the imports that can be undone, the newest first.
    pub(crate) fn list(&self) -> io::Result<Vec<ImportInfo>> {
        let logs = self
            .files()?
            .into_iter()
            .filter(|(_, path)| path.extension().is_none());
        let imports = logs.filter_map(|(id, path)| {
            let header: Header = read_frame(&File::open(path).ok()?).ok()?;
            let (seconds, nanos) = id.get_timestamp()?.to_unix();
            let unix_ms = seconds * 1_000 + u64::from(nanos / 1_000_000);
            Some(ImportInfo {
                id: id.to_string(),
                name: header.name,
                at: rfc3339(Timestamp::from_unix_ms(unix_ms)),
                created: header.created,
                updated: header.updated,
            })
        });
        Ok(imports.collect())
    }

    /// Opens the log `id`; `None` if the import is unknown or undone.
    pub(crate) fn open(&self, id: Uuid) -> io::Result<Option<File>> {
        unless_missing(File::open(self.path(id)))
    }

    /// Replaces the log `id` by the report of its undo.
    pub(crate) fn finish(&self, id: Uuid, report: &ImportUndoReport) -> io::Result<()> {
        let file = File::create(self.path(id).with_extension(REPORT_EXTENSION))?;
        write_frame(&file, 0, report)?;
        file.sync_data()?;
        fs::remove_file(self.path(id))?;
        File::open(self.directory())?.sync_all()
    }

    /// Returns the report of the undo of `id`, if there is one.
    pub(crate) fn report(&self, id: Uuid) -> io::Result<Option<ImportUndoReport>> {
        let file = unless_missing(File::open(self.path(id).with_extension(REPORT_EXTENSION)))?;
        file.as_ref().map(read_frame).transpose()
    }
}

/// Runs `work` on a thread that may block.
pub(crate) async fn with_logs<T: Send + 'static>(
    logs: &Arc<UndoLogs>,
    work: impl FnOnce(&UndoLogs) -> io::Result<T> + Send + 'static,
) -> Result<T, ServiceError> {
    let logs = Arc::clone(logs);
    let result = run_blocking(move || work(&logs)).await;
    result.map_err(ServiceError::internal)?.map_err(|error| {
        let detail = format!("cannot use a file of the import: {error}");
        if is_no_space(&error) {
            ServiceError::NoSpace(detail)
        } else {
            ServiceError::Unavailable(detail)
        }
    })
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
