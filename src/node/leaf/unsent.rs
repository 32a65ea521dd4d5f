//! Counts the writes of a leaf that no hub has confirmed, also after a restart without a network.
//!
//! The reports of the hub are only in memory. So the leaf saves how many of its own writes of user
//! data they have covered. The result can be too high by the writes of the last seconds of a link.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_cluster::{driver::Driver, publish_lost_writes};
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::PartitionId;
use grapevine_store::{Snapshot, Store, run_blocking, small_file};
use grapevine_util::{mutex::lock, warnings::Warnings};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::hub_requests::report_reused_dots;
use crate::context::NodeContext;

const FILE: &str = "confirmed-writes";
const FORMAT: u8 = 1;

const ROUND_PERIOD: Duration = Duration::from_secs(2);

/// Maximum number of incarnations that are counted. After more restarts in one outage, the number
/// of unsent writes is unknown.
const MAX_WRITERS: usize = 4_096;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Progress {
    /// The incarnations of this leaf since a hub last had all its writes.
    writers: BTreeSet<ReplicaId>,
    /// How many of their writes a hub has; `None` until a hub has reported.
    confirmed: Option<u64>,
}

/// Returns the number of writes of user data that `writers` have made.
fn count_writes(snapshot: &Snapshot, writers: &BTreeSet<ReplicaId>) -> u64 {
    let in_partition = |partition| -> u64 {
        let vector = &snapshot.state().partition(partition).vector;
        writers.iter().map(|writer| vector.get(*writer).get()).sum()
    };
    PartitionId::user_partitions().map(in_partition).sum()
}

/// The unsent writes of this leaf.
pub(crate) struct UnsentWrites {
    store: Store,
    progress: Mutex<Progress>,
}

impl UnsentWrites {
    /// Counts until the node stops. Returns `None` on a hub.
    pub(crate) fn start(node: &NodeContext) -> Option<Arc<Self>> {
        let driver = node.driver.clone();
        let is_leaf = driver.local().is_leaf;
        let unsent = is_leaf.then(|| Arc::new(Self::read(node.store.clone())))?;
        let running = Arc::clone(&unsent);
        node.spawn(async move { running.run(&driver).await });
        Some(unsent)
    }

    fn read(store: Store) -> Self {
        let progress = small_file::read(&store.directory().join(FILE), FORMAT);
        Self {
            progress: Mutex::new(progress.unwrap_or_default()),
            store,
        }
    }

    /// Returns their number; `None` if no hub has ever reported.
    pub(crate) fn count(&self) -> Option<u64> {
        let mut progress = lock(&self.progress).clone();
        let confirmed = progress.confirmed?;
        progress.writers.extend(self.store.replica());
        Some(count_writes(&self.store.snapshot(), &progress.writers).saturating_sub(confirmed))
    }

    /// Follows the reports of the hubs. It also tells them of the lost writes that were saved here,
    /// and of dots that were used twice.
    async fn run(&self, driver: &Driver) {
        let warnings = Warnings::default();
        let mut reported = BTreeSet::new();
        loop {
            self.round(driver).await;
            let found = self.store.reused_dots().entities();
            report_reused_dots(&driver.calls, &found, &mut reported).await;
            if self.store.identity().is_scoped()
                && let Err(error) = publish_lost_writes(&self.store).await
                && warnings.is_due("lost writes")
            {
                tracing::warn!(%error, "cannot tell the hubs of the lost writes");
            }
            sleep(ROUND_PERIOD).await;
        }
    }

    async fn round(&self, driver: &Driver) {
        let before = lock(&self.progress).clone();
        let mut progress = before.clone();
        progress.writers.extend(self.store.replica());
        // This comes before the reports, so that a write in between does not count as confirmed.
        let snapshot = self.store.snapshot();
        let written = count_writes(&snapshot, &progress.writers);
        if progress.confirmed != Some(written) {
            let reports = driver.peers.all().await;
            let backlogs = reports.iter().filter_map(|report| report.status.backlog);
            // A backlog also has the writes of the system, so it can rise without ours.
            let lacked = backlogs.map(|backlog| backlog.outgoing).min();
            let confirmed = lacked.map(|lacked| written.saturating_sub(lacked));
            progress.confirmed = progress.confirmed.max(confirmed);
        }
        if progress.writers.len() > MAX_WRITERS {
            progress = Progress::default();
        } else if progress.confirmed == Some(written) {
            progress.writers = self.store.replica().into_iter().collect();
            progress.confirmed = Some(count_writes(&snapshot, &progress.writers));
        }
        drop(snapshot);
        if progress != before && (progress.confirmed.is_some() || before.confirmed.is_some()) {
            lock(&self.progress).clone_from(&progress);
            let path = self.store.directory().join(FILE);
            // On a full disk, the next start counts too many writes as unsent.
            let _failed = run_blocking(move || small_file::write(&path, FORMAT, &progress)).await;
        }
    }
}
