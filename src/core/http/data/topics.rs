//! `/v1/topics/{key}/messages`: messages, in the same order on every node.

use axum::http::StatusCode;
use grapevine_api::{Message, MessageBody, MessageOrder, Page};
use grapevine_crdt::raw::Timestamp;
use grapevine_model::{Collection, MessageId, Role, Topic, read_instant};
use grapevine_service::{Command, Reply, TopicCommand, message_tag};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;
use utoipa::IntoParams;

use crate::{
    openapi::describe::{ConditionalHeaders, IdempotencyKeyHeader, SessionTokenHeader, TopicPath},
    problem::Problem,
    request::{
        ApiRequest, ApiResult, Cursor, Limit, ListKind, Path, idempotency, json_bytes, page,
        tagged_response, to_json, with_location,
    },
};

/// The characters that are escaped in a path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Post a message
///
/// All nodes list messages in the same order, and stream them live.
#[utoipa::path(
    post, path = "/v1/topics/{key}/messages", tag = "data: topics", operation_id = "postMessage",
    params(TopicPath, IdempotencyKeyHeader, SessionTokenHeader),
    request_body(content = MessageBody, example = json!({"author": "ada", "body": "hello"})),
    responses(
        (
            status = 201, description = "The new message", body = Message,
            headers(
                ("Location" = String, description = "The path of the message"),
                ("ETag" = String, description = "Its strong entity tag")
            ),
            example = json!({
                "id": "01974c2e-8a00-7000-8000-000000000000", "topic": "news", "author": "ada",
                "body": "hello", "at": "2025-06-01T12:00:00.000Z"
            })
        ),
        (
            status = 409,
            description = "The idempotency key was used for another message, or its message was \
                deleted"
        )
    )
)]
pub(crate) async fn post(Path(topic): Path<String>, mut request: ApiRequest) -> ApiResult {
    let topic = Topic::new(topic)?;
    let key = request.idempotency_key()?;
    let key = key.map(|key| idempotency::message_request(topic.name(), &key));
    request
        .caller
        .rights()
        .check_all_for(Role::Add, Collection::Topics, &topic.prefix())?;
    let message = request.json().await?;
    let write = request.state.posts.post_message(&topic, message, key)?;
    let written = request
        .state
        .writes
        .write(&request.caller, request.session, write);
    let (reply, token) = written.await?;
    let Reply::Message(message) = reply.original() else {
        return Err(Problem::internal(&"a new message has another reply"));
    };
    let topic = utf8_percent_encode(topic.name(), ESCAPED);
    let location = format!("/v1/topics/{topic}/messages/{}", message.id);
    with_location(request.state.respond(&reply, &token)?, &location)
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct MessagesQuery {
    /// Only messages from this time on: RFC 3339, or milliseconds since 1970.
    #[param(
        example = "2025-06-01T00:00:00Z",
        pattern = "^([0-9]{1,13}|[0-9]{4}-[0-9]{2}-[0-9]{2}T.+)$"
    )]
    since: Option<String>,
    /// Which messages come first: `oldest` (the default) or `newest`. A cursor is valid only for
    /// the order of its list.
    #[param(example = "newest", pattern = "^(oldest|newest)$")]
    order: Option<String>,
    /// The maximum number of items in a page; the default is 100.
    #[serde(default)]
    #[param(value_type = u16, example = 10, minimum = 1, maximum = 1000)]
    limit: Limit,
    /// The `next` of the previous page. Send it back unchanged.
    #[serde(default)]
    #[param(value_type = String, max_length = 4096)]
    cursor: Cursor,
}

/// List the messages of a topic
///
/// The order is the same on every node.
#[utoipa::path(
    get, path = "/v1/topics/{key}/messages", tag = "data: topics", operation_id = "listMessages",
    params(TopicPath, MessagesQuery, SessionTokenHeader),
    responses((
        status = 200, description = "A page of messages, in the given order", body = Page<Message>
    ))
)]
pub(crate) async fn list(
    Path(topic): Path<String>,
    request: ApiRequest<MessagesQuery>,
) -> ApiResult {
    let topic = Topic::new(topic)?;
    let query = &request.query;
    let since = query.since.as_deref().map(read_time).transpose()?;
    // A cursor is valid only for the order of its list.
    let (order, kind) = match query.order.as_deref() {
        None | Some("oldest") => (MessageOrder::Oldest, ListKind::Entities(Collection::Topics)),
        Some("newest") => (MessageOrder::Newest, ListKind::NewestMessages),
        Some(_) => {
            let detail = "order must be oldest (the default) or newest";
            return Err(Problem::malformed("order", detail));
        }
    };
    let page_request = query.cursor.page(kind, query.limit.0)?;
    let reader = request.read_near(&topic.settings_id()).await?;
    let messages = reader.messages(topic, since, order, page_request);
    page(kind, messages.await?)
}

/// Reads the time from which messages are wanted.
pub(crate) fn read_time(text: &str) -> Result<Timestamp, Problem> {
    let number = text.parse::<i64>().map(Value::from);
    let ms = read_instant(&number.unwrap_or_else(|_| Value::from(text)));
    ms.map(|ms| Timestamp::from_unix_ms(u64::try_from(ms).unwrap_or(0)))
        .ok_or_else(|| {
            let detail = "since must be a time, in RFC 3339 or in milliseconds since 1970";
            Problem::malformed("since", detail)
        })
}

/// Get a message
#[utoipa::path(
    get, path = "/v1/topics/{key}/messages/{id}", tag = "advanced: topics",
    operation_id = "getMessage",
    params(TopicPath, MessagePath, ConditionalHeaders, SessionTokenHeader),
    responses(
        (
            status = 200, description = "The message", body = Message,
            example = json!({
                "id": "01974c2e-8a00-7000-8000-000000000000", "topic": "news", "author": "ada",
                "body": "hello", "at": "2025-06-01T12:00:00.000Z"
            })
        ),
        (status = 404, description = "")
    )
)]
pub(crate) async fn get(Path(path): Path<(String, String)>, request: ApiRequest) -> ApiResult {
    let (topic, id) = read_path(path)?;
    let preconditions = request.preconditions()?;
    let reader = request.read_entity(&topic.message_id(&id)).await?;
    let message = reader.message(&topic, id)?;
    let bytes = to_json(&message)?;
    tagged_response(&preconditions, &message_tag(&message), || {
        json_bytes(StatusCode::OK, bytes)
    })
}

/// Delete a message
#[utoipa::path(
    delete, path = "/v1/topics/{key}/messages/{id}", tag = "advanced: topics",
    operation_id = "deleteMessage",
    params(TopicPath, MessagePath, ConditionalHeaders, SessionTokenHeader),
    responses((status = 204, description = "The message is deleted"))
)]
pub(crate) async fn delete(Path(path): Path<(String, String)>, request: ApiRequest) -> ApiResult {
    let (topic, id) = read_path(path)?;
    let preconditions = request.preconditions()?;
    let command = Command::Topic(TopicCommand::Delete);
    let id = topic.message_id(&id);
    request.write(id, command, preconditions).await
}

fn read_path((topic, id): (String, String)) -> Result<(Topic, MessageId), Problem> {
    let id = MessageId::parse(&id).ok_or_else(|| {
        Problem::malformed("id", "the id of a message must be a UUID in lower case")
    })?;
    Ok((Topic::new(topic)?, id))
}

/// The path of a message.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[allow(dead_code, reason = "it describes a part of a path")]
struct MessagePath {
    /// The `id` of the message: a UUID in lower case that contains the time of the message.
    #[param(
        example = "01974c2e-8a00-7000-8000-000000000000",
        pattern = "^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$"
    )]
    id: String,
}
