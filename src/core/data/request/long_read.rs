//! Long reads: lists and other reads that block. Each has a thread, and only a few run at once.

use std::{
    cell::RefCell,
    sync::Arc,
    time::{Duration, Instant},
};

use grapevine_access::Account;
use grapevine_store::{Erased, run_blocking};
use grapevine_util::future::BoxFuture;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore},
};

use crate::ServiceError;

/// Long reads that wait for other nodes use no core, so many of them can run.
const MAX_REMOTE_READS: usize = 32;
/// Even on a small machine, a short list runs beside the long list of another user.
const MIN_USER_READS: usize = 4;

/// The disk and the replicas also work for a long read. So its user pays for a part of its
/// duration, beside its CPU time. The other part may be the network, or the work of other clients.
const WAIT_DIVISOR: u32 = 4;
/// A page takes less than this, unless the replica is busy with others or hangs.
const MAX_CHARGED_WAIT: Duration = Duration::from_millis(200);

thread_local! {
    /// The permit of the long read that runs on this thread.
    static PERMIT: RefCell<Option<ReadPermit>> = const { RefCell::new(None) };
}

/// The permit of a running read.
struct ReadPermit {
    current: OwnedSemaphorePermit,
    /// Gives the permit that replaces `current` when the read begins to wait for other nodes.
    remote: Arc<Semaphore>,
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
pub fn begin_remote_read(runtime: &Handle) -> Result<(), ServiceError> {
    PERMIT.with_borrow_mut(|permit| {
        let outside = || ServiceError::internal("a row of another node was not fetched in advance");
        let permit = permit.as_mut().ok_or_else(outside)?;
        if !Arc::ptr_eq(permit.current.semaphore(), &permit.remote) {
            let remote = runtime.block_on(Arc::clone(&permit.remote).acquire_owned());
            permit.current = remote.map_err(ServiceError::internal)?;
        }
        Ok(())
    })
}

/// The permits for the long reads of one node.
pub struct LongReads {
    /// For the node itself, and for clients that are no users.
    trusted: Arc<Semaphore>,
    /// For users. Each user takes one at a time.
    users: Arc<Semaphore>,
    /// For reads that wait for other nodes.
    remote: Arc<Semaphore>,
}

impl LongReads {
    /// One of the `cores` stays free for writes, peers and short requests, however many lists are
    /// requested at once.
    #[must_use]
    pub fn new(cores: usize) -> Self {
        let spare_cores = cores.saturating_sub(1);
        Self {
            trusted: Arc::new(Semaphore::new(spare_cores.max(1))),
            users: Arc::new(Semaphore::new(spare_cores.max(MIN_USER_READS))),
            remote: Arc::new(Semaphore::new(MAX_REMOTE_READS)),
        }
    }

    /// Runs `read`, which may block, once it has a permit, and returns its result. With an
    /// `account`, it first waits for the turn of that user.
    pub fn run<T: Send + 'static>(
        self: Arc<Self>,
        account: Option<Arc<Account>>,
        read: impl FnOnce() -> Result<T, ServiceError> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, ServiceError>> {
        let read = self.run_erased(account, Box::new(|| read().map(Erased::new)));
        Box::pin(async { read.await.map(Erased::into_inner) })
    }

    /// The part of [`Self::run`] that is compiled once for all reads.
    fn run_erased(
        self: Arc<Self>,
        account: Option<Arc<Account>>,
        read: Box<dyn FnOnce() -> Result<Erased, ServiceError> + Send>,
    ) -> BoxFuture<'static, Result<Erased, ServiceError>> {
        Box::pin(async move {
            let (permits, turn) = match &account {
                Some(account) => (&self.users, Some(account.long_reads.acquire().await)),
                None => (&self.trusted, None),
            };
            let permit = Arc::clone(permits).acquire_owned().await;
            let permit = ReadPermit {
                current: permit.map_err(ServiceError::internal)?,
                remote: Arc::clone(&self.remote),
            };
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
        })
    }
}

/// Like [`LongReads::run`], for a read that only calls replicas. All clients share their permits.
pub async fn replica_read<T: Send + 'static>(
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
