//! Answers the requests of each connection, within the limits that hyper does not set.
//!
//! If hyper cannot parse a request line or headers, or the headers are too large, hyper itself
//! answers, without a problem body.

pub(super) mod authorization;
pub(super) mod authorized_body;
pub(super) mod body_file;
pub(super) mod client_address;
pub(super) mod cors;
mod departure;
pub(super) mod headers;
pub(super) mod http2;
pub(super) mod in_process;
pub(super) mod meter;
pub(super) mod metered_body;
pub(super) mod metered_response;
mod progress;
pub(super) mod request_id;
mod write_concern;

use std::{
    convert::Infallible,
    future::{Future, poll_fn},
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use axum::{
    body::{Body, HttpBody},
    http::{HeaderValue, Request, Response, StatusCode, Version, header, request::Parts},
    response::IntoResponse,
};
use grapevine_server::{
    ArrivalDeadline, ConnectionPermit, IncomingConnection, NegotiatedStream, RequestMemory,
    ResponseMemory, Server,
};
use grapevine_service::{Caller, RequestId};
use grapevine_telemetry::traces::RequestSpan;
use grapevine_util::future::BoxFuture;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
    time::{Instant, timeout_at},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{
    live::events::{self, is_live},
    path_prefix::{path_prefix, prefix_location},
    path_rules::PathRules,
    problem::{Problem, ProblemKind},
    request::{RoutedRequest, header_lookup},
    route_table::RouteTable,
    router::assemble,
    routes::FeatureRoutes,
    server::{
        authorized_body::AuthorizedBody,
        departure::WatchedStream,
        headers::{MAX_HEADER_BYTES, add_security_headers},
        metered_body::{BodyLimits, MeteredBody},
        metered_response::{is_small, reserve_memory},
        request_id::CURRENT,
    },
    state::HttpState,
    suggestions::add_usage,
};

/// The maximum number of bytes that a connection buffers in each direction.
const MAX_BUFFER_BYTES: usize = 128 * 1_024;

/// The paths that a TLS port also serves without TLS. They need no token, and the health checks of
/// containers know neither the certificate nor its name.
const PROBES: [&str; 2] = ["/healthz", "/readyz"];

/// Serves the API, with the routes of `features`, until `shutdown` is cancelled. While the node
/// drains, `/readyz` says that it is shutting down, and each connection is closed after its next
/// response.
#[must_use]
pub fn serve(
    listener: TcpListener,
    state: HttpState,
    features: Vec<FeatureRoutes>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    let (state, routes) = assemble(state, features);
    let server = Server {
        listener,
        tls: state.tls.clone(),
        times: state.limits.drain,
        draining: state.draining.clone(),
        closing: state.closing(),
    };
    let context = Arc::new(ServerContext {
        state,
        routes,
        request_memory: RequestMemory::default(),
        response_memory: ResponseMemory::default(),
        anonymous_response_memory: ResponseMemory::for_anonymous(),
    });
    Box::pin(async move {
        let close = || context.state.close();
        let serve = |accepted| connection(accepted, Arc::clone(&context));
        server.run(shutdown.cancelled(), close, serve).await;
    })
}

/// The state that all connections share.
struct ServerContext {
    state: Arc<HttpState>,
    routes: RouteTable,
    request_memory: RequestMemory,
    response_memory: ResponseMemory,
    anonymous_response_memory: ResponseMemory,
}

/// What a connection needs to answer requests.
struct ConnectionContext {
    server: Arc<ServerContext>,
    /// The address of the client.
    client: SocketAddr,
    /// This connection's permit among the open connections.
    permit: Arc<ConnectionPermit>,
}

async fn connection(accepted: IncomingConnection, server: Arc<ServerContext>) {
    let _connected = server.state.meter.connected();
    let (closing, headers_within) = (accepted.closing.clone(), server.state.limits.headers_within);
    let context = Arc::new(ConnectionContext {
        server,
        client: accepted.client,
        permit: Arc::clone(&accepted.permit),
    });
    let handler = move |request: Request<Incoming>| {
        let (parts, body) = request.into_parts();
        handle_request(Arc::clone(&context), Box::new(parts), body)
    };
    match accepted.open().await {
        Some(NegotiatedStream::Http2(stream)) => {
            http2::serve(stream, handler, closing, headers_within).await;
        }
        Some(NegotiatedStream::Ready(stream)) => {
            serve_connection(stream, handler, closing, headers_within).await;
        }
        Some(NegotiatedStream::WithoutTls(stream)) => {
            let handler = move |request: Request<Incoming>| {
                let is_probe = PROBES.contains(&request.uri().path());
                let response = is_probe.then(|| Box::pin(handler(request)));
                async move {
                    match response {
                        Some(response) => response.await,
                        None => Ok(use_https()),
                    }
                }
            };
            serve_connection(stream, handler, closing, headers_within).await;
        }
        None => {}
    }
}

/// Answers a plain HTTP request on a TLS port.
fn use_https() -> Response<Body> {
    let detail = "this port speaks HTTP over TLS: use https:// instead of http://";
    let mut response = Problem::new(ProblemKind::MalformedRequest, detail).into_response();
    let close = HeaderValue::from_static("close");
    response.headers_mut().insert(header::CONNECTION, close);
    response
}

async fn serve_connection<S, A, F>(
    stream: S,
    handler: A,
    closing: CancellationToken,
    headers_within: Duration,
) where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    A: Fn(Request<Incoming>) -> F,
    F: Future<Output = Result<Response<Body>, Infallible>>,
{
    let stream = WatchedStream::new(stream);
    let watched = stream.clone();
    let handler = move |request: Request<Incoming>| {
        watched.begin_request(request.method().is_safe() && request.body().is_end_stream());
        handler(request)
    };
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        // A client that closes its sending side after a request still waits for the response.
        .half_close(true)
        .header_read_timeout(headers_within)
        .max_header_size(MAX_HEADER_BYTES)
        .max_buf_size(MAX_BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream.clone()), service_fn(handler))
        .with_upgrades();
    tokio::pin!(connection);
    let ended = tokio::select! {
        biased;
        ended = connection.as_mut() => ended,
        () = poll_fn(|context| stream.poll_departure(context)) => return,
        // Polling a task costs less than polling a token.
        _ = AbortOnDropHandle::new(tokio::spawn(closing.cancelled_owned())) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection ended early");
    }
}

/// Answers one request if its token allows it, and measures it. While this node shuts down, the
/// response closes the connection, so the client's next request goes to another node.
async fn handle_request(
    context: Arc<ConnectionContext>,
    mut parts: Box<Parts>,
    body: Incoming,
) -> Result<Response<Body>, Infallible> {
    let (state, permit) = (&context.server.state, &context.permit);
    let accepts_only_events = events::accepts_only_events(&parts.headers);
    let is_safe = parts.method.is_safe();
    let shares_connection = parts.version == Version::HTTP_2;
    if body.is_end_stream() {
        permit.mark_busy();
    } else {
        // The rest of the body may take any time to arrive.
        permit.mark_idle();
    }
    if header_lookup::contains(&parts.headers, &header::UPGRADE) {
        parts.extensions.insert(Arc::clone(permit));
    }
    let (routes, parameters) = context.server.routes.find(parts.uri.path());
    let timing = state.meter.begin(&parts.method, routes.label);
    let span = RequestSpan::begin(timing.method(), timing.route(), &parts.headers);
    let mut response;
    if let Some(preflight) = state.cors.preflight(&parts.method, &parts.headers) {
        response = preflight;
    } else {
        let allowed = state.cors.allowed(&parts.headers);
        let prefix = path_prefix(&parts.headers).to_owned();
        let id = state.request_ids.for_request(&parts.headers);
        let rules = PathRules::find(&state.path_rules, &parts.method, parts.uri.path());
        let passed = state.authorize(&parts, rules, &id, context.client);
        let response_future = pin!(async {
            let (mut response, caller) = match passed {
                Ok(caller) => {
                    let (body, limits) = context.server.limit_body(body, rules, caller.as_ref());
                    let call = routes.call(RoutedRequest {
                        state: Arc::clone(state),
                        parts,
                        caller: caller.clone(),
                        parameters,
                        body,
                    });
                    let reader = caller.as_ref().filter(|_| is_safe);
                    let response = context.server.run(call, rules, limits, reader).await;
                    (response, caller)
                }
                Err(problem) => ((rules.render_problem)(problem, &parts), None),
            };
            add_usage(state, timing.method(), timing.route(), &mut response);
            if let Some(caller) = caller.as_ref().filter(|it| it.tracker().is_some()) {
                response = Box::pin(write_concern::confirmed(state, caller, response)).await;
            }
            if (is_small(&response) && !shares_connection) || is_live(&response) {
                return response;
            }
            Box::pin(context.reserve_memory(response, caller, is_safe)).await
        });
        response = span.scope(CURRENT.scope(id.clone(), response_future)).await;
        let headers = response.headers_mut();
        if let RequestId::Given(id) = &id {
            request_id::put(id, headers);
        }
        prefix_location(&prefix, headers);
        add_security_headers(headers, state.tls.is_some());
        state.cors.put(allowed, headers);
    }
    timing.end(response.status());
    span.end(response.status().as_u16());
    if accepts_only_events && response.status() == StatusCode::SERVICE_UNAVAILABLE {
        events::turn_into_reconnect(&mut response);
    }
    if state.draining.is_cancelled() {
        let headers = response.headers_mut();
        headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        permit.mark_busy();
    } else if is_small(&response) {
        permit.mark_idle();
    }
    Ok(response)
}

impl ServerContext {
    /// Returns the body for the handler, and its limits unless it is empty.
    fn limit_body(
        &self,
        body: Incoming,
        rules: PathRules,
        caller: Option<&Caller>,
    ) -> (Body, Option<Arc<BodyLimits>>) {
        if body.is_end_stream() {
            return (Body::empty(), None);
        }
        let silence = self.state.limits.request_timeout;
        let is_public = caller.is_none_or(Caller::is_public);
        let memory = (!rules.is_spooled).then(|| self.request_memory.reservation(is_public));
        let arrival = ArrivalDeadline::new(silence, is_public);
        let body = AuthorizedBody::new(body, caller.cloned());
        let body = MeteredBody::new(body, memory, arrival, silence + rules.extra_time);
        let limits = Arc::clone(&body.limits);
        (Body::new(body), Some(limits))
    }

    /// Lets a handler answer within its time limit. A write that times out may still happen.
    /// `reader` is the client, if the request only reads.
    async fn run(
        &self,
        mut call: impl Future<Output = Response<Body>> + Send + Unpin + 'static,
        rules: PathRules,
        body: Option<Arc<BodyLimits>>,
        reader: Option<&Caller>,
    ) -> Response<Body> {
        let silence = self.state.limits.request_timeout;
        let limit = silence + rules.extra_time;
        let body_deadline = || body.as_ref().map(|body| *body.deadline());
        let mut next_deadline = body_deadline().or_else(|| Some(Instant::now() + limit));
        while let Some(deadline) = next_deadline {
            if let Ok(response) = timeout_at(deadline, &mut call).await {
                // A write that has happened is reported. But a read that waited is refused if its
                // token has ended meanwhile.
                let Some(Err(ended)) = reader.map(Caller::check_valid) else {
                    return response;
                };
                return Problem::new(ProblemKind::Unauthorized, ended.to_string()).into_response();
            }
            next_deadline = body_deadline().filter(|moved| *moved > deadline);
        }
        if let Some(body) = body.filter(|body| body.memory.is_some()) {
            // A write that the store has not decided yet keeps its memory. The rest of the body is
            // not read.
            body.abandon();
            tokio::spawn(async move {
                let _unsent = call.await;
                drop(body);
            });
        }
        let detail = format!(
            "the body stopped for {silence:?}, or there was no answer within {limit:?}; a write may still have happened"
        );
        Problem::new(ProblemKind::Timeout, detail).into_response()
    }
}

impl ConnectionContext {
    /// Reserves memory for a response while its client reads it.
    async fn reserve_memory(
        &self,
        response: Response<Body>,
        caller: Option<Caller>,
        is_safe: bool,
    ) -> Response<Body> {
        let response_memory = if caller.is_some() {
            &self.server.response_memory
        } else {
            // A stranger cannot keep its permit by reading slowly.
            self.permit.mark_idle();
            &self.server.anonymous_response_memory
        };
        // A write may have revoked its own token, and its response has the next one.
        let caller = caller.filter(|_| is_safe || !is_small(&response));
        let metered = reserve_memory(response_memory, response, caller, &self.permit).await;
        metered.unwrap_or_else(|error| {
            let kind = if is_safe {
                ProblemKind::Overloaded
            } else {
                // The write has happened; only its response is lost.
                ProblemKind::Timeout
            };
            Problem::new(kind, error.to_string()).into_response()
        })
    }
}

#[cfg(test)]
mod tests {
    use grapevine_server::ReadDeadline;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        time::timeout,
    };

    use super::*;

    /// Serves `request` for a client that closes its sending side. Returns what the client gets.
    async fn response_to_half_closed(request: &str, takes: Duration) -> String {
        let (near, mut far) = tokio::io::duplex(1_024);
        let handler = move |_| async move {
            tokio::time::sleep(takes).await;
            Ok(Response::new(Body::from("done")))
        };
        far.write_all(request.as_bytes()).await.expect("it is open");
        far.shutdown().await.expect("it is open");
        let closing = CancellationToken::new();
        serve_connection(near, handler, closing, Duration::from_secs(60)).await;
        let mut response = String::new();
        far.read_to_string(&mut response).await.expect("a text");
        response
    }

    #[tokio::test]
    async fn only_a_slow_read_ends_when_its_client_closes_the_sending_side() {
        let [read, write] = ["GET", "POST"].map(|it| format!("{it} / HTTP/1.1\r\nhost: a\r\n\r\n"));
        for (request, takes_ms, responses) in [
            (read.clone(), 0, 1),
            (read.repeat(3), 0, 3),
            (read, 60_000, 0),
            (write, 1_200, 1),
        ] {
            let response = response_to_half_closed(&request, Duration::from_millis(takes_ms)).await;
            assert_eq!(response.matches("done").count(), responses, "{request}");
        }
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_its_response_is_disconnected() {
        let (near, mut far) = tokio::io::duplex(1_024);
        let large = |_| async { Ok(Response::new(Body::from(vec![1; 1 << 20]))) };
        let near = ReadDeadline::new(near, Duration::from_millis(100));
        let closing = CancellationToken::new();
        let serving = serve_connection(near, large, closing, Duration::from_secs(60));
        let served = tokio::spawn(serving);
        let request = b"GET /v1/kv/large HTTP/1.1\r\nhost: here\r\n\r\n";
        far.write_all(request)
            .await
            .expect("the connection is open");
        timeout(Duration::from_secs(30), served)
            .await
            .expect("the connection is closed in time")
            .expect("no panic");
    }
}
