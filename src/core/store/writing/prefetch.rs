//! Reads the old rows of queued writes in parallel, so that the writer finds them in memory.
//!
//! The writer reads one row after the other. A prefetch only warms the caches: nothing waits for
//! it, and it is skipped while the disk is fast or idle, or all its threads are in use.

use std::{collections::HashSet, sync::Arc};

use grapevine_model::EntityId;
use tokio::{runtime::Handle, sync::Semaphore};

use super::publication::Publication;
use crate::{files::disk_reads::DiskReads, layout};

/// Maximum number of threads that prefetch for one store.
const MAX_THREADS: usize = 64;

/// Maximum number of threads that prefetch for one request.
const MAX_THREADS_PER_REQUEST: usize = 16;

/// Maximum number of rows that are prefetched for one request.
const MAX_ROWS: usize = 4_096;

#[derive(Debug)]
pub(crate) struct Prefetcher {
    publication: Arc<Publication>,
    reads: Arc<DiskReads>,
    permits: Arc<Semaphore>,
}

impl Prefetcher {
    pub(crate) fn new(publication: Arc<Publication>, reads: Arc<DiskReads>) -> Self {
        Self {
            publication,
            reads,
            permits: Arc::new(Semaphore::new(MAX_THREADS)),
        }
    }

    /// Begins to read the rows of `ids`.
    pub(crate) fn begin(&self, ids: &mut dyn Iterator<Item = EntityId>) {
        if !self.reads.is_busy() {
            return;
        }
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        let mut keys = Vec::new();
        let mut distinct = HashSet::new();
        for id in ids.take(MAX_ROWS) {
            let key = layout::entity_key(id.partition(), &id);
            keys.extend(distinct.insert(key.clone()).then_some(key));
        }
        let keys: Arc<[Vec<u8>]> = keys.into();
        let permits = std::iter::from_fn(|| Arc::clone(&self.permits).try_acquire_owned().ok());
        let permits: Vec<_> = permits
            .take(keys.len().min(MAX_THREADS_PER_REQUEST))
            .collect();
        let threads = permits.len();
        for (first, permit) in permits.into_iter().enumerate() {
            let keys = Arc::clone(&keys);
            let publication = Arc::clone(&self.publication);
            runtime.spawn_blocking(move || {
                // In turns, because the writer needs the first rows first.
                for key in keys.iter().skip(first).step_by(threads) {
                    publication.snapshot().load_pack(key);
                }
                drop(permit);
            });
        }
    }
}
