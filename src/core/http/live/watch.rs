//! `/v1/topics/{key}/stream` and `/v1/watch`: live streams of the changes that this node
//! receives.
//!
//! Both send server-sent events; `/v1/watch` can also be a WebSocket. The stream gives positions,
//! from which a client can continue on any node.

use std::sync::Arc;

use axum::{
    body::Bytes,
    extract::{
        FromRequestParts as _,
        ws::{CloseFrame, Message, Utf8Bytes, WebSocket, WebSocketUpgrade, close_code},
    },
    http::HeaderMap,
};
use grapevine_model::{Since, Topic};
use grapevine_server::ConnectionPermit;
use grapevine_service::{Event, Filter, Listener, access::Account};
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::IntoParams;

use super::{events, filter::read_filter};
use crate::{
    data::topics::read_time,
    openapi::describe::TopicPath,
    problem::Problem,
    request::{ApiRequest, ApiResult, Path, header_lookup, query::flag},
};

const LAST_EVENT_ID: &str = "last-event-id";
/// The name of the header in problems.
const FIELD: &str = "Last-Event-ID";
/// The maximum size in bytes of a message from the client. Such messages are ignored.
const MAX_CLIENT_MESSAGE_BYTES: usize = 4_096;
/// The maximum number of filters of one stream.
const MAX_FILTERS: usize = 100;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct StreamQuery {
    /// Start with the messages from this time on: RFC 3339, or milliseconds since 1970. Or continue
    /// after an event: its `id`, from any node.
    #[param(example = "2025-06-01T00:00:00Z", max_length = 100)]
    since: Option<String>,
    /// A ticket of `/v1/tickets`, in place of the access token.
    #[serde(rename = "ticket")]
    _ticket: Option<String>,
}

/// Stream the messages of a topic
///
/// Sends each message that this node receives, from clients and from other nodes.
#[utoipa::path(
    get, path = "/v1/topics/{key}/stream", tag = "advanced: topics", operation_id = "streamTopic",
    params(TopicPath, StreamQuery, LastEvent),
    responses((
        status = 200,
        description = "Server-sent events: `message` for each message, and `overflow` before the \
            node disconnects a client that reads too slowly",
        body = String, content_type = "text/event-stream"
    ))
)]
pub(crate) async fn stream(
    Path(topic): Path<String>,
    request: ApiRequest<StreamQuery>,
) -> ApiResult {
    let topic = Topic::new(topic)?;
    let query = &request.query;
    let (from, since) = match (last_event(request.headers())?, query.since.as_deref()) {
        (Some(since), _) => (None, Some(since)),
        (None, Some(text)) => match Since::from_text(text) {
            Ok(since) => (None, Some(since)),
            Err(_no_position) => (Some(read_time(text)?), None),
        },
        (None, None) => (None, None),
    };
    let service = request.state.service.clone();
    let listener = service
        .changes
        .clone()
        .listen(request.caller, topic, since, from)
        .await?;
    Ok(events::respond(listener, "message"))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct WatchQuery {
    /// Only this collection.
    #[param(example = "kv", pattern = "^(contacts|counters|kv|maps|sets|topics)$")]
    collection: Option<String>,
    /// Only the keys that begin with this text.
    #[serde(default)]
    #[param(example = "gr")]
    prefix: String,
    /// With `collection=maps`: only the maps that match, such as `{"team": "red"}`. A map that
    /// stops matching is sent as `left`.
    #[serde(rename = "where")]
    filter: Option<String>,
    /// Like `where`, for up to 16 prefixes: `{"acme/orders/": {"team": "red"}}`. Other maps are not
    /// filtered.
    where_by_prefix: Option<String>,
    /// Also use the share of the folder in which `prefix` lies. An event with `access`
    /// says when that ends or changes.
    #[param(value_type = Option<bool>, example = false)]
    shares: Option<String>,
    /// Several ranges, in place of `collection` and `prefix`: a JSON array of 1 to 100 objects
    /// such as `{"collection": "maps", "prefix": "ann/"}`. They can also have `where` and
    /// `where_by_prefix`, as objects, and `shares`. All members are optional.
    filters: Option<String>,
    /// Continue from this position: the `id` of an event, or a token of `/v1/changes`.
    since: Option<String>,
    /// A ticket of `/v1/tickets`, in place of the access token.
    #[serde(rename = "ticket")]
    _ticket: Option<String>,
}

/// One element of `filters`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FilterParam {
    collection: Option<String>,
    prefix: Option<String>,
    #[serde(rename = "where")]
    filter: Option<Box<RawValue>>,
    where_by_prefix: Option<Box<RawValue>>,
    #[serde(default)]
    shares: bool,
}

impl WatchQuery {
    fn read_filters(&self) -> Result<Vec<Filter>, Problem> {
        let single = read_filter(
            self.collection.as_deref(),
            &self.prefix,
            self.filter.as_deref(),
            self.where_by_prefix.as_deref(),
            flag("shares", self.shares.as_deref())?,
        )?;
        let Some(json) = &self.filters else {
            return Ok(vec![single]);
        };
        if self.collection.is_some() || !self.prefix.is_empty() {
            let detail = "send either filters, or collection and prefix";
            return Err(Problem::malformed("filters", detail));
        }
        let filters: Vec<FilterParam> = serde_json::from_str(json).unwrap_or_default();
        if !(1..=MAX_FILTERS).contains(&filters.len()) {
            let detail = format!(
                "filters must be a JSON array of 1 to {MAX_FILTERS} objects such as \
                 {{\"collection\": \"maps\", \"prefix\": \"ann/\"}}"
            );
            return Err(Problem::malformed("filters", detail));
        }
        let read = |filter: FilterParam| {
            read_filter(
                filter.collection.as_deref(),
                &filter.prefix.unwrap_or_default(),
                filter.filter.as_deref().map(RawValue::get),
                filter.where_by_prefix.as_deref().map(RawValue::get),
                filter.shares || single.has_shares,
            )
        };
        filters.into_iter().map(read).collect()
    }
}

/// Stream all changes
///
/// As server-sent events, or as a WebSocket if the client asks for one.
#[utoipa::path(
    get, path = "/v1/watch", tag = "data: sync", operation_id = "watch",
    params(WatchQuery, LastEvent),
    responses(
        (status = 101, description = "A WebSocket. Each change is a text message"),
        (
            status = 200,
            description = "Server-sent events: `change` with `collection`, `key`, `deleted` and \
                `value`, and `overflow` before the node disconnects a client that reads too slowly",
            body = String, content_type = "text/event-stream"
        ),
        (status = 410, description = "")
    )
)]
pub(crate) async fn watch(mut request: ApiRequest<WatchQuery>) -> ApiResult {
    let query = &request.query;
    let filters = query.read_filters()?;
    let since = match last_event(request.headers())? {
        Some(since) => Some(since),
        None => read_position("since", query.since.as_deref())?,
    };
    let permit = request.parts.extensions.remove::<Arc<ConnectionPermit>>();
    let upgrade = WebSocketUpgrade::from_request_parts(&mut request.parts, &()).await;
    let is_upgrade = header_lookup::is_websocket_upgrade(request.headers());
    let upgrade = is_upgrade.then_some(upgrade).transpose();
    let upgrade =
        upgrade.map_err(|rejection| Problem::malformed("Upgrade", rejection.body_text()))?;
    let service = request.state.service.clone();
    let account = request.caller.account.clone();
    let listener = service
        .changes
        .clone()
        .watch(request.caller, &filters, since)
        .await?;
    let Some(upgrade) = upgrade else {
        return Ok(events::respond(listener, "change"));
    };
    Ok(upgrade
        .max_message_size(MAX_CLIENT_MESSAGE_BYTES)
        .max_frame_size(MAX_CLIENT_MESSAGE_BYTES)
        .read_buffer_size(MAX_CLIENT_MESSAGE_BYTES)
        .on_upgrade(async move |socket| {
            // The socket keeps the permit of its connection.
            let _permit = permit;
            send_events(socket, listener, account.as_deref()).await;
        }))
}

/// Reads the position at which the client's last stream ended.
fn last_event(headers: &HeaderMap) -> Result<Option<Since>, Problem> {
    let value = headers.get(LAST_EVENT_ID);
    read_position(FIELD, value.map(|id| id.to_str().unwrap_or_default()))
}

/// A user could keep a thread busy with empty frames, so it pays for the time.
async fn receive(
    socket: &mut WebSocket,
    account: Option<&Account>,
) -> Option<Result<Message, axum::Error>> {
    match account {
        Some(account) => account.handlers.throttle(socket.recv()).await,
        None => socket.recv().await,
    }
}

/// Sends everything from `listener` through `socket`. Messages from the client are ignored.
async fn send_events(mut socket: WebSocket, mut listener: Listener, account: Option<&Account>) {
    loop {
        let mut next = Box::pin(listener.next());
        let event = loop {
            tokio::select! {
                event = &mut next => break event,
                received = receive(&mut socket, account) => match received {
                    Some(Ok(Message::Close(_)) | Err(_)) | None => return,
                    // The library would answer by itself, but keep any number of answers that the
                    // client does not read.
                    Some(Ok(Message::Ping(bytes))) => {
                        if socket.send(Message::Pong(bytes)).await.is_err() {
                            return;
                        }
                    }
                    Some(Ok(_)) => {}
                },
            }
        };
        let is_last = matches!(event, Event::Overflow | Event::End);
        for message in messages(&event) {
            // This fails if the client has left, or was disconnected because it stopped reading.
            if socket.send(message).await.is_err() {
                return;
            }
        }
        if is_last {
            return;
        }
    }
}

/// Returns the WebSocket messages of an event: a change as its JSON, a position as
/// `{"position": token}`.
fn messages(event: &Event) -> Vec<Message> {
    match event {
        Event::Changes(changes) => {
            let items = changes.items.iter();
            let items = items.filter_map(|item| Utf8Bytes::try_from(item.json.clone()).ok());
            let position = changes.position.as_ref();
            let position = position.map(|token| format!("{{\"position\":\"{token}\"}}").into());
            items.chain(position).map(Message::Text).collect()
        }
        Event::Heartbeat => vec![Message::Ping(Bytes::new())],
        Event::Overflow => vec![
            Message::Text("{\"overflow\":true}".into()),
            close(close_code::AGAIN, "the client reads too slowly"),
        ],
        Event::End => vec![close(close_code::RESTART, "connect again")],
    }
}

const fn close(code: u16, reason: &'static str) -> Message {
    let reason = Utf8Bytes::from_static(reason);
    Message::Close(Some(CloseFrame { code, reason }))
}

/// The position at which a stream ended.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[allow(dead_code, reason = "it describes a header")]
struct LastEvent {
    /// The `id` of the last event that the client received, from any node. The stream first sends
    /// the changes since then.
    #[param(rename = "Last-Event-ID")]
    id: Option<String>,
}

/// Parses the position from which a client continues. `field` names it in the problem.
pub(super) fn read_position(field: &str, text: Option<&str>) -> Result<Option<Since>, Problem> {
    let since = text.map(Since::from_text).transpose();
    since.map_err(|error| Problem::malformed(field, error.to_string()))
}
