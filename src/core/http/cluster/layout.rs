//! `/v1/cluster/layout`, `locate` and `rebalance`: the owners of the partitions.

use grapevine_api::{ClusterLayout, KeyLocation, RebalanceBody, RebalancePlan};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::request::{ApiRequest, ApiResult, ok_json};

/// Show the partitions of each member
///
/// The response also shows the progress of a rebalance, and the members that block it.
#[utoipa::path(
    get, path = "/v1/cluster/layout", tag = "admin: cluster", operation_id = "getLayout",
    responses((status = 200, description = "The layout as this node sees it", body = ClusterLayout))
)]
pub(crate) async fn get(request: ApiRequest) -> ApiResult {
    let layout = request
        .state
        .layouts
        .cluster_layout(&request.caller)
        .await?;
    ok_json(&layout)
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct LocateQuery {
    /// A key, the id of a contact, or the name of a counter, set or topic. It need not exist.
    #[param(example = "greeting", min_length = 1)]
    key: String,
}

/// Show the nodes that store a key
#[utoipa::path(
    get, path = "/v1/cluster/locate", tag = "admin: cluster", operation_id = "locateKey",
    params(LocateQuery),
    responses((status = 200, description = "Its partition and its owners", body = KeyLocation))
)]
pub(crate) async fn locate(request: ApiRequest<LocateQuery>) -> ApiResult {
    let location = request
        .state
        .layouts
        .locate(&request.caller, &request.query.key);
    ok_json(&location.await?)
}

/// Spread the partitions over the members
///
/// The node computes a layout from the zones and weights of all members, and stores it. The
/// partitions move in the background. A cluster never goes back to having no layout.
#[utoipa::path(
    post, path = "/v1/cluster/rebalance", tag = "admin: cluster", operation_id = "rebalance",
    request_body(
        content = RebalanceBody, example = json!({"replication_factor": 1, "dry_run": true})
    ),
    responses(
        (status = 200, description = "The moves of each member", body = RebalancePlan),
        (status = 409, description = "The layout cannot work, and nothing moves; `detail` says why")
    )
)]
pub(crate) async fn rebalance(mut request: ApiRequest) -> ApiResult {
    let body: RebalanceBody = request.json().await?;
    let plan = request
        .state
        .layouts
        .rebalance(&request.caller, &body)
        .await?;
    ok_json(&plan)
}
