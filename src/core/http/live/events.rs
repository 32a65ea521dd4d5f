//! Responses of server-sent events (the HTML standard, section 9.2). The body goes on until the
//! listener ends.

use std::{convert::Infallible, iter::once, sync::Arc};

use axum::{
    body::{Body, Bytes},
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::Response,
};
use futures_util::{Stream, StreamExt as _, stream};
use grapevine_service::{Changes, Event, Listener};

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
    for (name, value) in HEADERS {
        headers.insert(name, value);
    }
}

/// Builds the response that sends the events of `listener`. Each change is an event with the name
/// `name`.
pub(super) fn respond(listener: Listener, name: &'static str) -> Response {
    let events = stream::unfold(Some(listener), move |listener| next(listener, name));
    stream(events.flat_map(stream::iter))
}

/// Builds the response that sends `events`, which are encoded already.
pub fn stream(events: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    let mut response = Response::new(Body::from_stream(events.fuse().map(Ok::<_, Infallible>)));
    response.headers_mut().extend(HEADERS);
    response
}

/// Returns true for a response of server-sent events. Such a response checks the access token and
/// the speed of its client itself.
pub(crate) fn is_live(response: &Response) -> bool {
    response.headers().get(header::CONTENT_TYPE) == Some(&EVENT_STREAM)
}

/// It keeps the connection open.
pub const HEARTBEAT: Bytes = Bytes::from_static(b":\n\n");

/// The bytes of one event.
type Pieces = Box<dyn Iterator<Item = Bytes> + Send>;

/// Waits for the next event. Returns the listener too, unless the event is its last.
async fn next(
    listener: Option<Listener>,
    name: &'static str,
) -> Option<(Pieces, Option<Listener>)> {
    let mut listener = listener?;
    let bytes = match listener.next().await {
        Event::Changes(changes) if changes.are_large() => {
            return Some((Box::new(pieces(changes, name)), Some(listener)));
        }
        Event::Changes(changes) => changes.encoded(|| {
            let pieces: Vec<_> = pieces(changes.clone(), name).collect();
            pieces.concat().into()
        }),
        Event::Heartbeat => HEARTBEAT,
        Event::Overflow => return Some((Box::new(once(OVERFLOW.into())), None)),
        Event::End => return None,
    };
    Some((Box::new(once(bytes)), Some(listener)))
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

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse as _;

    use super::*;
    use crate::problem::{Problem, ProblemKind};

    #[test]
    fn a_reconnect_does_not_keep_the_content_type_of_the_refusal() {
        let mut response = Problem::new(ProblemKind::Overloaded, "try again").into_response();
        turn_into_reconnect(&mut response);
        assert!(is_live(&response));
    }
}
