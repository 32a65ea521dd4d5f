//! Enforces the [`Policy`] of a route.

use std::sync::Arc;

use axum::{
    Extension,
    body::HttpBody as _,
    extract::{Request, State},
    http::{Method, header::CONTENT_LENGTH},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use grapevine_service::Caller;

use super::{
    limits::{ResponseLimit, run_within_limits},
    observe::route_pattern,
    write_concern,
};
use crate::{
    middleware::write_headers::WriteHeaders, policy::Policy, problem::RedactedProblem,
    request::api_request::ArrivalTime, state::HttpState, suggestions::add_usage,
};

/// The state of [`enforce_policy`] for one route.
pub(crate) struct RouteGuard {
    pub(crate) policy: Policy,
    pub(crate) headers: WriteHeaders,
}

/// Runs the handler if the policy admits the client. The handler gets it as an extension.
pub(crate) async fn enforce_policy(
    State(guard): State<Arc<RouteGuard>>,
    Extension(state): Extension<Arc<HttpState>>,
    request: Request,
    next: Next,
) -> Response {
    let method = request.method().clone();
    let pattern = route_pattern(&request).to_owned();
    let response_limit = ResponseLimit::new(&request);
    let (mut response, caller) = admit_and_run(&state, &guard, request, next).await;
    add_usage(&state, method.as_str(), &pattern, &mut response);
    if let Some(caller) = caller.as_ref().filter(|caller| caller.tracker().is_some()) {
        response = write_concern::confirmed(&state, caller, response).await;
    }
    if caller.as_ref().is_some_and(Caller::is_user)
        && let Some(RedactedProblem(problem)) = response.extensions_mut().remove()
        && method != Method::HEAD
    {
        response.headers_mut().remove(CONTENT_LENGTH);
        *response.body_mut() = problem.to_string().into();
    }
    response_limit.apply(&state, response, caller).await
}

/// Returns the response, and the client if it was admitted to a route that is not open.
async fn admit_and_run(
    state: &HttpState,
    guard: &RouteGuard,
    request: Request,
    next: Next,
) -> (Response, Option<Caller>) {
    let (mut parts, body) = request.into_parts();
    let arrival = ArrivalTime(state.local.now_ms());
    let has_body = !body.is_end_stream();
    state.wait_for_jwt_check(&parts, has_body).await;
    let caller = match state.authorize(&parts, &guard.policy, has_body) {
        Ok(caller) => caller,
        Err(problem) => return ((guard.policy.render_problem)(problem, &parts), None),
    };
    if let Err(problem) = guard.headers.check(&parts) {
        return (problem.into_response(), caller);
    }
    if let Some(caller) = &caller {
        parts.extensions.insert(caller.clone());
        if caller.is_user() {
            parts.extensions.insert(arrival);
        }
    }
    let request = Request::from_parts(parts, body);
    let response = run_within_limits(state, &guard.policy, caller.as_ref(), request, next).await;
    (response, caller)
}
