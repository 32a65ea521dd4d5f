//! Responses of server-sent events (the HTML standard, section 9.2). The body goes on until the
//! listener ends.

use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use axum::{
    body::{Body, Bytes, HttpBody},
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::Response,
};
use grapevine_service::{Changes, Event, Listener};
use hyper::body::Frame;

const EVENT_STREAM: HeaderValue = HeaderValue::from_static("text/event-stream");
const HEADERS: [(HeaderName, HeaderValue); 3] = [
    (header::CONTENT_TYPE, EVENT_STREAM),
    (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
    // Without this, nginx with default settings buffers some kilobytes of events.
    (
        HeaderName::from_static("x-accel-buffering"),
        HeaderValue::from_static("no"),
    ),
];

/// The connection takes a large event in pieces of this size.
const PIECE_BYTES: usize = 64 * 1_024;

/// Tells a browser to reconnect after 3 s.
const COME_BACK: &[u8] = b"retry: 3000\n\n";

/// The last event for a client that reads too slowly.
const OVERFLOW: &[u8] =
    b"event: overflow\ndata: {\"detail\":\"you read too slowly; reconnect with Last-Event-ID\"}\n\n";

/// Returns true if a request accepts only server-sent events, as the requests of an `EventSource`
/// do.
pub(crate) fn accepts_only_events(headers: &HeaderMap) -> bool {
    headers.get(header::ACCEPT) == Some(&EVENT_STREAM)
}

/// Turns a temporary refusal into an empty event stream, after which an `EventSource` reconnects.
/// After a 503 it never does.
pub(crate) fn turn_into_reconnect(response: &mut Response) {
    *response.status_mut() = StatusCode::OK;
    *response.body_mut() = Body::from(COME_BACK);
    let headers = response.headers_mut();
    headers.remove(header::CONTENT_LENGTH);
    headers.remove(header::RETRY_AFTER);
    set_headers(headers);
}

/// Builds the response that sends the events of `listener`. Each change is an event with the name
/// `name`.
pub(super) fn respond(listener: Listener, name: &'static str) -> Response {
    stream(next(listener, name))
}

/// Builds the response that sends the bytes of `first`, and of each chunk after it.
#[must_use]
pub fn stream(first: NextChunk) -> Response {
    let mut response = Response::new(Body::new(EventStreamBody(Some(first))));
    set_headers(response.headers_mut());
    response
}

fn set_headers(headers: &mut HeaderMap) {
    for (name, value) in HEADERS {
        headers.insert(name, value);
    }
}

/// Returns true for a response of server-sent events. Such a response checks the access token and
/// the speed of its client itself.
pub(crate) fn is_live(response: &Response) -> bool {
    response.headers().get(header::CONTENT_TYPE) == Some(&EVENT_STREAM)
}

/// Waits for the next bytes of a stream.
pub type NextChunk = Pin<Box<dyn Future<Output = Chunk> + Send>>;

/// The next bytes of a stream, and what comes after them.
pub struct Chunk {
    bytes: Bytes,
    next: Option<NextChunk>,
}

impl Chunk {
    /// `bytes`, and then those of `next`.
    #[must_use]
    pub const fn more(bytes: Bytes, next: NextChunk) -> Self {
        Self {
            bytes,
            next: Some(next),
        }
    }

    /// The end, without further bytes.
    #[must_use]
    pub const fn end() -> Self {
        Self::last(Bytes::new())
    }

    const fn last(bytes: Bytes) -> Self {
        Self { bytes, next: None }
    }
}

/// It keeps the connection open.
pub const HEARTBEAT: Bytes = Bytes::from_static(b":\n\n");

struct EventStreamBody(Option<NextChunk>);

fn next(mut listener: Listener, name: &'static str) -> NextChunk {
    Box::pin(async move {
        let bytes = match listener.next().await {
            Event::Changes(changes) if changes.are_large() => {
                return send_each(pieces(changes, name), next(listener, name)).await;
            }
            Event::Changes(changes) => changes.encoded(|| {
                let pieces: Vec<_> = pieces(changes.clone(), name).collect();
                pieces.concat().into()
            }),
            Event::Heartbeat => HEARTBEAT,
            Event::Overflow => return Chunk::last(Bytes::from_static(OVERFLOW)),
            Event::End => return Chunk::end(),
        };
        Chunk::more(bytes, next(listener, name))
    })
}

/// Sends the pieces one by one, and goes on with `then`.
fn send_each(
    mut pieces: impl Iterator<Item = Bytes> + Send + 'static,
    then: NextChunk,
) -> NextChunk {
    match pieces.next() {
        Some(piece) => Box::pin(async move { Chunk::more(piece, send_each(pieces, then)) }),
        None => then,
    }
}

/// Encodes changes as events, without a copy of their JSON.
///
/// The position is the id of the last event, so a client gets the changes and their position
/// together. If there are no changes, only the id is sent. A browser shows no event for it, but
/// stores it, and sends it as `Last-Event-ID` when it reconnects.
fn pieces(changes: Arc<Changes>, name: &'static str) -> impl Iterator<Item = Bytes> {
    let line_end = if changes.items.is_empty() { "" } else { "\n" };
    let end = match &changes.position {
        Some(position) => format!("{line_end}id: {position}\n\n"),
        None => format!("{line_end}\n"),
    };
    let events = (0..changes.items.len()).flat_map(move |index| {
        let gap = if index == 0 { "" } else { "\n\n" };
        let json = &changes.items[index].json;
        let mut pieces = vec![Bytes::from(format!("{gap}event: {name}\ndata: "))];
        pieces.extend(json.chunks(PIECE_BYTES).map(|piece| json.slice_ref(piece)));
        pieces
    });
    events.chain([end.into()])
}

impl HttpBody for EventStreamBody {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Some(waiting) = &mut self.0 else {
            return Poll::Ready(None);
        };
        let Poll::Ready(Chunk { bytes, next }) = waiting.as_mut().poll(context) else {
            return Poll::Pending;
        };
        self.0 = next;
        if bytes.is_empty() {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(Ok(Frame::data(bytes))))
    }
}
