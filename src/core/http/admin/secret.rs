//! `POST /v1/cluster/secret/rotate`: changes the cluster secret on all hubs.

use grapevine_api::{RotationBody, RotationProgress};

use crate::request::{ApiRequest, ApiResult, ok_json};

/// Change the cluster secret
///
/// Each request runs one of three rounds on all hubs. Repeat it every second, on any hub and with
/// the first `old` that you got, until `completed_rounds` is 3. Then save a copy of the secret file
/// of a hub, because new backups need it. Leaves need no change.
///
/// This is for routine changes. Do not use it after a hub or the secret was stolen, because the new
/// secret travels over links that the old one protects.
#[utoipa::path(
    post, path = "/v1/cluster/secret/rotate", tag = "admin: cluster", operation_id = "rotateSecret",
    request_body(content = RotationBody, example = json!({"old": "8447fcd5"})),
    responses(
        (status = 200, description = "The progress", body = RotationProgress),
        (status = 409, description = "A hub cannot write its secret, or this node is a leaf"),
    )
)]
pub(crate) async fn rotate(mut request: ApiRequest) -> ApiResult {
    let body: RotationBody = request.json().await?;
    ok_json(
        &request
            .state
            .secret_rotation
            .advance(&request.caller, &body)
            .await?,
    )
}
