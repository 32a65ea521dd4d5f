//! A response that counts as memory until its client has read it.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::{
    BoxError,
    body::{Body, Bytes, HttpBody},
    response::Response,
};
use grapevine_server::{ConnectionPermit, OutOfResponseMemory, PendingResponse, ResponseMemory};
use grapevine_service::{Caller, access::SharePermit};
use hyper::body::{Frame, SizeHint};

use super::authorized_body::AuthorizedBody;

/// A streamed response counts as at least this many bytes, so there are at most 1,024 of them.
const MIN_COUNTED_BYTES: usize = 256 * 1024;

/// A response of a known size counts as at least this many bytes, for the memory of its request.
const MIN_SMALL_BYTES: usize = 16 * 1_024;

/// The size of a chunk that is handed to the connection. Smaller responses are counted only if
/// others wait on the same connection.
const CHUNK_BYTES: usize = 64 * 1024;

/// Returns true if a response fits in one chunk.
pub(crate) fn is_small(response: &Response) -> bool {
    let bytes = HttpBody::size_hint(response.body()).exact();
    bytes.is_some_and(|bytes| bytes <= CHUNK_BYTES as u64)
}

/// Returns `response` with a body that counts until its client has read it. The connection is
/// closed if the client is too slow and others need the memory. `extra_bytes` count in addition to
/// the body.
pub(crate) async fn reserve_memory(
    response_memory: &ResponseMemory,
    response: Response,
    extra_bytes: usize,
    caller: Option<Caller>,
    mut share: SharePermit,
    permit: &Arc<ConnectionPermit>,
) -> Result<Response, BoxError> {
    let exact = HttpBody::size_hint(response.body()).exact();
    let exact = exact.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    let body_bytes = exact.map_or(MIN_COUNTED_BYTES, |bytes| bytes.max(MIN_SMALL_BYTES));
    let bytes = body_bytes.saturating_add(extra_bytes);
    share.resize(bytes)?;
    let pending = response_memory.reserve(bytes, permit.abort_token()).await?;
    Ok(response.map(|body| {
        Body::new(BudgetedChunks {
            inner: AuthorizedBody::new(body, caller),
            rest: Bytes::new(),
            has_known_size: exact.is_some(),
            extra_bytes,
            pending,
            share,
            permit: Arc::clone(permit),
        })
    }))
}

/// A response body that is sent in chunks.
struct BudgetedChunks {
    inner: AuthorizedBody<Body>,
    /// The part of the last frame that is not sent yet.
    rest: Bytes,
    /// Whether the size was known from the start.
    has_known_size: bool,
    /// The memory of the encoder that reads this body, if there is one.
    extra_bytes: usize,
    pending: PendingResponse,
    share: SharePermit,
    permit: Arc<ConnectionPermit>,
}

impl Drop for BudgetedChunks {
    fn drop(&mut self) {
        self.permit.mark_idle();
    }
}

impl HttpBody for BudgetedChunks {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        if this.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut this.inner).poll_frame(context)?) else {
                return Poll::Ready(None);
            };
            match frame.into_data() {
                Ok(data) => this.rest = data,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            }
            let bytes = this.rest.len().max(MIN_COUNTED_BYTES) + this.extra_bytes;
            if !this.has_known_size
                && (this.share.resize(bytes).is_err() || !this.pending.resize(bytes))
            {
                return Poll::Ready(Some(Err(OutOfResponseMemory.into())));
            }
        }
        this.pending.note_read();
        let chunk = this.rest.split_to(this.rest.len().min(CHUNK_BYTES));
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.len() as u64;
        match self.inner.size_hint().exact() {
            Some(bytes) => SizeHint::with_exact(bytes + rest),
            None => SizeHint::default(),
        }
    }
}
