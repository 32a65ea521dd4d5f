//! `/v1/cluster/layout` and `/v1/cluster/rebalance`: the owners of the partitions.

use axum::http::StatusCode;
use grapevine_api::{ClusterLayout, RebalanceBody, RebalancePlan};

use crate::request::{
    api_request::{ApiRequest, ApiResult},
    body::json,
};

/// Show the partitions of each member
///
/// The response also shows the progress of a rebalance, and the members that block it.
#[utoipa::path(
    get, path = "/v1/cluster/layout", tag = "cluster", operation_id = "getLayout",
    responses((status = 200, description = "The layout as this node sees it", body = ClusterLayout))
)]
pub(crate) async fn get(request: ApiRequest) -> ApiResult {
    let layout = request.state.cluster_layout(&request.caller).await?;
    json(StatusCode::OK, &layout)
}

/// Spread the partitions over the members
///
/// The node computes a layout from the zones and weights of all members, and stores it. The
/// partitions move in the background. A cluster never goes back to having no layout.
#[utoipa::path(
    post, path = "/v1/cluster/rebalance", tag = "cluster", operation_id = "rebalance",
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
    let plan = request.state.rebalance(&request.caller, &body).await?;
    json(StatusCode::OK, &plan)
}
