//! A limit on the memory that all requests take together, while they arrive and until they are
//! answered.
//!
//! A request takes memory from the budget as its bytes arrive. An announced length alone reserves
//! nothing. If the budget is used up for a while, the client is asked to retry.

use std::{
    future::Future,
    pin::Pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_util::mutex::lock;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

/// The maximum size in bytes of all requests of a server: 256 MiB.
const MAX_REQUESTS_BYTES: usize = 256 * 1024 * 1024;

/// The same for clients without an access token. They cannot take the memory of the others.
const MAX_ANONYMOUS_BYTES: usize = 32 * 1024 * 1024;

/// How long a request waits for memory.
const MEMORY_WAIT: Duration = Duration::from_secs(1);

/// Too many requests are in memory.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("this node holds too many requests at the moment; try again")]
pub struct OutOfRequestMemory;

/// More memory, once there is some.
pub type AcquireFuture =
    Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, OutOfRequestMemory>> + Send>>;

/// The memory budget. Cheap to clone.
#[derive(Clone, Debug)]
pub struct RequestMemory {
    admitted: Arc<Semaphore>,
    anonymous: Arc<Semaphore>,
}

impl Default for RequestMemory {
    fn default() -> Self {
        Self::new(MAX_REQUESTS_BYTES)
    }
}

impl RequestMemory {
    /// Creates a budget of `bytes` for all requests together.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        Self {
            admitted: Arc::new(Semaphore::new(bytes)),
            anonymous: Arc::new(Semaphore::new(MAX_ANONYMOUS_BYTES)),
        }
    }

    /// Returns the reservation of a new request. It holds nothing yet.
    #[must_use]
    pub fn reservation(&self, is_anonymous: bool) -> Reservation {
        let budget = if is_anonymous {
            &self.anonymous
        } else {
            &self.admitted
        };
        Reservation {
            budget: budget.clone(),
            permit: Mutex::new(None),
        }
    }
}

/// The memory that one request has reserved. It is free again when this is dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<Semaphore>,
    permit: Mutex<Option<OwnedSemaphorePermit>>,
}

impl Reservation {
    /// Adds memory that this waited for.
    pub fn keep(&self, more: OwnedSemaphorePermit) {
        match &mut *lock(&self.permit) {
            Some(permit) => permit.merge(more),
            none => *none = Some(more),
        }
    }

    /// Takes memory if there is enough. Returns whether there is.
    pub fn try_take(&self, bytes: u32) -> bool {
        let taken = self.budget.clone().try_acquire_many_owned(bytes);
        taken.map(|more| self.keep(more)).is_ok()
    }

    /// Waits for memory, for a limited time.
    pub fn wait(&self, bytes: u32) -> AcquireFuture {
        let more = self.budget.clone().acquire_many_owned(bytes);
        Box::pin(async move {
            match timeout(MEMORY_WAIT, more).await {
                Ok(Ok(more)) => Ok(more),
                Ok(Err(_)) | Err(_) => Err(OutOfRequestMemory),
            }
        })
    }
}
