//! `/v1/topics` and `/v1/topics/{topic}`: the list of topics, and how many messages each one keeps.

use grapevine_api::{Page, RetentionBody, TopicSettings};
use grapevine_model::Topic;

use super::{
    openapi::describe::{Conditional, Seen, TopicPath},
    request::{
        api_request::{Answer, ApiRequest, PathOf},
        body::{page, to_json},
        conditions::answer_read,
        cursor::ListKind,
        outcome::answer,
        query::PageQuery,
    },
};

/// List the topics
#[utoipa::path(
    get, path = "/v1/topics", tag = "topics", operation_id = "listTopics",
    params(PageQuery, Seen),
    responses((
        status = 200, description = "A page of topics, sorted by name", body = Page<TopicSettings>
    ))
)]
pub(super) async fn list(request: ApiRequest<PageQuery>) -> Answer {
    let kind = ListKind::Topics;
    let asked = request.query.page(kind)?;
    let reader = request.read().await?;
    page(kind, reader.topics(asked, to_json).await?)
}

/// Get the retention of a topic
#[utoipa::path(
    get, path = "/v1/topics/{topic}", tag = "topics", operation_id = "getTopic",
    params(TopicPath, Conditional, Seen),
    responses((
        status = 200, description = "How many messages the topic keeps, and for how long",
        body = TopicSettings
    ))
)]
pub(super) async fn get(PathOf(topic): PathOf<String>, request: ApiRequest) -> Answer {
    let topic = Topic::new(topic)?;
    let preconditions = request.preconditions()?;
    let reader = request.read().await?;
    answer_read(&preconditions, &reader.topic(&topic)?)
}

/// Set the retention of a topic
#[utoipa::path(
    put, path = "/v1/topics/{topic}", tag = "topics", operation_id = "putTopic",
    params(TopicPath, Conditional, Seen),
    request_body(
        content = RetentionBody,
        example = json!({"retain_count": 1000, "retain_seconds": 604_800})
    ),
    responses((status = 200, description = "The new retention", body = TopicSettings))
)]
pub(super) async fn put(PathOf(topic): PathOf<String>, mut request: ApiRequest) -> Answer {
    let topic = Topic::new(topic)?;
    let preconditions = request.preconditions()?;
    let retention = request.json().await?;
    let write = request
        .state
        .set_retention(&topic, retention, preconditions)?;
    let written = request.state.write(&request.caller, request.session, write);
    let (reply, token) = written.await?;
    answer(&reply, &token)
}
