//! `/v1/sets`: sets of members that every node can add and remove.

use axum::http::StatusCode;
use grapevine_api::{MAX_MEMBERS_PER_WRITE, MembersBody, Page, SetChange, SetEntry};
use grapevine_model::{
    Collection,
    set::{SetKey, member_json, member_of_json},
};
use grapevine_service::{Preconditions, ServiceError, SetCommand};
use serde_json::Value;

use crate::{
    kv::TtlQuery,
    openapi::describe::{ConditionalHeaders, MemberPath, SessionTokenHeader, SetPath},
    problem::Problem,
    request::{
        ApiRequest, ApiResult, ListKind, PageQuery, Path, PrefixQuery, empty, page, read_response,
        to_json, with_token,
    },
};

/// List the sets
#[utoipa::path(
    get, path = "/v1/sets", tag = "sets", operation_id = "listSets",
    params(PrefixQuery, SessionTokenHeader),
    responses((
        status = 200, description = "A page, in the order of the keys", body = Page<SetEntry>
    ))
)]
pub(super) async fn list(request: ApiRequest<PrefixQuery>) -> ApiResult {
    let kind = ListKind::Sets;
    let page_request = request.query.page(kind)?;
    let reader = request.read().await?;
    page(kind, reader.sets(page_request, to_json).await?)
}

/// Get the size of a set
///
/// A set that was never changed has no members.
#[utoipa::path(
    get, path = "/v1/sets/{set}", tag = "sets", operation_id = "getSet",
    params(SetPath, ConditionalHeaders, SessionTokenHeader),
    responses((status = 200, description = "The set, without its members", body = SetEntry))
)]
pub(super) async fn get(Path(key): Path<String>, request: ApiRequest) -> ApiResult {
    let key = SetKey::new(key).map_err(ServiceError::from)?;
    let preconditions = request.preconditions()?;
    let reader = request.read_entity(&key.id()).await?;
    read_response(&preconditions, &reader.set(&key)?)
}

/// Remove a set
///
/// Removes all members that this node has. An addition at the same time stays.
#[utoipa::path(
    delete, path = "/v1/sets/{set}", tag = "sets", operation_id = "deleteSet",
    params(SetPath, SessionTokenHeader),
    responses((status = 204, description = "The members are removed"))
)]
pub(super) async fn delete(Path(key): Path<String>, request: ApiRequest) -> ApiResult {
    let key = SetKey::new(key).map_err(ServiceError::from)?;
    let deleted = request
        .state
        .delete_set(&request.caller, request.session, key);
    Ok(with_token(empty(StatusCode::NO_CONTENT), &deleted.await?))
}

/// List the members of a set
#[utoipa::path(
    get, path = "/v1/sets/{set}/members", tag = "sets", operation_id = "listMembers",
    params(SetPath, PageQuery, SessionTokenHeader),
    responses((
        status = 200,
        description = "A page. A member that is not text is an object such as `{\"$base64\": \
            \"AP8=\"}`",
        body = Page<Value>
    ))
)]
pub(super) async fn members(Path(key): Path<String>, request: ApiRequest<PageQuery>) -> ApiResult {
    let kind = ListKind::Entities(Collection::Sets);
    let key = SetKey::new(key).map_err(ServiceError::from)?;
    let page_request = request.query.page(kind)?;
    let reader = request.read_near(&key.id()).await?;
    let after = page_request.after;
    let limit = page_request.limit;
    let members = reader.members(key, after, limit, |member| to_json(&member.to_json()));
    page(kind, members.await?)
}

/// Check whether a text is in a set
#[utoipa::path(
    get, path = "/v1/sets/{set}/members/{member}", tag = "sets", operation_id = "getMember",
    params(SetPath, MemberPath, ConditionalHeaders, SessionTokenHeader),
    responses(
        (
            status = 200, description = "The member", body = String,
            content_type = "application/json"
        ),
        (status = 404, description = "It is not in the set")
    )
)]
pub(super) async fn member(
    Path((key, member)): Path<(String, String)>,
    request: ApiRequest,
) -> ApiResult {
    let key = SetKey::new(key).map_err(ServiceError::from)?;
    let preconditions = request.preconditions()?;
    let reader = request
        .read_entity(&key.member_id(member.as_bytes()))
        .await?;
    if !reader.has_member(&key, member.as_bytes())? {
        return Err(Problem::not_found("this is not a member of the set"));
    }
    read_response(&preconditions, &member_json(member.as_bytes()))
}

/// Add members to a set
///
/// With `ttl`, the whole set gets this lifetime.
#[utoipa::path(
    post, path = "/v1/sets/{set}/add", tag = "sets", operation_id = "addMembers",
    params(SetPath, TtlQuery, SessionTokenHeader),
    request_body(content = MembersBody, example = json!({"members": ["ada", "grace"]})),
    responses((
        status = 200, description = "The number of new members", body = SetChange,
        example = json!({"key": "online", "changed": 1})
    ))
)]
pub(super) async fn add(Path(key): Path<String>, mut request: ApiRequest<TtlQuery>) -> ApiResult {
    let key = SetKey::new(key).map_err(ServiceError::from)?;
    let MembersBody { members } = request.json().await?;
    let members = read_members(members)?;
    let add = match request.state.expires_ms(request.query.seconds()?)? {
        Some(expires_ms) => SetCommand::AddUntil(key.clone(), members, expires_ms),
        None => SetCommand::Add(key.clone(), members),
    };
    request.write(key.id(), add, Preconditions::default()).await
}

/// Remove members of a set
///
/// An addition that this node has not received yet stays.
#[utoipa::path(
    post, path = "/v1/sets/{set}/remove", tag = "sets", operation_id = "removeMembers",
    params(SetPath, SessionTokenHeader),
    request_body(content = MembersBody, example = json!({"members": ["ada"]})),
    responses((
        status = 200, description = "The number of removed members", body = SetChange,
        example = json!({"key": "online", "changed": 1})
    ))
)]
pub(super) async fn remove(Path(key): Path<String>, mut request: ApiRequest) -> ApiResult {
    let key = SetKey::new(key).map_err(ServiceError::from)?;
    let MembersBody { members } = request.json().await?;
    let remove = SetCommand::Remove(key.clone(), read_members(members)?);
    request
        .write(key.id(), remove, Preconditions::default())
        .await
}

/// Reads the members of a write.
pub(super) fn read_members(members: Vec<Value>) -> Result<Vec<Vec<u8>>, ServiceError> {
    if !(1..=MAX_MEMBERS_PER_WRITE).contains(&members.len()) {
        let detail = format!("members must be a list of 1 to {MAX_MEMBERS_PER_WRITE} members");
        return Err(ServiceError::invalid("members", detail));
    }
    let members = members.into_iter().map(member_of_json);
    Ok(members.collect::<Result<_, _>>()?)
}
