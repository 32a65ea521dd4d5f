//! `/v1/cluster`: the members of the cluster, and whether they agree.

use std::time::Duration;

use axum::http::StatusCode;
use grapevine_api::{ClusterStatus, Converged, LeaveResult, LockOutReport, Nothing, ReplicaInfo};
use grapevine_crdt::raw::ReplicaId;
use grapevine_service::{Convergence, name_list};
use serde::Deserialize;
use serde_json::json;
use utoipa::IntoParams;
use uuid::Uuid;

use crate::{
    problem::{Problem, ProblemKind},
    request::{
        ApiRequest, ApiResult, Path, empty, ok_json,
        query::{Wait, flag},
    },
};

/// A comparison needs a round trip to each member, so it cannot succeed without a wait.
const DEFAULT_CONVERGENCE_WAIT: Duration = Duration::from_secs(10);

/// The longest that a request may wait for agreement.
pub(crate) const MAX_CONVERGENCE_WAIT: Duration = Duration::from_secs(60);
/// The longest that a leaving node may wait for the live hubs.
pub(crate) const MAX_LEAVE_WAIT: Duration = Duration::from_secs(60);
const DEFAULT_LEAVE_WAIT: Duration = Duration::from_secs(10);

/// Show the state of the cluster
///
/// The answer has this node, the other members with their lag, and all known problems.
#[utoipa::path(
    get, path = "/v1/cluster", tag = "admin: cluster", operation_id = "getCluster",
    responses((
        status = 200, description = "The cluster as this node sees it", body = ClusterStatus
    ))
)]
pub(crate) async fn get(request: ApiRequest) -> ApiResult {
    ok_json(&request.state.cluster.status(&request.caller).await?)
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ConvergenceQuery {
    /// How long to wait for agreement, such as 500ms, 10s or 1m; 10s by default, at most 60s.
    #[serde(default)]
    #[param(value_type = String, example = "10s")]
    wait: Wait,
    /// Succeed if the live members agree, even if others could not be compared.
    #[param(value_type = Option<bool>, example = true)]
    live: Option<String>,
}

/// Check whether all members agree
///
/// The request waits until each member has the writes that any member had when it heard of the
/// request. Later writes do not delay it. Without them, all members then have the same data.
///
/// A member that is not alive cannot be compared. It may have writes that this node lacks. After
/// `max_offline_s` it is absent: the request then names it, and does not wait for it.
#[utoipa::path(
    get, path = "/v1/cluster/convergence", tag = "admin: cluster", operation_id = "getConvergence",
    params(ConvergenceQuery),
    responses(
        (
            status = 200, description = "All members agree; with `live`, all live members",
            body = Converged, example = json!({"converged": true, "uncompared": [], "absent": []})
        ),
        (
            status = 504,
            description = "`disagreeing` lists the live members that do not agree, and \
                `uncompared` those that are not alive; or the node has not met its cluster; or \
                partitions have too few copies"
        )
    )
)]
pub(crate) async fn convergence(request: ApiRequest<ConvergenceQuery>) -> ApiResult {
    let wait = request.query.wait.at_most(MAX_CONVERGENCE_WAIT)?;
    let wait = wait.unwrap_or(DEFAULT_CONVERGENCE_WAIT);
    let only_live = flag("live", request.query.live.as_deref())?;
    let convergence = request
        .state
        .cluster
        .convergence(&request.caller, wait, only_live);
    let Convergence {
        disagreeing,
        uncompared,
        absent,
    } = convergence.await?;
    if disagreeing.is_empty() && (only_live || uncompared.is_empty()) {
        return ok_json(&Converged {
            converged: true,
            uncompared,
            absent,
        });
    }
    let reasons = [
        ("these members do not agree with this node", &disagreeing),
        (
            "these members are not alive and could not be compared",
            &uncompared,
        ),
    ];
    let reasons = reasons.iter().filter(|(_, members)| !members.is_empty());
    let reasons = reasons.map(|(reason, members)| {
        let names: Vec<&str> = members.iter().map(|member| &*member.name).collect();
        format!("{reason}: {}", name_list(&names))
    });
    let detail = reasons.collect::<Vec<_>>().join("; ");
    Err(Problem::new(ProblemKind::NotConverged, detail)
        .with("converged", false.into())
        .with("disagreeing", json!(disagreeing))
        .with("uncompared", json!(uncompared))
        .with("absent", json!(absent)))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ForgetQuery {
    /// Lock a leaf out, alive or not: also revoke its key, its invitation and its access tokens.
    #[param(value_type = Option<bool>, example = false)]
    revoke: Option<String>,
    /// With `revoke`, close the leaf with this name: it first refuses writes, and sends its last
    /// ones. Nothing ends unless it confirms that in this time, such as 30s; at most 60s.
    #[serde(default)]
    #[param(value_type = Option<String>, example = "30s")]
    wait: Wait,
}

/// Remove a lost member, or lock out a leaf
///
/// Without `revoke`, the member rejoins if it comes back.
#[utoipa::path(
    delete, path = "/v1/cluster/members/{id}", tag = "admin: cluster",
    operation_id = "forgetMember",
    params(
        (
            "id" = String, Path,
            description = "The replica id of the member; with `revoke`, also its name or its key",
            example = "01974c2e-8a00-7000-8000-00000000000a", pattern = "^[0-9A-Za-z._-]{1,64}$"
        ),
        ForgetQuery
    ),
    responses(
        (status = 200, description = "The leaf is locked out", body = LockOutReport),
        (status = 204, description = "The member is removed"),
        (status = 404, description = "There is no such member"),
        (
            status = 409,
            description = "The member is alive; with `revoke`, it is a hub; or this node is a leaf"
        )
    )
)]
pub(crate) async fn forget(Path(id): Path<String>, request: ApiRequest<ForgetQuery>) -> ApiResult {
    if flag("revoke", request.query.revoke.as_deref())? {
        let invitations = &request.state.invitations;
        return ok_json(&match request.query.wait.at_most(MAX_LEAVE_WAIT)? {
            Some(wait) => invitations.close(&request.caller, &id, wait).await?,
            None => invitations.lock_out(&request.caller, &id).await?,
        });
    }
    request
        .state
        .cluster
        .forget_member(&request.caller, replica_id(&id)?)
        .await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Check whether a replica id is of this cluster
///
/// A dump names a replica id of its source. `grapevine load` refuses it if the cluster knows that id.
#[utoipa::path(
    get, path = "/v1/cluster/replicas/{id}", tag = "admin: cluster", operation_id = "getReplica",
    params((
        "id" = String, Path, description = "A replica id, also of an earlier start",
        example = "01900000-0000-7000-8000-000000000000",
        pattern = "^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$"
    )),
    responses((status = 200, description = "The id as this node knows it", body = ReplicaInfo))
)]
pub(crate) async fn replica(Path(id): Path<String>, request: ApiRequest) -> ApiResult {
    let cluster = &request.state.cluster;
    let known = cluster.has_writer(&request.caller, replica_id(&id)?)?;
    ok_json(&ReplicaInfo { known })
}

fn replica_id(id: &str) -> Result<ReplicaId, Problem> {
    let replica = Uuid::parse_str(id).map_err(|_| {
        let detail = format!("{id:?} is not a replica id; `GET /v1/cluster` lists the members");
        Problem::malformed("id", detail)
    })?;
    Ok(ReplicaId::from_bytes(*replica.as_bytes()))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct LeaveQuery {
    /// How long to wait for the live members, such as 500ms, 10s or 1m; at most 60s, and 10s by
    /// default.
    #[serde(default)]
    #[param(value_type = String, example = "30s")]
    wait: Wait,
}

/// Make the answering node leave the cluster
///
/// The node stops taking writes, waits until the live members hold all its data, and removes itself
/// from the member list. It still answers reads until it is stopped. After a restart it joins
/// again.
///
/// With a layout, the node first rebalances without itself, and releases its partitions. They keep
/// moving after a 504, so repeat the request.
#[utoipa::path(
    post, path = "/v1/cluster/leave", tag = "admin: cluster", operation_id = "leaveCluster",
    params(LeaveQuery),
    request_body(content = Option<Nothing>),
    responses(
        (
            status = 200, description = "The node has left", body = LeaveResult,
            example = json!({"left": true})
        ),
        (
            status = 409,
            description = "No other member is alive, no layout works without the node, or the \
                node is already leaving"
        ),
        (
            status = 504,
            description = "Some live members still lack data; the node stays in the cluster"
        )
    )
)]
pub(crate) async fn leave(mut request: ApiRequest<LeaveQuery>) -> ApiResult {
    let wait = request.query.wait.at_most(MAX_LEAVE_WAIT)?;
    let Nothing {} = request.json_or_default().await?;
    let wait = wait.unwrap_or(DEFAULT_LEAVE_WAIT);
    request
        .state
        .layouts
        .leave_cluster(&request.caller, wait)
        .await?;
    ok_json(&LeaveResult { left: true })
}
