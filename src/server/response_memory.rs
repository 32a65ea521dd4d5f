//! Limits the memory of the responses that wait for their clients.
//!
//! A response counts until its last chunk is handed to the connection. When the limit is reached, the node
//! closes the connections whose clients have read nothing for a while, so that it can answer the clients that
//! do read.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The maximum size of all responses that are being sent: 256 MiB. Those that wait for a place may have as much again.
const MAX_ANSWERS_BYTES: usize = 256 * 1024 * 1024;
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
pub struct Answers(Arc<Mutex<Held>>);

#[derive(Debug, Default)]
struct Held {
    max_bytes: usize,
    stalled_after: Duration,
    next: u64,
    bytes: usize,
    /// The size of the responses that wait for a place.
    waiting_bytes: usize,
    by_number: BTreeMap<u64, Counted>,
}

#[derive(Debug)]
struct Counted {
    bytes: usize,
    /// When its client read something last.
    last_read: Instant,
    connection: CancellationToken,
}

impl Default for Answers {
    fn default() -> Self {
        Self::new(MAX_ANSWERS_BYTES, STALLED_AFTER)
    }
}

impl Answers {
    fn new(max_bytes: usize, stalled_after: Duration) -> Self {
        let held = Held {
            max_bytes,
            stalled_after,
            ..Held::default()
        };
        Self(Arc::new(Mutex::new(held)))
    }

    /// Returns the memory for clients without an access token. A new response does not wait: it replaces the oldest.
    #[must_use]
    pub fn for_strangers() -> Self {
        Self::new(MAX_STRANGERS_BYTES, Duration::ZERO)
    }

    /// Reserves memory for a response of `bytes` bytes. `connection` is cancelled if the client is too slow and others
    /// need the memory.
    pub async fn reserve(
        &self,
        bytes: usize,
        connection: &CancellationToken,
    ) -> Result<PendingResponse, OutOfResponseMemory> {
        let began = Instant::now();
        let mut waiting = None;
        loop {
            if let Some(number) = self.held().enter(bytes, connection) {
                let answers = self.clone();
                return Ok(PendingResponse { answers, number });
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

    /// Counts a response that waits for a place, until the result is dropped. Such a response already takes memory.
    fn wait(&self, bytes: usize) -> Result<Waiting, OutOfResponseMemory> {
        let mut held = self.held();
        if held.waiting_bytes + bytes > held.max_bytes {
            return Err(OutOfResponseMemory);
        }
        held.waiting_bytes += bytes;
        Ok(Waiting(self.clone(), bytes))
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Held {
    fn enter(&mut self, bytes: usize, connection: &CancellationToken) -> Option<u64> {
        self.free_memory(bytes, None).then(|| {
            self.next += 1;
            self.bytes += bytes;
            let one = Counted {
                bytes,
                last_read: Instant::now(),
                connection: connection.clone(),
            };
            self.by_number.insert(self.next, one);
            self.next
        })
    }

    /// Disconnects idle clients, the longest idle first, until `more` bytes fit. Spares the response
    /// `except`. Returns false if they do not fit.
    fn free_memory(&mut self, more: usize, except: Option<u64>) -> bool {
        while self.bytes + more > self.max_bytes {
            let others = self.by_number.iter().filter(|(it, _)| Some(**it) != except);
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

    fn leave(&mut self, number: u64) -> Option<Counted> {
        let one = self.by_number.remove(&number)?;
        self.bytes -= one.bytes;
        Some(one)
    }
}

/// A response that waits for a place, with its size.
struct Waiting(Answers, usize);

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.held().waiting_bytes -= self.1;
    }
}

/// A response that waits for its client, with the memory that it holds.
#[derive(Debug)]
pub struct PendingResponse {
    answers: Answers,
    number: u64,
}

impl PendingResponse {
    /// Notes that the client has read something.
    pub fn note_read(&self) {
        if let Some(one) = self.answers.held().by_number.get_mut(&self.number) {
            one.last_read = Instant::now();
        }
    }

    /// Sets the size of the response. Returns false if there is no memory for that.
    #[must_use]
    pub fn resize(&self, bytes: usize) -> bool {
        let mut held = self.answers.held();
        let before = held.by_number.get(&self.number).map_or(0, |one| one.bytes);
        let fits = held.free_memory(bytes.saturating_sub(before), Some(self.number));
        if let Some(one) = held.by_number.get_mut(&self.number).filter(|_| fits) {
            one.bytes = bytes;
            held.bytes = held.bytes + bytes - before;
        }
        fits
    }
}

impl Drop for PendingResponse {
    fn drop(&mut self) {
        self.answers.held().leave(self.number);
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn an_idle_client_is_disconnected_when_responses_need_memory() {
        const BYTES: usize = 8 * 1024 * 1024;
        let answers = Answers::default();
        let hold = async |connection: &CancellationToken| answers.reserve(BYTES, connection).await;
        let idle = CancellationToken::new();
        let mut unread = Vec::new();
        for _ in 0..MAX_ANSWERS_BYTES / BYTES {
            unread.push(hold(&idle).await.expect("the limit is not reached"));
        }
        assert_eq!(answers.held().bytes, MAX_ANSWERS_BYTES);
        for one in answers.held().by_number.values_mut() {
            one.last_read = Instant::now() + Duration::from_secs(3_600);
        }
        let new = CancellationToken::new();
        // As many responses may wait as are being sent, and the next one is refused at once.
        let (began, mut waiting) = (Instant::now(), JoinSet::new());
        for _ in 0..=MAX_ANSWERS_BYTES / BYTES {
            let (answers, new) = (answers.clone(), new.clone());
            waiting.spawn(async move { answers.reserve(BYTES, &new).await.map(drop) });
        }
        let refused = waiting.join_next().await.expect("some wait");
        refused.expect("no panic").expect_err("too many wait");
        assert!(began.elapsed() < MAX_WAIT);
        drop(waiting);
        hold(&new).await.expect_err("all clients are reading");
        let long_ago = Instant::now().checked_sub(STALLED_AFTER);
        if let Some(mut first) = answers.held().by_number.first_entry() {
            first.get_mut().last_read = long_ago.expect("the machine has been up for longer");
        }
        let last = hold(&new).await.expect("one client is idle");
        assert!(idle.is_cancelled() && !new.is_cancelled());
        drop((unread, last));
        assert_eq!(answers.held().bytes, 0);
    }
}
