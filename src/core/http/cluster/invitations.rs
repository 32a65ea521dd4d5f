//! `/v1/cluster/invitations`: the strings with which machines join.

use axum::http::StatusCode;
use grapevine_api::{InvitationDraft, InvitationInfo, NewInvitation, Page};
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
            description = "A hub or a live leaf has the name, or this node has no cluster secret"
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
