//! Sends calls over one link, and waits for their responses.
//!
//! Invariants: a call without a response ends after its time, and the node that is called learns
//! when nobody waits for its response any more.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use grapevine_util::codec;
use tokio::{
    sync::oneshot,
    task::AbortHandle,
    time::{Instant, sleep, timeout},
};

use super::{
    Call, CallError, CallLink,
    link::{EncodedResult, Envelope},
};
use crate::{mutex::lock, transport::LinkSender};

/// A probe is sent after each such time without any bytes from the other node.
const PROBE_AFTER: Duration = Duration::from_millis(500);
/// The connection ends when so many probes in a row have no response.
const MAX_PROBES: usize = 2;

const ENDED: &str = "the connection has ended";

/// The calls that wait for a response, by their numbers; `None` once the connection has ended.
type Waiting = Mutex<Option<BTreeMap<u64, oneshot::Sender<EncodedResult>>>>;

/// The calling end of a link. Many calls can wait at the same time.
#[derive(Debug)]
pub struct CallConnection {
    sender: LinkSender,
    waiting: Arc<Waiting>,
    next_number: AtomicU64,
    last_used: Mutex<Instant>,
    reader: AbortHandle,
}

impl CallConnection {
    /// Reads the responses from `link`, until the connection is dropped.
    #[must_use]
    pub fn new(link: CallLink) -> Self {
        let waiting = Arc::new(Mutex::new(Some(BTreeMap::new())));
        Self {
            sender: link.sender.clone(),
            reader: tokio::spawn(read_responses(link, Arc::clone(&waiting))).abort_handle(),
            waiting,
            next_number: AtomicU64::new(0),
            last_used: Mutex::new(Instant::now()),
        }
    }

    /// Sends `call` once, and waits for the response at most for `within`.
    pub async fn call<C: Call>(
        &self,
        call: &C,
        within: Duration,
    ) -> Result<C::Response, CallError<C::Error>> {
        let request = codec::encode(call).map_err(|error| CallError::NotRun(error.to_string()))?;
        let mut pending = self
            .send(C::NAME, request.into())
            .map_err(CallError::NotRun)?;
        let encoded = timeout(within, &mut pending.result)
            .await
            .map_err(|_| CallError::NoResponse(format!("no response within {within:.1?}")))?
            .map_err(|_| CallError::NoResponse(ENDED.to_owned()))?
            .map_err(CallError::NotRun)?;
        let result: Result<C::Response, C::Error> =
            codec::decode(&encoded).map_err(|error| CallError::NoResponse(error.to_string()))?;
        result.map_err(CallError::Failed)
    }

    fn send(&self, name: &str, request: Bytes) -> Result<PendingCall<'_>, String> {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let (sender, result) = oneshot::channel();
        lock(&self.waiting)
            .as_mut()
            .ok_or(ENDED)?
            .insert(number, sender);
        let pending = PendingCall {
            connection: self,
            number,
            result,
        };
        Envelope::Request(number, name.to_owned(), request).send(&self.sender)?;
        Ok(pending)
    }

    /// Returns only when the other node has become silent, and ends the link then.
    pub(super) async fn probe(&self) {
        let mut probes = 0;
        loop {
            let received = self.sender.received_bytes();
            sleep(PROBE_AFTER).await;
            if self.sender.received_bytes() != received {
                probes = 0;
            } else if probes < MAX_PROBES {
                probes += 1;
                let _ended = Envelope::Probe.send(&self.sender);
            } else {
                self.sender.abort();
                return;
            }
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.waiting).is_none()
    }

    pub(super) fn mark_used(&self) {
        *lock(&self.last_used) = Instant::now();
    }

    pub(super) fn is_idle_for(&self, duration: Duration) -> bool {
        lock(&self.last_used).elapsed() > duration
            && lock(&self.waiting).as_ref().is_none_or(BTreeMap::is_empty)
    }
}

impl Drop for CallConnection {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// A call that waits for a response. Dropping it tells the other node if the response has not come.
struct PendingCall<'a> {
    connection: &'a CallConnection,
    number: u64,
    result: oneshot::Receiver<EncodedResult>,
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.connection.mark_used();
        if take_caller(&self.connection.waiting, self.number).is_some() {
            let _ended = Envelope::Cancel(self.number).send(&self.connection.sender);
        }
    }
}

fn take_caller(waiting: &Waiting, number: u64) -> Option<oneshot::Sender<EncodedResult>> {
    lock(waiting).as_mut()?.remove(&number)
}

/// Passes the responses on until the link ends.
async fn read_responses(mut link: CallLink, waiting: Arc<Waiting>) {
    while let Some(envelope) = link.receive().await {
        match envelope {
            Envelope::Response(number, result) => {
                if let Some(caller) = take_caller(&waiting, number) {
                    let _gave_up = caller.send(result);
                }
            }
            Envelope::Closing => {
                for (_, caller) in lock(&waiting).take().into_iter().flatten() {
                    let _gave_up = caller.send(Err("it stops".to_owned()));
                }
                break;
            }
            Envelope::Request(..) | Envelope::Cancel(_) | Envelope::Probe if link.is_shared() => {}
            Envelope::Request(..) | Envelope::Cancel(_) | Envelope::Probe => break,
        }
    }
    lock(&waiting).take();
}
