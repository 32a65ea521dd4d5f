//! Limits the requests that take long, so that only some of each kind run at once.

use std::{sync::Arc, thread::available_parallelism};

use tokio::sync::Semaphore;

use crate::access::FairSemaphore;

/// The maximum number of reads that wait for counters at once.
const MAX_WAITING_FOR_COUNTERS: usize = 2_048;
/// The maximum number of pages of changes that a replica reads at once.
const MAX_CHANGE_READS: usize = 4;
/// The maximum number of threads on which a replica reads rows for other nodes.
const MAX_ROW_READS: usize = 16;

/// The permits for requests that take long.
pub(crate) struct Limits {
    /// For reads that wait for a counter to reach a value.
    pub(crate) counters: FairSemaphore,
    /// For the changes that other nodes request. So long lists do not delay live streams.
    pub(crate) change_reads: Arc<Semaphore>,
    /// For the rows that other nodes request.
    pub(crate) row_reads: Arc<Semaphore>,
    /// For the threads that prepare the commands of batches: one for each core.
    pub(crate) preparations: Arc<Semaphore>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            counters: FairSemaphore::new(MAX_WAITING_FOR_COUNTERS),
            change_reads: Arc::new(Semaphore::new(MAX_CHANGE_READS)),
            row_reads: Arc::new(Semaphore::new(MAX_ROW_READS)),
            preparations: Arc::new(Semaphore::new(cores())),
        }
    }
}

pub(crate) fn cores() -> usize {
    available_parallelism().map_or(1, usize::from)
}
