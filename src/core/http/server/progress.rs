//! Finds out how long an HTTP/2 connection has waited for its client.
//!
//! The socket does not show it: a client can read every byte and answer every ping, but allow no
//! data for a response.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::{Duration, Instant},
};

use axum::body::{Body, Bytes, HttpBody};
use grapevine_util::mutex::lock;
use hyper::body::{Frame, SizeHint};

/// A frame of up to this size may wait for the client unnoticed.
const MAX_UNWATCHED_BYTES: usize = 1_024;

/// The requests of one connection. Cheap to clone.
#[derive(Clone)]
pub(super) struct Progress(Arc<Mutex<RequestActivity>>);

struct RequestActivity {
    /// For each request in progress, since when its response waits for the client.
    waiting: BTreeMap<u64, Option<Instant>>,
    last_ended: Instant,
}

/// A request in progress. It becomes the body of its response.
pub(super) struct TrackedBody {
    progress: Progress,
    number: u64,
    body: Body,
    /// The last byte of a large frame, until the client has taken the others.
    tail: Option<Bytes>,
}

impl Progress {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(RequestActivity {
            waiting: BTreeMap::new(),
            last_ended: Instant::now(),
        })))
    }

    /// Notes that a request has begun.
    pub(super) fn begin(&self) -> TrackedBody {
        let waiting = &mut lock(&self.0).waiting;
        let number = waiting.last_key_value().map_or(0, |(last, _)| last + 1);
        waiting.insert(number, None);
        TrackedBody {
            progress: self.clone(),
            number,
            body: Body::empty(),
            tail: None,
        }
    }

    /// Returns how long the client has taken nothing of a response, or has had no request in
    /// progress.
    pub(super) fn waited(&self) -> Duration {
        let requests = lock(&self.0);
        if requests.waiting.is_empty() {
            return requests.last_ended.elapsed();
        }
        let oldest = requests.waiting.values().flatten().min();
        oldest.map_or(Duration::ZERO, Instant::elapsed)
    }
}

impl TrackedBody {
    /// Sets the body of the response.
    pub(super) fn with(mut self, body: Body) -> Self {
        self.body = body;
        self.set_waiting(true);
        self
    }

    fn set_waiting(&self, waits_for_client: bool) {
        let since = waits_for_client.then(Instant::now);
        lock(&self.progress.0).waiting.insert(self.number, since);
    }
}

impl Drop for TrackedBody {
    fn drop(&mut self) {
        let mut requests = lock(&self.progress.0);
        requests.waiting.remove(&self.number);
        requests.last_ended = Instant::now();
    }
}

impl HttpBody for TrackedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let mut frame = match self.tail.take() {
            Some(tail) => Poll::Ready(Some(Ok(Frame::data(tail)))),
            None => Pin::new(&mut self.body).poll_frame(context),
        };
        // hyper buffers a whole frame as soon as the client takes one byte of it. After the last
        // frame it drops the body, and then no limit of time or memory would count the buffer.
        if let Poll::Ready(Some(Ok(frame))) = &mut frame
            && let Some(data) = frame.data_mut()
            && data.len() > MAX_UNWATCHED_BYTES
        {
            self.tail = Some(data.split_off(data.len() - 1));
        }
        self.set_waiting(frame.is_ready());
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.tail.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.tail.is_some() {
            return SizeHint::default();
        }
        self.body.size_hint()
    }
}
