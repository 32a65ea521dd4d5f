//! `/v1/counters`: counters that every node can change at any time.
//!
//! The retry of a count with an idempotency key returns the first result, and does not check its
//! conditions again.

use std::time::Duration;

use grapevine_api::{AddBody, Counter, Nothing, Page};
use grapevine_model::{Collection, EntityId, Role};
use grapevine_service::CounterCommand;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    openapi::describe::{
        ConditionalHeaders, CounterPath, IdempotencyKeyHeader, SessionTokenHeader,
    },
    problem::Problem,
    request::{
        ApiRequest, ApiResult, LifetimeQuery, ListKind, Path, PrefixQuery, idempotency,
        outcome::set_expires_at, page, query::Wait, read_response,
    },
};

/// The longest that a read waits for a counter.
pub(crate) const MAX_COUNTER_WAIT: Duration = Duration::from_secs(60);

/// List the counters
#[utoipa::path(
    get, path = "/v1/counters", tag = "advanced: counters", operation_id = "listCounters",
    params(PrefixQuery, SessionTokenHeader),
    responses((
        status = 200, description = "A page, in the order of the names", body = Page<Counter>,
        example = json!({"items": [{"key": "visits", "value": 42}], "next": null})
    ))
)]
pub(crate) async fn list(request: ApiRequest<PrefixQuery>) -> ApiResult {
    let kind = ListKind::Entities(Collection::Counters);
    let page_request = request.query.page(kind)?;
    let reader = request.read().await?;
    let counters = reader.counters(page_request).await?;
    page(kind, counters)
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct CounterQuery {
    /// Wait until the counter stands at this value or higher.
    #[serde(rename = "at-least")]
    #[param(value_type = Option<i128>, example = 0)]
    at_least: Option<String>,
    /// How long to wait for that: seconds, or a duration such as 500ms; at most 60s.
    #[serde(default)]
    #[param(value_type = String, example = "100ms")]
    wait: Wait,
}

/// Get a counter
///
/// A counter that was never changed stands at 0.
#[utoipa::path(
    get, path = "/v1/counters/{key}", tag = "data: counters", operation_id = "getCounter",
    params(CounterPath, CounterQuery, ConditionalHeaders, SessionTokenHeader),
    responses(
        (
            status = 200, description = "The counter", body = Counter,
            headers(("Grapevine-Expires" = String)),
            example = json!({"key": "visits", "value": 42})
        ),
        (
            status = 409,
            description = "The counter did not reach the value in time; `value` is its current \
                value"
        )
    )
)]
pub(crate) async fn get(Path(name): Path<String>, request: ApiRequest<CounterQuery>) -> ApiResult {
    let id = EntityId::new(Collection::Counters, name)?;
    let query = &request.query;
    let least = query.at_least.as_deref().map(str::parse).transpose();
    let least =
        least.map_err(|_| Problem::malformed("at-least", "at-least must be a whole number"))?;
    let wait = query.wait.at_most(MAX_COUNTER_WAIT)?;
    if wait.is_some() && least.is_none() {
        let detail = "wait needs the parameter at-least: the value to wait for";
        return Err(Problem::malformed("wait", detail));
    }
    let preconditions = request.preconditions()?;
    let state = &request.state;
    let caller = &request.caller;
    let mut counter = state.counters.get(caller, &request.session, &id).await?;
    if let Some(least) = least {
        let wait = wait.unwrap_or_default();
        counter = state.counters.wait_for(caller, &id, least, wait).await?;
    }
    let mut response = read_response(&preconditions, &counter)?;
    set_expires_at(response.headers_mut(), counter.expires_at.as_deref());
    Ok(response)
}

/// Increment a counter
///
/// By 1 if the request has no body. A negative `by` counts down.
#[utoipa::path(
    post, path = "/v1/counters/{key}/increment", tag = "data: counters",
    operation_id = "incrementCounter",
    params(CounterPath, LifetimeQuery, IdempotencyKeyHeader, ConditionalHeaders, SessionTokenHeader),
    request_body(content = Option<AddBody>, example = json!({"by": 3})),
    responses(
        (
            status = 200, description = "The counter after the change", body = Counter,
            example = json!({"key": "visits", "value": 42})
        ),
        (
            status = 409,
            description = "The counter would overflow, or the key was used for another count"
        )
    )
)]
pub(crate) async fn increment(
    Path(name): Path<String>,
    mut request: ApiRequest<LifetimeQuery>,
) -> ApiResult {
    let id = EntityId::new(Collection::Counters, name)?;
    let preconditions = request.preconditions()?;
    let ttl = request.query.ttl()?;
    let initial_ttl = request.query.initial_ttl()?;
    let key = request
        .idempotency_key()?
        .map(|key| idempotency::count_key(&key, ttl, initial_ttl));
    request.caller.rights().check_for(Role::Add, &id)?;
    let AddBody { by } = request.json_or_default().await?;
    let lifetime = request.lifetime()?;
    let command = CounterCommand::Count { by, key, lifetime };
    request.write(id, command, preconditions).await
}

/// Change the lifetime of a counter
///
/// Of concurrent changes, the longest lifetime wins.
#[utoipa::path(
    patch, path = "/v1/counters/{key}", tag = "advanced: counters", operation_id = "patchCounter",
    params(CounterPath, LifetimeQuery, ConditionalHeaders, SessionTokenHeader),
    request_body(content = Option<Nothing>),
    responses(
        (status = 200, description = "The counter after the change", body = Counter),
        (status = 404, description = "")
    )
)]
pub(crate) async fn patch(
    Path(name): Path<String>,
    mut request: ApiRequest<LifetimeQuery>,
) -> ApiResult {
    let id = EntityId::new(Collection::Counters, name)?;
    let preconditions = request.preconditions()?;
    let command = CounterCommand::Expire(request.lifetime()?);
    request.caller.rights().check_for(Role::Write, &id)?;
    let Nothing {} = request.json_or_default().await?;
    request.write(id, command, preconditions).await
}

/// Reset a counter to 0
///
/// Counts that this node has not received yet are kept.
#[utoipa::path(
    post, path = "/v1/counters/{key}/reset", tag = "advanced: counters",
    operation_id = "resetCounter",
    params(CounterPath, ConditionalHeaders, SessionTokenHeader),
    request_body(content = Option<Nothing>),
    responses((status = 200, description = "The counter after the reset", body = Counter))
)]
pub(crate) async fn reset(Path(name): Path<String>, mut request: ApiRequest) -> ApiResult {
    let id = EntityId::new(Collection::Counters, name)?;
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let Nothing {} = request.json_or_default().await?;
    request
        .write(id, CounterCommand::Reset, preconditions)
        .await
}

/// Remove a counter
///
/// Resets the counter, and hides it until it is changed again.
#[utoipa::path(
    delete, path = "/v1/counters/{key}", tag = "advanced: counters", operation_id = "deleteCounter",
    params(CounterPath, ConditionalHeaders, SessionTokenHeader),
    responses((status = 204, description = "The counter is removed"))
)]
pub(crate) async fn delete(Path(name): Path<String>, request: ApiRequest) -> ApiResult {
    let id = EntityId::new(Collection::Counters, name)?;
    let preconditions = request.preconditions()?;
    request
        .write(id, CounterCommand::Delete, preconditions)
        .await
}

/// Purge a counter
///
/// For admins, after a client has made a counter useless. All nodes forget its counts, its external
/// counts and its idempotency keys, also those that this node has not received yet.
#[utoipa::path(
    post, path = "/v1/counters/{key}/purge", tag = "admin: cluster", operation_id = "purgeCounter",
    params(CounterPath, ConditionalHeaders, SessionTokenHeader),
    responses((status = 204, description = "The counter is like one that was never used"))
)]
pub(crate) async fn purge(Path(name): Path<String>, request: ApiRequest) -> ApiResult {
    let id = EntityId::new(Collection::Counters, name)?;
    let preconditions = request.preconditions()?;
    request
        .write(id, CounterCommand::Purge, preconditions)
        .await
}
