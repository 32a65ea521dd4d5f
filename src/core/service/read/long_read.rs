//! Long reads: lists and other reads that block. Each has a thread, and only a few run at once.

use std::{
    cell::RefCell,
    sync::{Arc, LazyLock},
    thread::available_parallelism,
    time::{Duration, Instant},
};

use grapevine_store::run_blocking;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore},
};

use crate::{ServiceError, access::Account};

/// Long reads run a few at a time. One core stays free for writes, peers and short requests,
/// however many lists are requested at once.
static LONG_READS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| {
    let processors = available_parallelism().map_or(1, usize::from);
    Arc::new(Semaphore::new(processors.saturating_sub(1).max(1)))
});

/// Users have their own permits, and each user takes one at a time. So a short list runs beside the
/// long list of another user, even on a small machine.
static USER_READS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| {
    let cores = available_parallelism().map_or(1, usize::from);
    Arc::new(Semaphore::new(cores.saturating_sub(1).max(4)))
});

/// Long reads that wait for other nodes use no core, so many more of them can run.
static REMOTE_READS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(32)));

/// The disk and the replicas also work for a long read. So its user pays for a part of its
/// duration, beside its CPU time. The other part may be the network, or the work of other clients.
const WAIT_DIVISOR: u32 = 4;
/// A page takes less than this, unless the replica is busy with others or hangs.
const MAX_CHARGED_WAIT: Duration = Duration::from_millis(200);

thread_local! {
    /// The permit of the long read that runs on this thread.
    static PERMIT: RefCell<Option<OwnedSemaphorePermit>> = const { RefCell::new(None) };
}

/// Releases the permit of this thread when it is dropped, also after a panic.
struct PermitGuard;

impl Drop for PermitGuard {
    fn drop(&mut self) {
        PERMIT.take();
    }
}

/// Prepares the long read on this thread to wait for other nodes. Fails on any other thread, which
/// must not block.
pub(crate) fn begin_remote_read(runtime: &Handle) -> Result<(), ServiceError> {
    PERMIT.with_borrow_mut(|permit| {
        let outside = || ServiceError::internal("a row of another node was not fetched in advance");
        let permit = permit.as_mut().ok_or_else(outside)?;
        if !Arc::ptr_eq(permit.semaphore(), &REMOTE_READS) {
            let remote = runtime.block_on(Arc::clone(&REMOTE_READS).acquire_owned());
            *permit = remote.map_err(ServiceError::internal)?;
        }
        Ok(())
    })
}

/// Runs `read`, which may block, once it has a permit, and returns its result. With an `account`,
/// it first waits for the turn of that user.
pub async fn long_read<T: Send + 'static>(
    account: Option<Arc<Account>>,
    read: impl FnOnce() -> Result<T, ServiceError> + Send + 'static,
) -> Result<T, ServiceError> {
    let (permits, turn) = match &account {
        Some(account) => (&*USER_READS, Some(account.long_reads.acquire().await)),
        None => (&*LONG_READS, None),
    };
    let permit = Arc::clone(permits).acquire_owned().await;
    let permit = permit.map_err(ServiceError::internal)?;
    let read = run_blocking(move || {
        PERMIT.set(Some(permit));
        let _released = PermitGuard;
        // A client that disconnects does not end the read, so it must not end the turn.
        let _turn = turn;
        let Some(account) = account else {
            return read();
        };
        let start = Instant::now();
        let result = account.long_reads.measure(read);
        charge_wait(&account, start);
        result
    });
    read.await.map_err(ServiceError::internal)?
}

/// Like [`long_read`], for a read that only calls replicas. All clients share their permits.
pub(crate) async fn replica_read<T: Send + 'static>(
    account: Option<Arc<Account>>,
    read: impl Future<Output = Result<T, ServiceError>> + Send + 'static,
) -> Result<T, ServiceError> {
    let Some(account) = account else {
        return read.await;
    };
    let turn = account.long_reads.acquire().await;
    // A client that disconnects does not stop the replicas, so it must not end the turn.
    let task = tokio::spawn(async move {
        let start = Instant::now();
        let result = account.long_reads.measure_polls(read).await;
        charge_wait(&account, start);
        drop(turn);
        result
    });
    task.await.map_err(ServiceError::internal)?
}

fn charge_wait(account: &Account, start: Instant) {
    let wait = start.elapsed().min(MAX_CHARGED_WAIT);
    account.long_reads.charge(wait / WAIT_DIVISOR);
}
