//! Makes backups, and records the last one that a client has saved.
//!
//! Only the node knows that a backup has all its data, and only the client knows that the file is
//! durable. So a backup counts when the node has sent it to its end, and the client confirms it.

use std::{
    io, iter,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_api::BackupStatus;
use grapevine_cluster::BundleLink;
use grapevine_data::{Caller, ServiceError};
use grapevine_model::{PartitionSet, Role};
use grapevine_requests::LocalNode;
use grapevine_secret::write_private;
use grapevine_store::{Snapshot, bundle::Export, run_blocking, small_file};
use grapevine_telemetry::metrics::{Exposition, to_f64};
use grapevine_util::mutex::lock;
use serde::{Deserialize, Serialize};
use tokio::{sync::Semaphore, time::timeout};

use crate::Bundles;

/// The record of the last backup. It is a local file, so it costs the links of leaves nothing.
const FILE: &str = "last_backup";
/// Longer than a node waits for absent members at its start, and shorter than a request's limit.
const CATCH_UP_WAIT: Duration = Duration::from_secs(20);

/// Makes the backups of a hub.
pub struct Backups {
    local: Arc<LocalNode>,
    bundles: Arc<Bundles>,
    /// Allows one backup at a time, because each pins a snapshot.
    downloads: Arc<Semaphore>,
    log: Arc<BackupLog>,
}

impl Backups {
    /// Reads the time of the last backup from the data directory.
    #[must_use]
    pub fn new(local: Arc<LocalNode>, bundles: Arc<Bundles>) -> Self {
        Self {
            downloads: Arc::new(Semaphore::new(1)),
            log: Arc::new(BackupLog::open(local.store.directory())),
            local,
            bundles,
        }
    }

    /// Makes a backup: a bundle of everything that this node holds at this moment.
    pub async fn create(
        &self,
        caller: &Caller,
    ) -> Result<impl Iterator<Item = Result<Vec<u8>, ServiceError>> + use<>, ServiceError> {
        self.check_makes_backups(caller)?;
        let Ok(permit) = self.downloads.clone().try_acquire_owned() else {
            let detail = "another backup is being made; try again later";
            return Err(ServiceError::Unavailable(detail.to_owned()));
        };
        let audited = caller.audit().begin(Role::Admin, "backup");
        // A backup is not for another site, so it has no reports.
        let link = BundleLink {
            store: self.local.store.clone(),
            driver: None,
        };
        let header = self.bundles.bundle_header(link).await;
        let snapshot = self.local.store.snapshot();
        let reused_dots = self.local.store.reused_dots();
        reused_dots.note_read(&snapshot, PartitionSet::ALL);
        let problem = self.backup_problem(&snapshot);
        let mut record = problem.is_none().then(|| BackupRecord {
            unix_ms: self.local.now_ms(),
            partitions: snapshot.state().whole(),
        });
        let log = Arc::clone(&self.log);
        *lock(&log.last_download) = problem.map(Err);
        let pieces = header.and_then(|header| {
            let export = Export::backup(snapshot, header)?;
            self.bundles
                .seal(export.skip_damaged(caller.skips_damaged), None)
        });
        let mut pieces = audited.record(pieces)?;
        Ok(iter::from_fn(move || {
            let _until_the_end = &permit;
            let piece = pieces.next();
            match &piece {
                Some(Ok(_)) => {}
                Some(Err(_)) => record = None,
                None => {
                    if let Some(record) = record.take() {
                        *lock(&log.last_download) = Some(Ok(record));
                    }
                }
            }
            Some(piece?.map_err(ServiceError::from))
        }))
    }

    /// Says whether a backup would be complete. A node that has just started catches up first.
    pub async fn status(&self, caller: &Caller) -> Result<BackupStatus, ServiceError> {
        self.check_makes_backups(caller)?;
        let _reported_as_problem = timeout(CATCH_UP_WAIT, self.local.wait_until_caught_up()).await;
        Ok(BackupStatus {
            node: self.local.cluster.node().name,
            store: self.local.store.identity().store_id.simple().to_string(),
            problem: self.backup_problem(&self.local.store.snapshot()),
        })
    }

    /// Records that the client has saved the last backup of this node.
    pub async fn confirm(&self, caller: &Caller) -> Result<(), ServiceError> {
        self.check_makes_backups(caller)?;
        let download = lock(&self.log.last_download).clone();
        let record = download
            .unwrap_or_else(|| Err("this node has not sent a backup to its end".to_owned()))
            .map_err(|detail| ServiceError::conflict(None, detail))?;
        let log = Arc::clone(&self.log);
        let audited = caller.audit().begin(Role::Admin, "backup confirm");
        let result = run_blocking(move || log.confirm(record)).await;
        let result = result.map_err(ServiceError::internal)?;
        audited.record(result.map_err(|error| {
            ServiceError::Unavailable(format!("cannot record the backup: {error}"))
        }))
    }

    /// Adds the metrics of the last backups.
    pub fn measure(&self, out: &mut Exposition) {
        const NAME: &str = "grapevine_backup_timestamp_seconds";
        if self.local.keyring.leaf().is_some() {
            return;
        }
        let help = "Time of this hub's last complete backup, in seconds since 1970, or 0; by \
            partition if the cluster is sharded";
        let record = self.log.last_confirmed();
        let seconds = |partitions| {
            let is_covered = record.partitions.includes(partitions);
            to_f64(if is_covered {
                record.unix_ms / 1_000
            } else {
                0
            })
        };
        if self.local.store.snapshot().state().layout().is_none() {
            out.gauge(NAME, help, seconds(PartitionSet::USER));
        } else {
            let series = PartitionSet::USER.iter().map(|partition| {
                let labels = vec![("partition", partition.get().to_string())];
                (labels, seconds(PartitionSet::from(partition)))
            });
            out.gauges(NAME, help, series);
        }
    }

    fn check_makes_backups(&self, caller: &Caller) -> Result<(), ServiceError> {
        caller.rights().require(Role::Admin)?;
        if self.local.keyring.leaf().is_some() {
            let detail = "a leaf makes no backup, because it lacks the cluster secret; back up a \
                hub. `grapevine bundle export` saves the writes of this leaf for the hubs";
            return Err(ServiceError::conflict(None, detail.to_owned()));
        }
        Ok(())
    }

    /// Returns the reason why a backup of `snapshot` lacks data. Absent members are no reason.
    fn backup_problem(&self, snapshot: &Snapshot) -> Option<String> {
        if let Some(id) = snapshot.state().damaged().first() {
            return Some(format!("{id} is damaged on this node"));
        }
        let reason = self.local.cluster.catching_up()?;
        Some(format!("this node is catching up: {reason}"))
    }
}

/// The time and the partitions of a complete backup. The default stands for none.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct BackupRecord {
    unix_ms: u64,
    partitions: PartitionSet,
}

struct BackupLog {
    /// The last download, or the reason why it lacks data; `None` until it has reached its end.
    last_download: Mutex<Option<Result<BackupRecord, String>>>,
    last_confirmed: Mutex<BackupRecord>,
    /// It has its own lock, so that a stalled disk does not block the metrics.
    file: Mutex<PathBuf>,
}

impl BackupLog {
    /// Reads the file in the data directory. An unreadable file counts as no backup, so the alert
    /// fires.
    fn open(directory: &Path) -> Self {
        let file = directory.join(FILE);
        let record = small_file::read_with(&file, |bytes| serde_json::from_slice(bytes).ok());
        Self {
            last_download: Mutex::default(),
            last_confirmed: Mutex::new(record.unwrap_or_default()),
            file: Mutex::new(file),
        }
    }

    fn last_confirmed(&self) -> BackupRecord {
        *lock(&self.last_confirmed)
    }

    /// Makes `record` durable. Blocks.
    fn confirm(&self, record: BackupRecord) -> io::Result<()> {
        let file = lock(&self.file);
        write_private(&file, &serde_json::to_vec(&record)?)?;
        *lock(&self.last_confirmed) = record;
        Ok(())
    }
}
