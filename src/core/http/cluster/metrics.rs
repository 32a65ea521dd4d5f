//! `/metrics`: the metrics of this node, for Prometheus.

use axum::http::{HeaderValue, StatusCode};
use grapevine_telemetry::metrics::{Exposition, METRICS_CONTENT_TYPE, measure_process, to_f64};

use crate::{
    problem::Problem,
    request::{ApiRequest, ApiResult, content},
};

/// Get the metrics of this node
#[utoipa::path(
    get, path = "/metrics", tag = "admin: health", operation_id = "getMetrics",
    responses((
        status = 200, description = "The metrics, in the Prometheus text format", body = String,
        content_type = "text/plain; version=0.0.4; charset=utf-8"
    ))
)]
pub(crate) async fn get(request: ApiRequest) -> ApiResult {
    let state = &request.state;
    let mut out = Exposition::default();
    let version = vec![("version", env!("CARGO_PKG_VERSION").to_owned())];
    let help = "The version of this node, as a label; the value is always 1";
    out.gauges("grapevine_build_info", help, [(version, 1.0)]);
    state.meter.measure(&mut out);
    out.gauge(
        "grapevine_http_listeners",
        "Clients that are subscribed to topics or to all changes",
        to_f64(state.changes.feed.listeners()),
    );
    let refusals = state
        .clients
        .users()
        .refusals()
        .counts()
        .map(|(limit, count)| (vec![("limit", limit.to_owned())], count));
    let help = "Requests that a limit has refused; the log names the users";
    out.counts("grapevine_limit_refusals", help, refusals);
    let help = "1 while this node is shutting down";
    out.flag("grapevine_draining", help, state.draining.is_cancelled());
    let name = "grapevine_tls_certificate_expiry_timestamp_seconds";
    let help = "The time at which the TLS certificate in use expires";
    match &state.tls {
        Some(tls) => out.gauge(name, help, to_f64(tls.expiry_s())),
        None => out.gauges(name, help, []),
    }
    state.measure(&request.caller, &mut out).await?;
    measure_process(&mut out);
    let text = out.text().map_err(|error| Problem::internal(&error))?;
    let content_type = HeaderValue::from_static(METRICS_CONTENT_TYPE);
    Ok(content(StatusCode::OK, content_type, text.into()))
}
