//! Liveness and readiness, with reasons.
//!
//! A process that is not live should be restarted. A process that is not ready should get no
//! requests until it is.

use std::sync::Arc;

use axum::{Extension, http::request::Parts};
use grapevine_api::{Check, Health};
use grapevine_service::HealthCheck;
use serde_json::json;

use crate::{
    problem::{Problem, ProblemKind},
    request::{ApiResult, ok_json},
    state::HttpState,
};

/// Check whether the process answers
#[utoipa::path(
    get, path = "/ping", tag = "admin: health", operation_id = "ping",
    responses((
        status = 200, description = "`pong`", body = String,
        content_type = "text/plain; charset=utf-8"
    ))
)]
pub(crate) async fn ping() -> &'static str {
    "pong"
}

/// Check whether the process is live
///
/// The process answers, and its store has not stopped.
#[utoipa::path(
    get, path = "/healthz", tag = "admin: health", operation_id = "getHealth",
    responses((
        status = 200, description = "The process is live", body = Health,
        example = json!({"status": "ok", "checks": {"store": {"ok": true, "reason": null}}})
    ))
)]
pub(crate) async fn live(Extension(state): Extension<Arc<HttpState>>) -> ApiResult {
    respond(["ok", "failed"], state.health.liveness())
}

/// Check whether the node is ready for requests
///
/// A node is ready if its store reads and writes, it has met its cluster, it has caught up since
/// its start and has its partitions, its clock is right, and it is neither stopping nor leaving.
#[utoipa::path(
    get, path = "/readyz", tag = "admin: health", operation_id = "getReadiness",
    responses((
        status = 200, description = "The node is ready", body = Health,
        example = json!({"status": "ready", "checks": {"clock": {"ok": true, "reason": null}}})
    ))
)]
pub(crate) async fn ready(
    Extension(state): Extension<Arc<HttpState>>,
    request: Parts,
) -> ApiResult {
    let is_stopping = state.draining.is_cancelled();
    let draining = is_stopping.then(|| "this node is stopping".to_owned());
    let mut readiness = state.health.readiness();
    if state.may_be_stranger(&request) {
        // A reason can name members and seeds.
        for reason in readiness.iter_mut().flat_map(|(_, reason)| reason) {
            "send a token without a limit to see the reason".clone_into(reason);
        }
    }
    let checks = [("draining", draining)];
    respond(["ready", "not ready"], checks.into_iter().chain(readiness))
}

/// Answers 200 if all checks are good, else 503; both list the checks.
fn respond([good, bad]: [&str; 2], checks: impl IntoIterator<Item = HealthCheck>) -> ApiResult {
    let mut reasons = Vec::new();
    let checks = checks.into_iter().map(|(name, reason)| {
        reasons.extend(reason.as_ref().map(|reason| format!("{name}: {reason}")));
        let ok = reason.is_none();
        (name.to_owned(), Check { ok, reason })
    });
    let health = Health {
        checks: checks.collect(),
        status: good.to_owned(),
    };
    if reasons.is_empty() {
        return ok_json(&health);
    }
    let detail = format!("{bad}: {}", reasons.join("; "));
    let problem = Problem::new(ProblemKind::Unavailable, detail);
    Err(problem.with("checks", json!(health.checks)))
}
