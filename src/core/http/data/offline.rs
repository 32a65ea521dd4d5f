//! `/v1/merge`: merges edits that a client made offline. Each edit has its own time and gets its
//! own result.

use grapevine_api::{MergeBody, MergeResults};
use grapevine_model::{Role, read_instant};
use grapevine_service::count_edit_targets;

use crate::{
    openapi::describe::SessionTokenHeader,
    problem::Problem,
    request::{ApiRequest, ApiResult, ok_json, with_token},
};

/// The maximum number of edits in one request.
pub(crate) const MAX_EDITS_PER_MERGE: usize = 1_000;

/// Merge offline edits
///
/// An edit is a write of a batch, plus its `id`, its time `at`, and the `version` that was read.
/// Repeating a request is safe, through any node. With `first_sent`, an edit may be of any age.
#[utoipa::path(
    post, path = "/v1/merge", tag = "data: sync", operation_id = "merge",
    params(SessionTokenHeader),
    request_body(
        content = MergeBody,
        example = json!({
            "now": "2025-06-01T12:00:00Z",
            "edits": [
                {
                    "id": "6f0c1a52-9b1e-4c7a-8f5d-0d2b7a3c4e10", "at": "2025-06-01T09:00:00Z",
                    "collection": "contacts", "op": "create",
                    "contact": {"name": "Grace"}
                },
                {
                    "id": "a03c7e44-1f2d-4b8e-9c6a-5e4d3c2b1a00", "at": "2025-06-01T09:05:00Z",
                    "collection": "kv", "key": "old", "op": "delete"
                }
            ]
        })
    ),
    responses((
        status = 200, description = "The result of each edit, in the order of the request",
        body = MergeResults
    ))
)]
pub(crate) async fn post(mut request: ApiRequest) -> ApiResult {
    // The body can take minutes on a slow link. That time is no difference between the clocks.
    let arrival_ms = request.arrival_ms();
    let MergeBody { now, edits } = request.json().await?;
    let now = read_instant(&now).ok_or_else(|| {
        let detail =
            "now must be the time of the client's clock, in RFC 3339 or in milliseconds since 1970";
        Problem::invalid("now", detail)
    })?;
    if edits.iter().map(count_edit_targets).sum::<usize>() > MAX_EDITS_PER_MERGE {
        let detail = format!(
            "a request has at most {MAX_EDITS_PER_MERGE} edits, and each member of a set counts as \
             one; send the others in another request"
        );
        return Err(Problem::too_large(detail).about("edits"));
    }
    let keys = edits.iter().filter_map(|edit| edit["key"].as_str());
    let keys: Vec<_> = keys.collect();
    let reads = &request.state.reads;
    let unread = reads
        .resolve_readable_shares(&mut request.caller, Role::Write, &keys)
        .await?;
    let ahead_ms = now.saturating_sub_unsigned(arrival_ms);
    let merged = request.state.offline_edits.merge(
        &request.caller,
        request.session,
        ahead_ms,
        &edits,
        &unread,
    );
    let (results, token) = merged.await?;
    Ok(with_token(ok_json(&results)?, &token))
}
