//! `/v1/leases` and `/v1/cluster/voters`: leases with one holder at a time, and the members that
//! keep them.

use std::sync::Arc;

use axum::{body::Bytes, extract::State, http::StatusCode};
use futures_util::stream::unfold;
use grapevine_api::{AcquireBody, Lease, Page, TokenBody, Voters, VotersBody};
use grapevine_http::{
    FeatureRoutes, Policy, Routes,
    live::events,
    openapi::{
        DescriptionOptions, OperationTag,
        describe::{IdempotencyKeyHeader, SessionTokenHeader},
    },
    problem::Problem,
    request::{
        ApiRequest, ApiResult, ListKind, Path, PrefixQuery, empty, idempotency, ok_json, page,
        to_json, with_token,
    },
};
use grapevine_lease_consensus::FencingToken;
use serde_json::json;
use utoipa::IntoParams;
use utoipa_axum::routes;
use uuid::Uuid;

use crate::requests::{LeaseEvent, LeaseListener, Leases, MAX_LEASE_WAIT};

/// Returns the routes of `/v1/leases` and `/v1/cluster/voters`.
pub fn routes(leases: Arc<Leases>) -> FeatureRoutes {
    let read = Policy::READ.with_extra_time(MAX_LEASE_WAIT);
    let admin = Policy::ADMIN.with_extra_time(MAX_LEASE_WAIT);
    let write = Policy {
        // A write concern does not apply, because a majority of the voters confirms each change.
        has_write_concern: false,
        ..Policy::WRITE.with_extra_time(MAX_LEASE_WAIT)
    };
    let options = DescriptionOptions {
        tags: &[OperationTag {
            name: "leases",
            description: "Leases: one holder at a time in the whole cluster, with fencing tokens",
            before: "admin: schemas",
        }],
        ..DescriptionOptions::default()
    };
    Routes::default()
        .route(read, routes!(voters))
        .route(admin, routes!(set_voters))
        .route(read, routes!(list))
        .route(read, routes!(get))
        .route(write, routes!(acquire))
        .route(write, routes!(renew))
        .route(write, routes!(release))
        .route(read, routes!(stream))
        .with_description(options)
        .with_state(leases)
}

/// List the leases that are held
#[utoipa::path(
    get, path = "/v1/leases", tag = "leases", operation_id = "listLeases",
    params(PrefixQuery),
    responses(
        (status = 200, description = "A page, in the order of the names", body = Page<Lease>),
        (status = 409, description = "Nobody has named voters yet")
    )
)]
async fn list(State(leases): State<Arc<Leases>>, request: ApiRequest<PrefixQuery>) -> ApiResult {
    let kind = ListKind::Feature(0xf8);
    let page_request = request.query.page(kind)?;
    let listing = leases.list(&request.caller, page_request, to_json);
    page(kind, listing.await?)
}

/// Get a lease
#[utoipa::path(
    get, path = "/v1/leases/{lease}", tag = "leases", operation_id = "getLease",
    params(LeasePath),
    responses(
        (
            status = 200, description = "Who holds the lease, since when and until when",
            body = Lease
        ),
        (status = 404, description = "Nobody holds the lease"),
        (status = 409, description = "Nobody has named voters yet")
    )
)]
async fn get(
    State(leases): State<Arc<Leases>>,
    Path(name): Path<String>,
    request: ApiRequest,
) -> ApiResult {
    let lease = leases.find(&request.caller, name).await?;
    let lease = lease.ok_or_else(|| Problem::not_found("nobody holds this lease"))?;
    ok_json(&lease)
}

/// Acquire a lease
///
/// With `wait`, the answer comes as soon as the lease is free. Clients get it in the order in which
/// they asked. Renew the lease before its time is over, and stop working if you cannot.
///
/// Send the `Grapevine-Token` of the response with your reads and writes. It covers what the last
/// holder wrote.
#[utoipa::path(
    post, path = "/v1/leases/{lease}/acquire", tag = "leases", operation_id = "acquireLease",
    params(LeasePath, IdempotencyKeyHeader, SessionTokenHeader),
    request_body(
        content = AcquireBody,
        example = json!({"holder": "worker-1", "ttl": 15, "wait": 5})
    ),
    responses(
        (
            status = 200,
            description = "You hold the lease. Send `token` with everything that you write",
            body = Lease
        ),
        (status = 409, description = "`lease` says who holds it. Or nobody has named voters yet")
    )
)]
async fn acquire(
    State(leases): State<Arc<Leases>>,
    Path(name): Path<String>,
    mut request: ApiRequest,
) -> ApiResult {
    let key = request.idempotency_key()?;
    let id = key.map(|key| idempotency::digest("grapevine 2026 lease request", &[&name, &key]));
    let id = id.map_or_else(|| Uuid::now_v7().as_u128(), u128::from_be_bytes);
    request.caller.rights().require_all_data()?;
    let body: AcquireBody = request.json().await?;
    // A waiter that has left would block the lease for its whole TTL.
    request.cancel_on_disconnect();
    let acquired = leases.acquire(&request.caller, request.session, name, body, id);
    let acquired = acquired.await?;
    let mut response = ok_json(&acquired.lease)?;
    idempotency::mark_replay(&mut response, acquired.is_replay);
    Ok(with_token(response, &acquired.session))
}

/// Renew a lease
///
/// The lease lasts its full time again, from the moment at which you sent the request.
#[utoipa::path(
    post, path = "/v1/leases/{lease}/renew", tag = "leases", operation_id = "renewLease",
    params(LeasePath),
    request_body(content = TokenBody, example = json!({"token": 1})),
    responses(
        (status = 200, description = "You still hold the lease", body = Lease),
        (
            status = 409,
            description = "You have lost the lease. `lease` says who holds it now, if somebody does"
        )
    )
)]
async fn renew(
    State(leases): State<Arc<Leases>>,
    Path(name): Path<String>,
    mut request: ApiRequest,
) -> ApiResult {
    request.caller.rights().require_all_data()?;
    let TokenBody { token } = request.json().await?;
    let renewed = leases.renew(&request.caller, name, FencingToken::new(token));
    ok_json(&renewed.await?)
}

/// Release a lease
///
/// The answer is 204 even if you did not hold the lease any more. Send your last `Grapevine-Token`,
/// so that the next holder observes your writes.
#[utoipa::path(
    post, path = "/v1/leases/{lease}/release", tag = "leases", operation_id = "releaseLease",
    params(LeasePath, SessionTokenHeader),
    request_body(content = TokenBody, example = json!({"token": 7})),
    responses(
        (status = 204, description = "You do not hold the lease"),
        (status = 409, description = "Nobody has named voters yet")
    )
)]
async fn release(
    State(leases): State<Arc<Leases>>,
    Path(name): Path<String>,
    mut request: ApiRequest,
) -> ApiResult {
    request.caller.rights().require_all_data()?;
    let TokenBody { token } = request.json().await?;
    let released = leases.release(
        &request.caller,
        request.session,
        name,
        FencingToken::new(token),
    );
    Ok(with_token(empty(StatusCode::NO_CONTENT), &released.await?))
}

/// Stream the holders of a lease
///
/// Sends the present holder at once, and each change from then on. If the stream ends, ask again,
/// through any node.
#[utoipa::path(
    get, path = "/v1/leases/{lease}/stream", tag = "leases", operation_id = "streamLease",
    params(LeasePath),
    responses((
        status = 200,
        description = "Server-sent events: `lease`, with the name and the new state of the lease",
        body = String, content_type = "text/event-stream"
    ))
)]
async fn stream(
    State(leases): State<Arc<Leases>>,
    Path(name): Path<String>,
    request: ApiRequest,
) -> ApiResult {
    let listener = leases.watch(request.caller, name)?;
    Ok(events::stream(unfold(listener, next)))
}

/// Returns the next bytes of the stream.
async fn next(mut listener: LeaseListener) -> Option<(Bytes, LeaseListener)> {
    let bytes = match listener.next().await {
        LeaseEvent::Changed(state) => format!("event: lease\ndata: {}\n\n", json!(state)).into(),
        LeaseEvent::Heartbeat => events::HEARTBEAT,
        LeaseEvent::End => return None,
    };
    Some((bytes, listener))
}

/// Show the voters
///
/// A few members keep the leases. They are the only ones whose majority matters, and only for
/// leases.
#[utoipa::path(
    get, path = "/v1/cluster/voters", tag = "leases", operation_id = "getVoters",
    responses((
        status = 200, description = "The voters. Empty until somebody names them", body = Voters
    ))
)]
async fn voters(State(leases): State<Arc<Leases>>, request: ApiRequest) -> ApiResult {
    ok_json(&leases.voters(&request.caller).await?)
}

/// Set the voters
///
/// Name one, three or five members. Later, repeat it to replace some. `anew` is only for a cluster
/// that has lost most of its voters for good: it ends all leases.
#[utoipa::path(
    put, path = "/v1/cluster/voters", tag = "leases", operation_id = "putVoters",
    request_body(content = VotersBody, example = json!({"voters": ["here"]})),
    responses(
        (status = 200, description = "The new voters", body = Voters),
        (status = 409, description = "`detail` says what is missing, and whether something was changed")
    )
)]
async fn set_voters(State(leases): State<Arc<Leases>>, mut request: ApiRequest) -> ApiResult {
    let body: VotersBody = request.json().await?;
    let voters = leases.set_voters(&request.caller, &body).await?;
    ok_json(&voters)
}

/// The lease that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[allow(dead_code, reason = "it describes a part of a path")]
struct LeasePath {
    /// The name of the lease: 1 to 256 bytes without control characters.
    #[param(example = "report", min_length = 1, max_length = 256)]
    lease: String,
}
