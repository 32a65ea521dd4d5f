//! `/v1/topics` and `/v1/topics/{key}`: the list of topics, and how many messages each one keeps.
//!
//! The retention of a topic merges as one value. The entity tag of a topic covers only its
//! retention, and not its messages.

use axum::http::StatusCode;
use grapevine_api::{Page, RetentionBody, TopicSettings};
use grapevine_model::{Collection, Role, Topic};
use grapevine_service::TopicCommand;
use grapevine_service::write::grammar::read;

use crate::{
    data::maps::object,
    openapi::describe::{ConditionalHeaders, SessionTokenHeader, TopicPath},
    request::{
        ApiRequest, ApiResult, ListKind, Path, empty, page, query::ValuesQuery, read_response,
        with_token,
    },
};

/// List the topics
///
/// With `values=true`, a small topic has its `messages`. Those of the others need their own list.
#[utoipa::path(
    get, path = "/v1/topics", tag = "advanced: topics", operation_id = "listTopics",
    params(ValuesQuery, SessionTokenHeader),
    responses((
        status = 200, description = "A page of topics, sorted by name", body = Page<TopicSettings>
    ))
)]
pub(crate) async fn list(request: ApiRequest<ValuesQuery>) -> ApiResult {
    let kind = ListKind::Topics;
    let (page_request, with_values) = request.query.page(kind)?;
    let reader = request.read().await?;
    page(kind, reader.topics(page_request, with_values).await?)
}

/// Get the retention of a topic
///
/// A topic exists while it has a message or a retention of its own.
#[utoipa::path(
    get, path = "/v1/topics/{key}", tag = "advanced: topics", operation_id = "getTopic",
    params(TopicPath, ConditionalHeaders, SessionTokenHeader),
    responses(
        (status = 200, description = "The retention", body = TopicSettings),
        (status = 404, description = "")
    )
)]
pub(crate) async fn get(Path(topic): Path<String>, request: ApiRequest) -> ApiResult {
    let topic = Topic::new(topic)?;
    let preconditions = request.preconditions()?;
    let reader = request.read_near(&topic.settings_id()).await?;
    read_response(&preconditions, &reader.topic(topic).await?)
}

/// Set the retention of a topic
#[utoipa::path(
    put, path = "/v1/topics/{key}", tag = "advanced: topics", operation_id = "putTopic",
    params(TopicPath, ConditionalHeaders, SessionTokenHeader),
    request_body(
        content = RetentionBody,
        example = json!({"retain_count": 1000, "retain_seconds": 604_800})
    ),
    responses(
        (status = 200, description = "The new retention", body = TopicSettings),
        (status = 201, description = "The retention of the new topic", body = TopicSettings)
    )
)]
pub(crate) async fn put(Path(topic): Path<String>, mut request: ApiRequest) -> ApiResult {
    let topic = Topic::new(topic)?;
    let preconditions = request.preconditions()?;
    request
        .caller
        .rights()
        .check_all_for(Role::Write, Collection::Topics, &topic.prefix())?;
    let mut body = object(request.any_json().await?)?;
    // A client may send the topic back as it has read it.
    body.retain(|name, value| name != "key" || *value != topic.name());
    let command = TopicCommand::SetRetention {
        retention: request.state.posts.check_retention(read(body.into())?)?,
        keeps_count: false,
        keeps_seconds: false,
    };
    request
        .write(topic.settings_id(), command, preconditions)
        .await
}

/// Change a part of the retention of a topic
///
/// The body is a merge patch (RFC 7396).
#[utoipa::path(
    patch, path = "/v1/topics/{key}", tag = "advanced: topics", operation_id = "patchTopic",
    params(TopicPath, ConditionalHeaders, SessionTokenHeader),
    request_body(content = RetentionBody, example = json!({"retain_seconds": "7d"})),
    responses(
        (status = 200, description = "The new retention", body = TopicSettings),
        (status = 201, description = "The retention of the new topic", body = TopicSettings)
    )
)]
pub(crate) async fn patch(Path(topic): Path<String>, mut request: ApiRequest) -> ApiResult {
    let topic = Topic::new(topic)?;
    let preconditions = request.preconditions()?;
    request
        .caller
        .rights()
        .check_all_for(Role::Write, Collection::Topics, &topic.prefix())?;
    let patch = object(request.any_json().await?)?;
    let command = TopicCommand::SetRetention {
        keeps_count: !patch.contains_key("retain_count"),
        keeps_seconds: !patch.contains_key("retain_seconds"),
        retention: request.state.posts.check_retention(read(patch.into())?)?,
    };
    request
        .write(topic.settings_id(), command, preconditions)
        .await
}

/// Remove a topic
///
/// Removes its retention, and all messages that this node has. Messages that arrive later stay.
#[utoipa::path(
    delete, path = "/v1/topics/{key}", tag = "advanced: topics", operation_id = "deleteTopic",
    params(TopicPath, ConditionalHeaders, SessionTokenHeader),
    responses((status = 204, description = "The topic is removed"))
)]
pub(crate) async fn delete(Path(topic): Path<String>, request: ApiRequest) -> ApiResult {
    let topic = Topic::new(topic)?;
    let preconditions = request.preconditions()?;
    let token = request
        .state
        .large_deletions
        .delete_topic(&request.caller, request.session, &topic, preconditions)
        .await?;
    Ok(with_token(empty(StatusCode::NO_CONTENT), &token))
}
