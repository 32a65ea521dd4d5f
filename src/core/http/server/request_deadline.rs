//! The time limit of a request. While the body arrives, it counts silence. The time for the
//! response begins when the body has ended.

use std::{
    future::Future,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::{Bytes, HttpBody};
use grapevine_server::ArrivalDeadline;
use hyper::body::{Frame, SizeHint};
use tokio::time::{Instant, timeout_at};

/// The deadline of one request.
pub(super) enum RequestDeadline {
    /// The request has no body.
    Fixed(Instant),
    /// The body moves the deadline.
    Moving(Arc<Mutex<Instant>>),
}

/// A body that moves the deadline of its request.
pub(super) struct TimedBody<B> {
    inner: B,
    bytes: u64,
    arrival: ArrivalDeadline,
    respond_within: Duration,
    deadline: Arc<Mutex<Instant>>,
}

impl RequestDeadline {
    /// Returns the deadline of a request with `body`, and the body that its handler must read.
    pub(super) fn with_body<B>(
        body: B,
        arrival: ArrivalDeadline,
        respond_within: Duration,
    ) -> (Self, TimedBody<B>) {
        let deadline = Arc::new(Mutex::new(arrival.at()));
        let body = TimedBody {
            inner: body,
            bytes: 0,
            arrival,
            respond_within,
            deadline: Arc::clone(&deadline),
        };
        (Self::Moving(deadline), body)
    }

    /// Runs `call` until the deadline. Returns `None` if it has not ended by then.
    pub(super) async fn run<F: Future>(&self, mut call: Pin<&mut F>) -> Option<F::Output> {
        loop {
            let at = self.at();
            match timeout_at(at, call.as_mut()).await {
                Ok(output) => return Some(output),
                Err(_) if self.at() > at => {}
                Err(_) => return None,
            }
        }
    }

    fn at(&self) -> Instant {
        match self {
            Self::Fixed(at) => *at,
            Self::Moving(at) => *lock(at),
        }
    }
}

fn lock(deadline: &Mutex<Instant>) -> MutexGuard<'_, Instant> {
    deadline.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A handler drops the body when it has read what it needs.
impl<B> Drop for TimedBody<B> {
    fn drop(&mut self) {
        *lock(&self.deadline) = Instant::now() + self.respond_within;
    }
}

impl<B: HttpBody<Data = Bytes> + Unpin> HttpBody for TimedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = &mut *self;
        let frame = ready!(Pin::new(&mut this.inner).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            this.bytes += data.len() as u64;
            this.arrival.note_size(this.bytes);
            *lock(&this.deadline) = this.arrival.at();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
