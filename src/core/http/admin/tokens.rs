//! `/v1/tokens`: the access tokens, managed by admins. The first one can be created without a
//! token.

use axum::http::StatusCode;
use grapevine_api::{
    NewToken, Nothing, Page, RevokeAllBody, Ticket, TokenDraft, TokenInfo, TokenRights,
};
use grapevine_model::{Collection, GrantId};
use grapevine_service::Tokens;
use utoipa::IntoParams;

use crate::{
    problem::Problem,
    request::{
        ApiRequest, ApiResult, ListKind, PageQuery, Path, empty, json, ok_json, page, with_location,
    },
};

/// Create an access token
#[utoipa::path(
    post, path = "/v1/tokens", tag = "admin: access", operation_id = "createToken",
    request_body(
        content = TokenDraft,
        example = json!({
            "name": "kiosk", "role": "write", "collection": "counters", "prefix": "visits/",
            "expires_in": 86_400
        })
    ),
    responses(
        (
            status = 201, description = "The new token. `token` is shown only in this response",
            body = NewToken,
            headers(("Location" = String, description = "The path of the token"))
        ),
        (status = 409, description = "There are too many tokens")
    )
)]
pub(crate) async fn create(mut request: ApiRequest) -> ApiResult {
    let draft: TokenDraft = request.json().await?;
    created(&request.state.tokens.create(&request.caller, draft).await?)
}

/// Create the first access token
///
/// It has the role `admin`. From then on, every request needs a token.
#[utoipa::path(
    post, path = "/v1/tokens/first", tag = "admin: access", operation_id = "createFirstToken",
    request_body(content = Option<Nothing>),
    responses(
        (
            status = 201,
            description = "The new admin token. `token` is shown only in this response",
            body = NewToken,
            headers(("Location" = String, description = "The path of the token"))
        ),
        (
            status = 409,
            description = "The cluster already has tokens, or it has no cluster secret. Without \
                one, any node could join and read everything"
        )
    )
)]
pub(crate) async fn create_first(mut request: ApiRequest) -> ApiResult {
    let Nothing {} = request.json_or_default().await?;
    created(&request.state.tokens.create_first(&request.caller).await?)
}

/// List the access tokens
#[utoipa::path(
    get, path = "/v1/tokens", tag = "admin: access", operation_id = "listTokens",
    params(PageQuery),
    responses((
        status = 200, description = "A page of tokens, without their secrets",
        body = Page<TokenInfo>
    ))
)]
pub(crate) async fn list(request: ApiRequest<PageQuery>) -> ApiResult {
    let kind = ListKind::Entities(Collection::Tokens);
    let page_request = request.query.page(kind)?;
    let tokens = request.state.tokens.list(&request.caller, page_request);
    page(kind, tokens.await?)
}

/// Get an access token
#[utoipa::path(
    get, path = "/v1/tokens/{id}", tag = "admin: access", operation_id = "getToken",
    params(AccessTokenPath),
    responses(
        (
            status = 200, description = "The token, without its secret", body = TokenInfo,
            example = json!({
                "id": "0123456789abcdef0123456789abcdef", "name": "kiosk", "role": "write",
                "collection": "counters", "prefix": "visits/", "key": null,
                "created_at": "2025-06-01T12:00:00.000Z", "expires_at": null, "suspended": false,
                "issuer": null,
                "rights": [{"role": "write", "collection": "counters", "prefix": "visits/"}]
            })
        ),
        (status = 404, description = "")
    )
)]
pub(crate) async fn get(Path(id): Path<String>, request: ApiRequest) -> ApiResult {
    let token = request.state.tokens.get(&request.caller, token_id(&id)?)?;
    ok_json(&token)
}

/// Get the access token of this request
///
/// It says what the client may do, also for a JWT.
#[utoipa::path(
    get, path = "/v1/tokens/self", tag = "admin: access", operation_id = "getOwnToken",
    responses(
        (
            status = 200, description = "The token, without its secret", body = TokenInfo,
            example = json!({
                "id": "0123456789abcdef0123456789abcdef", "name": "kiosk", "role": "read",
                "collection": "counters",
                "prefix": null, "key": null, "created_at": "2025-06-01T12:00:00.000Z",
                "expires_at": null, "suspended": false, "issuer": null,
                "rights": [{"role": "read", "collection": "counters"}]
            })
        ),
        (status = 404, description = "The request has no token, and needs none")
    )
)]
pub(crate) async fn get_own(request: ApiRequest) -> ApiResult {
    ok_json(&Tokens::own_token(&request.caller)?)
}

/// Create a ticket for live streams
///
/// `EventSource` and `WebSocket` of browsers cannot send an access token. They send the ticket in
/// the URL instead. Every node accepts it.
#[utoipa::path(
    post, path = "/v1/tickets", tag = "admin: access", operation_id = "createTicket",
    responses((status = 200, description = "The ticket: use it within a minute", body = Ticket))
)]
pub(crate) async fn create_ticket(request: ApiRequest) -> ApiResult {
    let ticket = Tokens::create_ticket(&request.caller)?;
    ok_json(&ticket)
}

/// Revoke an access token
#[utoipa::path(
    delete, path = "/v1/tokens/{id}", tag = "admin: access", operation_id = "revokeToken",
    params(AccessTokenPath),
    responses(
        (status = 204, description = "The token is no longer valid"),
        (status = 404, description = "")
    )
)]
pub(crate) async fn revoke(Path(id): Path<String>, request: ApiRequest) -> ApiResult {
    let id = token_id(&id)?;
    request.state.tokens.revoke(&request.caller, id).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Revoke all access tokens, and create a new admin token
///
/// All tokens except those in `keep` are suspended, also those that this node does not know yet.
/// All live streams end. Use it after the cluster secret was stolen and changed.
#[utoipa::path(
    post, path = "/v1/tokens/revoke-all", tag = "admin: access", operation_id = "revokeAllTokens",
    request_body(
        content = RevokeAllBody,
        example = json!({"keep": ["0123456789abcdef0123456789abcdef"]})
    ),
    responses(
        (
            status = 201,
            description = "The new admin token. `token` is shown only in this response",
            body = NewToken,
            headers(("Location" = String, description = "The path of the token"))
        ),
        (status = 404, description = "A token in `keep` does not exist; nothing was revoked"),
        (
            status = 409,
            description = "A token in `keep` was changed, or the cluster has neither tokens nor \
                a cluster secret"
        )
    )
)]
pub(crate) async fn revoke_all(mut request: ApiRequest) -> ApiResult {
    let body: RevokeAllBody = request.json().await?;
    created(
        &request
            .state
            .tokens
            .revoke_all(&request.caller, body)
            .await?,
    )
}

/// Make a suspended access token valid again
///
/// The id of a token follows from its secret and its rights, so nobody can have changed them. If
/// you send rights, the token must have exactly these.
#[utoipa::path(
    post, path = "/v1/tokens/{id}/confirm", tag = "admin: access", operation_id = "confirmToken",
    params(AccessTokenPath),
    request_body(content = Option<TokenRights>, example = json!({"role": "read"})),
    responses(
        (status = 200, description = "The token, without its secret", body = TokenInfo),
        (status = 404, description = ""),
        (status = 409, description = "The secret or the rights are not the expected ones")
    )
)]
pub(crate) async fn confirm(Path(id): Path<String>, mut request: ApiRequest) -> ApiResult {
    let id = token_id(&id)?;
    let rights = request.json_or_default().await?;
    let token = request
        .state
        .tokens
        .confirm(&request.caller, id, rights)
        .await?;
    ok_json(&token)
}

fn token_id(id: &str) -> Result<GrantId, Problem> {
    let detail = "the id of a token must be 32 digits of 0-9 and a-f";
    GrantId::parse(id).ok_or_else(|| Problem::malformed("id", detail))
}

/// The only response that shows the secret of a token.
fn created(token: &NewToken) -> ApiResult {
    let location = format!("/v1/tokens/{}", token.info.id);
    with_location(json(StatusCode::CREATED, token)?, &location)
}

/// The path of a token.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[allow(dead_code, reason = "it describes a part of a path")]
struct AccessTokenPath {
    /// The `id` of the token.
    #[param(
        example = "0123456789abcdef0123456789abcdef",
        pattern = "^[0-9a-f]{32}$"
    )]
    id: String,
}
