//! `/v1/cluster/invitations` and `/v1/cluster/scopes`: how machines join, and which keys they get.

use axum::http::StatusCode;
use grapevine_api::{
    InvitationDraft, InvitationInfo, LeafScope, NewInvitation, Page, ScopeBody, WritePrefixesBody,
    WritePrefixesReport,
};
use grapevine_model::Collection;

use crate::request::{ApiRequest, ApiResult, ListKind, PageQuery, Path, empty, json, page};

/// Invite a hub or a leaf
///
/// The new machine runs `grapevine serve --join` with the string in `invitation`. If an absent leaf
/// has the name, the new machine replaces it.
#[utoipa::path(
    post, path = "/v1/cluster/invitations", tag = "admin: cluster",
    operation_id = "createInvitation",
    request_body(content = InvitationDraft, example = json!({"kind": "leaf", "name": "shop7"})),
    responses(
        (
            status = 201, body = NewInvitation,
            description = "The new invitation. Only this response has `invitation`"
        ),
        (
            status = 409,
            description = "A hub or a live leaf has the name, the name has another scope, or this \
                node has no cluster secret"
        )
    )
)]
pub(crate) async fn create(mut request: ApiRequest) -> ApiResult {
    let draft: InvitationDraft = request.json().await?;
    let created = request
        .state
        .invitations
        .create(&request.caller, draft)
        .await?;
    json(StatusCode::CREATED, &created)
}

/// List the invitations
///
/// Each one names the machines that have used it.
#[utoipa::path(
    get, path = "/v1/cluster/invitations", tag = "admin: cluster", operation_id = "listInvitations",
    params(PageQuery),
    responses(
        (
            status = 200, description = "A page of invitations, without their secrets",
            body = Page<InvitationInfo>
        ),
        (status = 409, description = "This node is a leaf")
    )
)]
pub(crate) async fn list(request: ApiRequest<PageQuery>) -> ApiResult {
    let kind = ListKind::Entities(Collection::Tokens);
    let page_request = request.query.page(kind)?;
    let invitations = request
        .state
        .invitations
        .list(&request.caller, page_request);
    page(kind, invitations.await?)
}

/// Revoke an invitation
///
/// The machines that have used it stay members.
#[utoipa::path(
    delete, path = "/v1/cluster/invitations/{id}", tag = "admin: cluster",
    operation_id = "revokeInvitation",
    params((
        "id" = String, Path, description = "The id of the invitation",
        example = "0123456789abcdef", pattern = "^[0-9a-f]{16}$"
    )),
    responses(
        (status = 204, description = "The invitation is revoked"),
        (status = 404, description = "There is no such invitation"),
        (status = 409, description = "This node has no cluster secret")
    )
)]
pub(crate) async fn revoke(Path(id): Path<String>, request: ApiRequest) -> ApiResult {
    request
        .state
        .invitations
        .revoke(&request.caller, &id)
        .await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Change what a leaf reads
///
/// The leaf drops the keys that leave its scope, and gets the new ones, at its next sync. It keeps
/// its unsent writes.
#[utoipa::path(
    put, path = "/v1/cluster/scopes/{name}", tag = "admin: cluster", operation_id = "setScope",
    params((
        "name" = String, Path, description = "The name of the leaf", example = "shop7"
    )),
    request_body(content = ScopeBody, example = json!({"read": ["catalog/", "prices/north/"]})),
    responses(
        (status = 200, body = LeafScope, description = "The new scope"),
        (status = 404, description = "No leaf with a scope has this name"),
        (status = 409, description = "This node is a leaf, or has no cluster secret")
    )
)]
pub(crate) async fn set_scope(Path(name): Path<String>, mut request: ApiRequest) -> ApiResult {
    let body: ScopeBody = request.json().await?;
    let invitations = &request.state.invitations;
    let scope = invitations.set_scope(&request.caller, &name, body).await?;
    json(StatusCode::OK, &scope)
}

/// Add write prefixes to leaves
///
/// A leaf gets them at its next sync, and keeps its data. A write prefix can never be removed, so
/// try the request with `dry_run` first.
#[utoipa::path(
    post, path = "/v1/cluster/scopes", tag = "admin: cluster", operation_id = "addWritePrefixes",
    request_body(
        content = WritePrefixesBody,
        example = json!({"all": true, "write": ["points/{name}/"], "dry_run": true})
    ),
    responses(
        (status = 200, body = WritePrefixesReport, description = "The new prefixes"),
        (status = 404, description = "No leaf with a scope has this name"),
        (status = 409, description = "A prefix overlaps that of another leaf, \
            or this node is a leaf")
    )
)]
pub(crate) async fn add_write_prefixes(mut request: ApiRequest) -> ApiResult {
    let body: WritePrefixesBody = request.json().await?;
    let invitations = &request.state.invitations;
    let report = invitations
        .add_write_prefixes(&request.caller, body)
        .await?;
    json(StatusCode::OK, &report)
}
