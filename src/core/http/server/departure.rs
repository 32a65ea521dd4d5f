//! Notices that the client of an HTTP/1 connection has left while its request runs.
//!
//! A client that closes its connection looks like one that closes only its sending side, and still
//! waits for the response. So a write runs to its end, unless its handler has marked it as
//! [`Cancelable`]. A read ends if it sends nothing for [`GRACE`] after that: an export or a stream
//! of events must not go on for nobody. If it sends something, a client that has left resets the
//! connection.

use std::{
    future::Future,
    io,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use grapevine_util::mutex::lock;
use hyper::{
    Request,
    body::{Body as _, Incoming},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

/// The time for which a read may send nothing after its client has closed the sending side.
const GRACE: Duration = Duration::from_secs(1);

/// Says if the running request of a connection ends when its client leaves.
#[derive(Clone, Default)]
pub(crate) struct Cancelable(Arc<AtomicBool>);

impl Cancelable {
    pub(crate) fn set(&self, is_cancelable: bool) {
        self.0.store(is_cancelable, Ordering::Relaxed);
    }

    fn get(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// A connection that hyper shares with the check for a departure. hyper does not read it while a
/// request runs. All clones must be used by one task.
pub(super) struct WatchedStream<S>(Arc<Mutex<SharedStream<S>>>);

struct SharedStream<S> {
    stream: S,
    cancelable: Cancelable,
    /// The first byte of the next request, if the check has read it.
    peeked: Option<u8>,
    /// True while a write waits for the client, which has its own time limit.
    is_blocked: bool,
    grace: Option<Pin<Box<Sleep>>>,
}

impl<S> Clone for WatchedStream<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S> WatchedStream<S> {
    pub(super) fn new(stream: S) -> Self {
        Self(Arc::new(Mutex::new(SharedStream {
            stream,
            cancelable: Cancelable::default(),
            peeked: None,
            is_blocked: false,
            grace: None,
        })))
    }

    /// Notes the beginning of a request. A read without a body is cancelable at once. Any other
    /// request gets the flag as an extension.
    pub(super) fn begin_request(&self, request: &mut Request<Incoming>) {
        let mut state = lock(&self.0);
        let is_read = request.method().is_safe() && request.body().is_end_stream();
        state.cancelable.set(is_read);
        if !is_read {
            request.extensions_mut().insert(state.cancelable.clone());
        }
        state.grace = None;
    }
}

impl<S: AsyncRead + Unpin> WatchedStream<S> {
    /// Is ready once the client of a cancelable request has left. Poll it after each poll of the
    /// connection.
    pub(super) fn poll_departure(&self, context: &mut Context<'_>) -> Poll<()> {
        let state = &mut *lock(&self.0);
        if !state.cancelable.get() || state.peeked.is_some() || state.is_blocked {
            return Poll::Pending;
        }
        let mut byte = [0];
        let mut buffer = ReadBuf::new(&mut byte);
        match ready!(Pin::new(&mut state.stream).poll_read(context, &mut buffer)) {
            // TLS reports a close without its alert as this error.
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Poll::Ready(()),
            Ok(()) | Err(_) => state.peeked = buffer.filled().first().copied(),
        }
        if state.peeked.is_some() {
            // hyper may be waiting for this byte.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let grace = state.grace.get_or_insert_with(|| Box::pin(sleep(GRACE)));
        grace.as_mut().poll(context)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WatchedStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = lock(&self.0);
        match state.peeked.take_if(|_| buffer.remaining() > 0) {
            Some(byte) => {
                buffer.put_slice(&[byte]);
                Poll::Ready(Ok(()))
            }
            None => Pin::new(&mut state.stream).poll_read(context, buffer),
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WatchedStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut state = lock(&self.0);
        let written = Pin::new(&mut state.stream).poll_write(context, bytes);
        state.is_blocked = written.is_pending();
        state.grace = None;
        written
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut state = lock(&self.0);
        let written = Pin::new(&mut state.stream).poll_write_vectored(context, pieces);
        state.is_blocked = written.is_pending();
        state.grace = None;
        written
    }

    fn is_write_vectored(&self) -> bool {
        lock(&self.0).stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = lock(&self.0);
        let flushed = Pin::new(&mut state.stream).poll_flush(context);
        state.is_blocked = flushed.is_pending();
        flushed
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut lock(&self.0).stream).poll_shutdown(context)
    }
}
