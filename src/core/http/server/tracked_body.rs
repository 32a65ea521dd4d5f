//! Notes whether a handler has read the whole body of its request.
//!
//! Otherwise hyper can close an HTTP/1 connection after the response, without announcing that. A
//! proxy would reuse the connection, and the request of another client would fail.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
};

use axum::body::{Bytes, HttpBody};
use hyper::body::{Frame, Incoming, SizeHint};

/// The body of a request.
pub(super) struct TrackedBody {
    pub(super) inner: Incoming,
    /// It is set at the end of the body.
    pub(super) has_ended: Option<Arc<AtomicBool>>,
}

impl HttpBody for TrackedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
        if let Some(has_ended) = &self.has_ended
            && (frame.is_none() || self.inner.is_end_stream())
        {
            has_ended.store(true, Ordering::Relaxed);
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
