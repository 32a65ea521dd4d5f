//! Limits the memory of the responses that wait for their clients.
//!
//! A response counts until its last chunk is handed to the connection. When the limit is reached,
//! the node closes the connections whose clients have read nothing for a while, so that it can
//! answer the clients that do read.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use grapevine_util::mutex::lock;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The maximum size of all responses that are being sent: 256 MiB. Those that wait for memory may
/// have as much again.
const MAX_TOTAL_BYTES: usize = 256 * 1024 * 1024;
/// The maximum size of all responses to clients without an access token.
const MAX_STRANGERS_BYTES: usize = 32 * 1024 * 1024;
/// A client that has read nothing for this long may be disconnected.
const STALLED_AFTER: Duration = Duration::from_secs(1);

/// How long a response waits for memory, and how often it tries.
const MAX_WAIT: Duration = Duration::from_secs(2);
const RETRY_PERIOD: Duration = Duration::from_millis(20);

/// Too many responses wait for their clients.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("too many responses of this node wait for slow clients; try again")]
pub struct OutOfResponseMemory;

/// The responses that wait for their clients. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ResponseMemory(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    max_bytes: usize,
    stalled_after: Duration,
    next: u64,
    bytes: usize,
    /// The size of the responses that wait for memory.
    waiting_bytes: usize,
    by_number: BTreeMap<u64, Allocation>,
}

#[derive(Debug)]
struct Allocation {
    bytes: usize,
    /// When its client read something last.
    last_read: Instant,
    connection: CancellationToken,
}

impl Default for ResponseMemory {
    fn default() -> Self {
        Self::new(MAX_TOTAL_BYTES, STALLED_AFTER)
    }
}

impl ResponseMemory {
    fn new(max_bytes: usize, stalled_after: Duration) -> Self {
        let state = State {
            max_bytes,
            stalled_after,
            ..State::default()
        };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Returns the memory for clients without an access token. A new response does not wait: it
    /// replaces the oldest.
    #[must_use]
    pub fn for_anonymous() -> Self {
        Self::new(MAX_STRANGERS_BYTES, Duration::ZERO)
    }

    /// Reserves memory for a response of `bytes` bytes. `connection` is cancelled if the client is
    /// too slow and others need the memory.
    pub async fn reserve(
        &self,
        bytes: usize,
        connection: &CancellationToken,
    ) -> Result<PendingResponse, OutOfResponseMemory> {
        let began = Instant::now();
        let mut waiting = None;
        loop {
            if let Some(number) = lock(&self.0).enter(bytes, connection) {
                let memory = self.clone();
                return Ok(PendingResponse { memory, number });
            }
            if began.elapsed() > MAX_WAIT {
                return Err(OutOfResponseMemory);
            }
            if waiting.is_none() {
                waiting = Some(self.wait(bytes)?);
            }
            sleep(RETRY_PERIOD).await;
        }
    }

    /// Counts a response that waits for memory, until the result is dropped. Such a response
    /// already takes memory.
    fn wait(&self, bytes: usize) -> Result<WaitGuard, OutOfResponseMemory> {
        let mut state = lock(&self.0);
        if state.waiting_bytes + bytes > state.max_bytes {
            return Err(OutOfResponseMemory);
        }
        state.waiting_bytes += bytes;
        Ok(WaitGuard(self.clone(), bytes))
    }
}

impl State {
    fn enter(&mut self, bytes: usize, connection: &CancellationToken) -> Option<u64> {
        self.free_memory(bytes, None).then(|| {
            self.next += 1;
            self.bytes += bytes;
            let one = Allocation {
                bytes,
                last_read: Instant::now(),
                connection: connection.clone(),
            };
            self.by_number.insert(self.next, one);
            self.next
        })
    }

    /// Disconnects idle clients, the longest idle first, until `more` bytes fit. Spares the
    /// response `except`. Returns false if they do not fit.
    fn free_memory(&mut self, more: usize, except: Option<u64>) -> bool {
        while self.bytes + more > self.max_bytes {
            let others = self
                .by_number
                .iter()
                .filter(|(number, _)| Some(**number) != except);
            let idle = others.min_by_key(|(_, one)| one.last_read);
            let idle = idle.filter(|(_, one)| one.last_read.elapsed() >= self.stalled_after);
            let Some(number) = idle.map(|(number, _)| *number) else {
                return false;
            };
            if let Some(one) = self.leave(number) {
                one.connection.cancel();
            }
        }
        true
    }

    fn leave(&mut self, number: u64) -> Option<Allocation> {
        let one = self.by_number.remove(&number)?;
        self.bytes -= one.bytes;
        Some(one)
    }
}

/// A response that waits for memory, with its size.
struct WaitGuard(ResponseMemory, usize);

impl Drop for WaitGuard {
    fn drop(&mut self) {
        lock(&self.0.0).waiting_bytes -= self.1;
    }
}

/// A response that waits for its client, with the memory that it holds.
#[derive(Debug)]
pub struct PendingResponse {
    memory: ResponseMemory,
    number: u64,
}

impl PendingResponse {
    /// Notes that the client has read something.
    pub fn note_read(&self) {
        if let Some(one) = lock(&self.memory.0).by_number.get_mut(&self.number) {
            one.last_read = Instant::now();
        }
    }

    /// Sets the size of the response. Returns false if there is no memory for that.
    #[must_use]
    pub fn resize(&self, bytes: usize) -> bool {
        let mut state = lock(&self.memory.0);
        let before = state.by_number.get(&self.number).map_or(0, |one| one.bytes);
        let fits = state.free_memory(bytes.saturating_sub(before), Some(self.number));
        if let Some(one) = state.by_number.get_mut(&self.number).filter(|_| fits) {
            one.bytes = bytes;
            state.bytes = state.bytes + bytes - before;
        }
        fits
    }
}

impl Drop for PendingResponse {
    fn drop(&mut self) {
        lock(&self.memory.0).leave(self.number);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        task::{Context, Poll, Waker},
    };

    use super::*;

    #[tokio::test]
    async fn an_idle_client_is_disconnected_when_responses_need_memory() {
        const BYTES: usize = 8 * 1024 * 1024;
        let memory = ResponseMemory::default();
        let reserve =
            async |connection: &CancellationToken| memory.reserve(BYTES, connection).await;
        let idle = CancellationToken::new();
        let mut unread = Vec::new();
        for _ in 0..MAX_TOTAL_BYTES / BYTES {
            unread.push(reserve(&idle).await.expect("the limit is not reached"));
        }
        assert_eq!(lock(&memory.0).bytes, MAX_TOTAL_BYTES);
        for one in lock(&memory.0).by_number.values_mut() {
            one.last_read = Instant::now() + Duration::from_secs(3_600);
        }
        let new = CancellationToken::new();
        // As many responses may wait as are being sent, and the next one is refused at once.
        let mut context = Context::from_waker(Waker::noop());
        let mut waiting = Vec::new();
        for _ in 0..MAX_TOTAL_BYTES / BYTES {
            let mut response = Box::pin(reserve(&new));
            assert!(response.as_mut().poll(&mut context).is_pending());
            waiting.push(response);
        }
        let refused = pin!(reserve(&new)).poll(&mut context);
        assert!(matches!(refused, Poll::Ready(Err(OutOfResponseMemory))));
        drop(waiting);
        reserve(&new).await.expect_err("all clients are reading");
        let long_ago = Instant::now().checked_sub(STALLED_AFTER);
        if let Some(mut first) = lock(&memory.0).by_number.first_entry() {
            first.get_mut().last_read = long_ago.expect("the machine has been up for longer");
        }
        let last = reserve(&new).await.expect("one client is idle");
        assert!(idle.is_cancelled() && !new.is_cancelled());
        drop((unread, last));
        assert_eq!(lock(&memory.0).bytes, 0);
    }
}
