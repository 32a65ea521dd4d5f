//! The limits of time and memory for a request and its response.

use std::sync::Arc;

use axum::{
    body::{Body, HttpBody as _},
    extract::Request,
    http::Version,
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use grapevine_server::{ArrivalDeadline, ConnectionPermit};
use grapevine_service::{
    Caller,
    access::{LimitExceeded, LimitKind},
};
use grapevine_util::future::BoxFuture;
use tokio::time::{Instant, timeout_at};

use super::authorization::Admission;
use crate::{
    live::events::is_live,
    middleware::compression::{self, AcceptEncoding, ENCODER_BYTES},
    policy::Policy,
    problem::{Problem, ProblemKind},
    server::{
        authorized_body::AuthorizedBody,
        budgeted_body::{BodyLimits, BudgetedBody},
        budgeted_response::{is_small, reserve_memory},
    },
    state::HttpState,
};

/// Runs the handler within its time limit. A write that times out may still happen.
pub(super) async fn run_within_limits(
    state: &HttpState,
    policy: &Policy,
    caller: Option<&Caller>,
    mut request: Request,
    next: Next,
) -> Response {
    if request.extensions().get() == Some(&Admission::Owner) {
        return next.run(request).await;
    }
    let reader = caller.filter(|_| request.method().is_safe());
    let body = limit_body(state, policy, caller, request.body_mut());
    let silence = state.limits.request_timeout;
    let limit = silence + policy.extra_time;
    let account = caller.and_then(|caller| caller.account.clone());
    let mut handler: BoxFuture<'static, Response> = match account {
        Some(account) => Box::pin(async move { account.handlers.run(next.run(request)).await }),
        None => Box::pin(next.run(request)),
    };

    // Each part of the body that arrives moves the deadline.
    let body_deadline = || body.as_ref().map(|body| *body.deadline());
    let mut next_deadline = body_deadline().or_else(|| Some(Instant::now() + limit));
    while let Some(deadline) = next_deadline {
        if let Ok(response) = timeout_at(deadline, &mut handler).await {
            // A write that has happened is reported. But a read that waited is refused if its token
            // has ended meanwhile.
            return match reader.map_or(Ok(()), |caller| caller.rights().check_valid()) {
                Ok(()) => response,
                Err(ended) => {
                    Problem::new(ProblemKind::Unauthorized, ended.to_string()).into_response()
                }
            };
        }
        next_deadline = body_deadline().filter(|moved| *moved > deadline);
    }
    if let Some(body) = body.filter(|body| body.memory.is_some()) {
        // A write that the store has not decided yet keeps its memory. The rest of the body is not
        // read.
        body.abandon();
        tokio::spawn(async move {
            let _unsent = handler.await;
            drop(body);
        });
    }
    let detail = format!(
        "the body stopped for {silence:?}, or there was no answer within {limit:?}; a write may \
         still have happened"
    );
    Problem::new(ProblemKind::Timeout, detail).into_response()
}

/// Makes `body` reserve memory as it arrives. Returns its limits, unless it is empty.
fn limit_body(
    state: &HttpState,
    policy: &Policy,
    caller: Option<&Caller>,
    body: &mut Body,
) -> Option<Arc<BodyLimits>> {
    if body.is_end_stream() {
        return None;
    }
    let silence = state.limits.request_timeout;
    let is_public = caller.is_none_or(|caller| caller.principal.is_public());
    let budgeted = BudgetedBody::new(
        AuthorizedBody::new(std::mem::take(body), caller.cloned()),
        (!policy.is_spooled).then(|| state.request_memory.reservation(caller.is_none())),
        ArrivalDeadline::new(silence, is_public),
        silence + policy.extra_time,
    );
    let limits = Arc::clone(&budgeted.limits);
    *body = Body::new(budgeted);
    Some(limits)
}

/// Reserves memory for a response while its client reads it. It also starts the compression,
/// because an encoder needs memory too.
pub(super) struct ResponseLimit {
    /// `None` if the connection belongs to the server of an embedding program.
    permit: Option<Arc<ConnectionPermit>>,
    is_read: bool,
    shares_connection: bool,
    accept_encoding: AcceptEncoding,
}

impl ResponseLimit {
    pub(super) fn new(request: &Request) -> Self {
        Self {
            permit: request.extensions().get().cloned(),
            is_read: request.method().is_safe(),
            shares_connection: request.version() == Version::HTTP_2,
            accept_encoding: AcceptEncoding::from_headers(request.headers()),
        }
    }

    pub(super) async fn apply(
        self,
        state: &HttpState,
        mut response: Response,
        caller: Option<Caller>,
    ) -> Response {
        let uses_gzip = compression::negotiate(&mut response, &self.accept_encoding);
        if (is_small(&response) && !self.shares_connection && !uses_gzip) || is_live(&response) {
            return response;
        }
        let encode = |plain: Response| {
            if uses_gzip {
                compression::compress(plain)
            } else {
                plain
            }
        };
        let is_anonymous = caller.is_none();
        let share = caller
            .as_ref()
            .map_or_default(|caller| caller.limits().share(LimitKind::ResponseMemory));
        // A write may have revoked its own token, and its response has the next one.
        let caller = caller.filter(|_| self.is_read || !is_small(&response));
        let Some(permit) = &self.permit else {
            return encode(response.map(|body| Body::new(AuthorizedBody::new(body, caller))));
        };
        let memory = if is_anonymous {
            // A stranger cannot keep its permit by reading slowly.
            permit.mark_idle();
            &state.anonymous_response_memory
        } else {
            &state.response_memory
        };
        let extra_bytes = if uses_gzip { ENCODER_BYTES } else { 0 };
        match reserve_memory(memory, response, extra_bytes, caller, share, permit).await {
            Ok(response) => encode(response),
            Err(error) => {
                // A write has happened; only its response is lost.
                let is_share = error.is::<LimitExceeded>();
                if !is_share {
                    state
                        .clients
                        .users()
                        .refusals()
                        .note(LimitKind::ResponseMemory, None);
                }
                let kind = match (self.is_read, is_share) {
                    (true, true) => ProblemKind::RateLimited,
                    (true, false) => ProblemKind::Overloaded,
                    (false, _) => ProblemKind::Timeout,
                };
                Problem::new(kind, error.to_string()).into_response()
            }
        }
    }
}
