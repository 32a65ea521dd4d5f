//! The hints of a node: opens their file when it is needed, and knows their totals.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use grapevine_api::HintsSummary;
use grapevine_crdt::raw::Timestamp;
use grapevine_data::ServiceError;
use grapevine_model::PartitionSet;
use grapevine_store::{Store, is_no_space, run_blocking};
use grapevine_telemetry::metrics::{Exposition, to_f64};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{Mutex, watch};

use super::{
    file::{HintFile, Totals},
    hint::HintedWrite,
};
use crate::HintFileError;

const FILE_NAME: &str = "hints.redb";

/// The hints of a node. The default has no file, and no space for a hint.
#[derive(Default)]
pub struct Hints {
    slot: Arc<Mutex<Slot>>,
    pub(super) totals: watch::Sender<Totals>,
    pub(super) max_bytes: u64,
    pub(super) stored: Counter,
    pub(super) delivered: Counter,
    pub(super) dropped: Counter,
}

#[derive(Default)]
struct Slot {
    /// `None` once the node has stopped.
    path: Option<PathBuf>,
    /// `None` before the first hint, and after an error: redb must then be opened again.
    file: Option<HintFile>,
}

impl Hints {
    /// Reads the hints in the data directory. The first hint creates their file. Blocks.
    pub fn open(directory: &Path, max_bytes: u64) -> Result<Self, HintFileError> {
        let path = directory.join(FILE_NAME);
        let file = path.try_exists()?.then(|| open_file(&path));
        let path = Some(path);
        let file = file.transpose()?;
        let totals = file.as_ref().map(|file| file.totals.clone());
        Ok(Self {
            slot: Arc::new(Mutex::new(Slot { path, file })),
            totals: watch::Sender::new(totals.unwrap_or_default()),
            max_bytes,
            ..Self::default()
        })
    }

    /// Makes later writes of this node later than all stored hints.
    pub fn resume_clock(&self, store: &Store) {
        if let Some((_, newest)) = self.totals.borrow().range {
            store.observe(Timestamp::from_unix_ms(newest.unix_ms() + 1));
        }
    }

    /// Returns true if no write waits for a replica.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.totals.borrow().range.is_none()
    }

    /// Runs `work` on a thread for blocking work. It runs to its end even if the future is dropped.
    pub(super) async fn with_file<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut HintFile) -> Result<T, HintFileError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let mut slot = self.slot.clone().lock_owned().await;
        let totals = self.totals.clone();
        let done = run_blocking(move || {
            let mut file = match (slot.file.take(), &slot.path) {
                (Some(file), _) => file,
                (None, Some(path)) => open_file(path)?,
                (None, None) => return Err(ServiceError::closing()),
            };
            let result = work(&mut file)?;
            totals.send_replace(file.totals.clone());
            slot.file = Some(file);
            Ok(result)
        });
        done.await.map_err(ServiceError::internal)?
    }

    /// Closes the file for good.
    pub(super) async fn close(&self) {
        let slot = std::mem::take(&mut *self.slot.lock().await);
        let _panicked = run_blocking(move || drop(slot)).await;
    }

    /// Returns the totals of the waiting writes, for the status of the cluster.
    #[must_use]
    pub fn summary(&self, now_ms: u64) -> HintsSummary {
        let totals = self.totals.borrow();
        let oldest_ms = totals.range.map(|(oldest, _)| oldest.unix_ms());
        HintsSummary {
            count: totals.counts.values().sum(),
            bytes: totals.bytes,
            oldest_age_ms: oldest_ms.map(|oldest_ms| now_ms.saturating_sub(oldest_ms)),
        }
    }

    /// Adds the metrics of the hints. Their age counts until `now_ms`.
    pub fn measure(&self, out: &mut Exposition, now_ms: u64) {
        let summary = self.summary(now_ms);
        let help = "Writes that this node stores until a replica can be reached";
        out.gauge("grapevine_hints", help, to_f64(summary.count));
        let help = "Size of the hints; the setting hints_max_mib limits it";
        out.gauge("grapevine_hints_bytes", help, to_f64(summary.bytes));
        let age_s = to_f64(summary.oldest_age_ms.unwrap_or(0)) / 1_000.0;
        let help = "Age of the oldest hint; 0 without hints";
        out.gauge("grapevine_hints_oldest_age_seconds", help, age_s);
        let events = [
            ("stored", &self.stored),
            ("delivered", &self.delivered),
            ("dropped", &self.dropped),
        ];
        let events = events.map(|(event, count)| (vec![("event", event.to_owned())], count.get()));
        let help = "Hints that were stored, delivered to a replica, or dropped by the operator";
        out.counts("grapevine_hint_events", help, events);
    }
}

/// Opens the file, and counts its hints for their users.
fn open_file(path: &Path) -> Result<HintFile, HintFileError> {
    let mut file = HintFile::open(path)?;
    let mut after = None;
    loop {
        let hints = file.read::<HintedWrite>(after, PartitionSet::ALL)?;
        if hints.is_empty() {
            return Ok(file);
        }
        for hint in hints {
            after = Some(hint.id);
            if let Some(user) = hint.write.and_then(|write| write.origin.token_id()) {
                file.user_space.try_add(user, hint.id, hint.bytes, u64::MAX);
            }
        }
    }
}

impl From<HintFileError> for ServiceError {
    fn from(error: HintFileError) -> Self {
        match &*error.0 {
            redb::Error::Io(cause) if is_no_space(cause) => Self::NoSpace(error.to_string()),
            _ => Self::Unavailable(error.to_string()),
        }
    }
}
