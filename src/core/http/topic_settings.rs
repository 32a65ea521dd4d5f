//! `/v1/topics` and `/v1/topics/{topic}`: the list of topics, and how many messages each one keeps.

use grapevine_api::{Page, RetentionBody, TopicSettings};
use grapevine_model::Topic;

use crate::{
    openapi::describe::{ConditionalHeaders, SessionTokenHeader, TopicPath},
    request::{ApiRequest, ApiResult, ListKind, PageQuery, Path, page, read_response},
};

/// List the topics
#[utoipa::path(
    get, path = "/v1/topics", tag = "topics", operation_id = "listTopics",
    params(PageQuery, SessionTokenHeader),
    responses((
        status = 200, description = "A page of topics, sorted by name", body = Page<TopicSettings>
    ))
)]
pub(super) async fn list(request: ApiRequest<PageQuery>) -> ApiResult {
    let kind = ListKind::Topics;
    let page_request = request.query.page(kind)?;
    let reader = request.read().await?;
    page(kind, reader.topics(page_request).await?)
}

/// Get the retention of a topic
#[utoipa::path(
    get, path = "/v1/topics/{topic}", tag = "topics", operation_id = "getTopic",
    params(TopicPath, ConditionalHeaders, SessionTokenHeader),
    responses((
        status = 200, description = "How many messages the topic keeps, and for how long",
        body = TopicSettings
    ))
)]
pub(super) async fn get(Path(topic): Path<String>, request: ApiRequest) -> ApiResult {
    let topic = Topic::new(topic)?;
    let preconditions = request.preconditions()?;
    let reader = request.read_entity(&topic.settings_id()).await?;
    read_response(&preconditions, &reader.topic(&topic)?)
}

/// Set the retention of a topic
#[utoipa::path(
    put, path = "/v1/topics/{topic}", tag = "topics", operation_id = "putTopic",
    params(TopicPath, ConditionalHeaders, SessionTokenHeader),
    request_body(
        content = RetentionBody,
        example = json!({"retain_count": 1000, "retain_seconds": 604_800})
    ),
    responses((status = 200, description = "The new retention", body = TopicSettings))
)]
pub(super) async fn put(Path(topic): Path<String>, mut request: ApiRequest) -> ApiResult {
    let topic = Topic::new(topic)?;
    let preconditions = request.preconditions()?;
    let retention = request.json().await?;
    let write = request
        .state
        .set_retention(&topic, retention, preconditions)?;
    let written = request.state.write(&request.caller, request.session, write);
    let (reply, token) = written.await?;
    request.state.respond(&reply, &token)
}
