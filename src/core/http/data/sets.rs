//! `/v1/sets`: sets of members that every node can add and remove.

use axum::http::StatusCode;
use grapevine_api::{MembersBody, Page, SetChange, SetEntry, SetPatch};
use grapevine_model::{
    Collection, Role,
    set::{SetKey, member_json},
};
use grapevine_service::{set_patch, set_put};
use serde_json::Value;

use crate::{
    openapi::describe::{ConditionalHeaders, MemberPath, SessionTokenHeader, SetPath},
    problem::Problem,
    request::{
        ApiRequest, ApiResult, LifetimeQuery, ListKind, PageQuery, Path, empty, json_bytes,
        outcome::set_expires_at, page, query::ValuesQuery, read_response, tagged_response, to_json,
        with_token,
    },
};

/// List the sets
///
/// With `values=true`, a small set has its `members`. Those of the others need their own list.
#[utoipa::path(
    get, path = "/v1/sets", tag = "advanced: sets", operation_id = "listSets",
    params(ValuesQuery, SessionTokenHeader),
    responses((
        status = 200, description = "A page, in the order of the keys", body = Page<SetEntry>
    ))
)]
pub(crate) async fn list(request: ApiRequest<ValuesQuery>) -> ApiResult {
    let kind = ListKind::Sets;
    let (page_request, with_values) = request.query.page(kind)?;
    let reader = request.read().await?;
    page(kind, reader.sets(page_request, with_values, to_json).await?)
}

/// Get the size of a set
///
/// A set without members does not exist. The `ETag` changes with the members.
#[utoipa::path(
    get, path = "/v1/sets/{key}", tag = "advanced: sets", operation_id = "getSet",
    params(SetPath, ConditionalHeaders, SessionTokenHeader),
    responses(
        (
            status = 200, description = "The set, without its members", body = SetEntry,
            headers(("Grapevine-Expires" = String))
        ),
        (status = 404, description = "")
    )
)]
pub(crate) async fn get(Path(key): Path<String>, request: ApiRequest) -> ApiResult {
    let key = SetKey::new(key)?;
    let preconditions = request.preconditions()?;
    let reader = request.read_entity(&key.id()).await?;
    let (set, tag) = reader.set(&key)?;
    let json = to_json(&set)?;
    let mut response = tagged_response(&preconditions, &tag, || json_bytes(StatusCode::OK, json))?;
    set_expires_at(response.headers_mut(), set.expires_at.as_deref());
    Ok(response)
}

/// Remove a set
///
/// Removes all members that this node has. An addition at the same time stays.
#[utoipa::path(
    delete, path = "/v1/sets/{key}", tag = "advanced: sets", operation_id = "deleteSet",
    params(SetPath, ConditionalHeaders, SessionTokenHeader),
    responses((status = 204, description = "The members are removed"))
)]
pub(crate) async fn delete(Path(key): Path<String>, request: ApiRequest) -> ApiResult {
    let key = SetKey::new(key)?;
    let preconditions = request.preconditions()?;
    let token = request
        .state
        .large_deletions
        .delete_set(&request.caller, request.session, key, preconditions)
        .await?;
    Ok(with_token(empty(StatusCode::NO_CONTENT), &token))
}

/// List the members of a set
#[utoipa::path(
    get, path = "/v1/sets/{key}/members", tag = "data: sets", operation_id = "listMembers",
    params(SetPath, PageQuery, SessionTokenHeader),
    responses((
        status = 200,
        description = "A page. A member that is not text is an object such as `{\"$base64\": \
            \"AP8=\"}`",
        body = Page<Value>
    ))
)]
pub(crate) async fn members(Path(key): Path<String>, request: ApiRequest<PageQuery>) -> ApiResult {
    let kind = ListKind::Entities(Collection::Sets);
    let key = SetKey::new(key)?;
    let page_request = request.query.page(kind)?;
    let reader = request.read_near(&key.id()).await?;
    let after = page_request.after;
    let limit = page_request.limit;
    let members = reader.members(key, after, limit, |member| to_json(&member.to_json()));
    page(kind, members.await?)
}

/// Check whether a text is in a set
#[utoipa::path(
    get, path = "/v1/sets/{key}/members/{member}", tag = "advanced: sets",
    operation_id = "getMember",
    params(SetPath, MemberPath, ConditionalHeaders, SessionTokenHeader),
    responses(
        (
            status = 200, description = "The member", body = String,
            content_type = "application/json"
        ),
        (status = 404, description = "It is not in the set")
    )
)]
pub(crate) async fn member(
    Path((key, member)): Path<(String, String)>,
    request: ApiRequest,
) -> ApiResult {
    let key = SetKey::new(key)?;
    let preconditions = request.preconditions()?;
    let reader = request
        .read_entity(&key.member_id(member.as_bytes()))
        .await?;
    if !reader.has_member(&key, member.as_bytes())? {
        return Err(Problem::not_found("this is not a member of the set"));
    }
    read_response(&preconditions, &member_json(member.as_bytes()))
}

/// Store a set
///
/// Replaces all members that this node has. An addition on another node at the same time stays.
#[utoipa::path(
    put, path = "/v1/sets/{key}", tag = "advanced: sets", operation_id = "putSet",
    params(SetPath, LifetimeQuery, ConditionalHeaders, SessionTokenHeader),
    request_body(content = MembersBody, example = json!({"members": ["ada", "grace"]})),
    responses(
        (status = 200, description = "The set, without its members", body = SetChange),
        (status = 201, description = "The new set, without its members", body = SetChange)
    )
)]
pub(crate) async fn put(
    Path(key): Path<String>,
    mut request: ApiRequest<LifetimeQuery>,
) -> ApiResult {
    let key = SetKey::new(key)?;
    let id = key.id();
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let MembersBody { members } = request.json().await?;
    let command = set_put(key, members, request.lifetime()?)?;
    request.write(id, command, preconditions).await
}

/// Add and remove members of a set
///
/// A removal does not affect an addition that this node has not received yet. Without a body, only
/// the lifetime changes.
#[utoipa::path(
    patch, path = "/v1/sets/{key}", tag = "data: sets", operation_id = "patchSet",
    params(SetPath, LifetimeQuery, ConditionalHeaders, SessionTokenHeader),
    request_body(content = Option<SetPatch>, example = json!({"add": ["ada"], "remove": ["bob"]})),
    responses(
        (
            status = 200, description = "The set, without its members", body = SetChange,
            example = json!({"key": "online", "size": 2, "changed": 1})
        ),
        (status = 201, description = "The new set, without its members", body = SetChange),
        (status = 404, description = "The set does not exist, and the request has no members")
    )
)]
pub(crate) async fn patch(
    Path(key): Path<String>,
    mut request: ApiRequest<LifetimeQuery>,
) -> ApiResult {
    let key = SetKey::new(key)?;
    let id = key.id();
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let patch = request.json_or_default().await?;
    let command = set_patch(key, patch, request.lifetime()?)?;
    request.write(id, command, preconditions).await
}
