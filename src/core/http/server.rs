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
mod request_deadline;
pub(super) mod request_id;
mod write_concern;

use self::request_id::RequestIdExt as _;
use std::{
    convert::Infallible,
    future::{Future, poll_fn},
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use axum::{
    Router,
    body::{Body, HttpBody},
    http::{HeaderValue, Request, Response, StatusCode, Version, header},
    response::IntoResponse,
};
use grapevine_server::{
    ArrivalDeadline, ConnectionPermit, IncomingConnection, NegotiatedStream, RequestMemory,
    ResponseMemory, Server,
};
use grapevine_service::Caller;
use grapevine_telemetry::traces::RequestSpan;
use grapevine_util::future::BoxFuture;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
    time::Instant,
};
use tokio_util::sync::CancellationToken;
use tower::Service;

use super::{
    live::events::{self, is_live},
    path_prefix::{path_prefix, prefix_location},
    path_rules::PathRules,
    problem::{Problem, ProblemKind},
    router::assemble,
    routes::FeatureRoutes,
    server::{
        authorization::Authorization,
        authorized_body::AuthorizedBody,
        departure::WatchedStream,
        headers::{MAX_HEADER_BYTES, add_security_headers},
        metered_body::meter,
        metered_response::{is_small, reserve_memory},
        request_deadline::RequestDeadline,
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
    let (state, router) = assemble(state, features);
    Box::pin(accept_until(listener, state, router, shutdown))
}

async fn accept_until(
    listener: TcpListener,
    state: Arc<HttpState>,
    router: Router,
    shutdown: CancellationToken,
) {
    let headers_within = state.limits.headers_within;
    let service = state.service.clone();
    let meter = state.meter.clone();
    let server = Server {
        listener,
        tls: state.tls.clone(),
        times: state.limits.drain,
        draining: state.draining.clone(),
        closing: state.closing(),
    };
    let authorization = Arc::new(Authorization::new(state));
    let request_memory = RequestMemory::default();
    let (response_memory, anonymous_response_memory) =
        (ResponseMemory::default(), ResponseMemory::for_anonymous());
    let close = || service.close();
    let serve = |accepted: IncomingConnection| {
        let context = ConnectionContext {
            router: router.clone(),
            request_memory: request_memory.clone(),
            authorization: authorization.clone(),
            client: accepted.client,
            response_memory: response_memory.clone(),
            anonymous_response_memory: anonymous_response_memory.clone(),
            permit: accepted.permit.clone(),
        };
        let connected = meter.connected();
        async move {
            let _connected = connected;
            connection(accepted, context, headers_within).await;
        }
    };
    server.run(shutdown.cancelled(), close, serve).await;
}

/// What a connection needs to answer requests.
struct ConnectionContext {
    router: Router,
    request_memory: RequestMemory,
    authorization: Arc<Authorization>,
    /// The address of the client.
    client: SocketAddr,
    response_memory: ResponseMemory,
    anonymous_response_memory: ResponseMemory,
    /// This connection's permit among the open connections.
    permit: Arc<ConnectionPermit>,
}

async fn connection(
    accepted: IncomingConnection,
    context: ConnectionContext,
    headers_within: Duration,
) {
    let closing = accepted.closing.clone();
    let context = Arc::new(context);
    let handler = move |request| handle_request(Arc::clone(&context), request);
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
        () = closing.cancelled() => {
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
    mut request: Request<Incoming>,
) -> Result<Response<Body>, Infallible> {
    let ConnectionContext {
        authorization,
        permit,
        ..
    } = &*context;
    let state = &authorization.state;
    let accepts_only_events = events::accepts_only_events(request.headers());
    let is_safe = request.method().is_safe();
    let shares_connection = request.version() == Version::HTTP_2;
    if request.body().is_end_stream() {
        permit.mark_busy();
    } else {
        // The rest of the body may take any time to arrive.
        permit.mark_idle();
    }
    if request.headers().contains_key(header::UPGRADE) {
        request.extensions_mut().insert(Arc::clone(permit));
    }
    let timing = state.meter.begin(request.method(), request.uri().path());
    let span = RequestSpan::begin(timing.method(), timing.route(), request.headers());
    let mut response;
    if let Some(preflight) = state.cors.preflight(request.method(), request.headers()) {
        response = preflight;
    } else {
        let allowed = state.cors.allowed(request.headers());
        let prefix = path_prefix(request.headers()).to_owned();
        let id = authorization.id(&request);
        let rules = PathRules::find(&state.path_rules, request.method(), request.uri().path());
        let passed = authorization.pass(&mut request, rules, &id, context.client);
        let response_future = pin!(async {
            let (mut response, caller) = match passed {
                Ok(caller) => (context.route(request, rules, caller.as_ref()).await, caller),
                Err(problem) => (
                    (rules.render_problem)(problem, &request.into_parts().0),
                    None,
                ),
            };
            add_usage(state, timing.method(), timing.route(), &mut response);
            if let Some(caller) = caller.as_ref().filter(|it| it.tracker().is_some()) {
                response = Box::pin(write_concern::confirmed(state, caller, response)).await;
            }
            if is_live(&response) || (is_small(&response) && !shares_connection) {
                return response;
            }
            Box::pin(context.reserve_memory(response, caller, is_safe)).await
        });
        response = span.scope(CURRENT.scope(id.clone(), response_future)).await;
        let headers = response.headers_mut();
        if id.is_given() {
            id.put(headers);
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

impl ConnectionContext {
    /// Lets the handler of the path answer a request within its time limit. A write that times out
    /// may still happen.
    async fn route(
        &self,
        request: Request<Incoming>,
        rules: PathRules,
        caller: Option<&Caller>,
    ) -> Response<Body> {
        let silence = self.authorization.state.limits.request_timeout;
        let limit = silence + rules.extra_time;
        let is_safe = request.method().is_safe();
        let mut reservation = None;
        let mut deadline = RequestDeadline::Fixed(Instant::now() + limit);
        let request = request.map(|body| {
            let body = AuthorizedBody::new(body, caller.cloned());
            if body.is_end_stream() {
                return Body::new(body);
            }
            let is_public = caller.is_none_or(Caller::is_public);
            let arrival = ArrivalDeadline::new(silence, is_public);
            let (moving, body) = RequestDeadline::with_body(body, arrival, limit);
            deadline = moving;
            if rules.is_spooled {
                return Body::new(body);
            }
            let (body, reserved) = meter(self.request_memory.reservation(is_public), body);
            reservation = Some(reserved);
            Body::new(body)
        });
        let mut call = Box::pin(self.router.clone().call(request));
        let Some(Ok(response)) = deadline.run(call.as_mut()).await else {
            if let Some(reservation) = reservation {
                // A write that the store has not decided yet keeps its memory. The rest of the body
                // is not read.
                reservation.abandon();
                tokio::spawn(async move {
                    let _unsent = call.await;
                    drop(reservation);
                });
            }
            let detail = format!(
                "the body stopped for {silence:?}, or there was no answer within {limit:?}; a write may still have happened"
            );
            return Problem::new(ProblemKind::Timeout, detail).into_response();
        };
        // A write that has happened is reported. But a read that waited is refused if its token has
        // ended meanwhile.
        if is_safe && let Some(Err(ended)) = caller.map(Caller::check_valid) {
            return Problem::new(ProblemKind::Unauthorized, ended.to_string()).into_response();
        }
        response
    }

    /// Reserves memory for a response while its client reads it.
    async fn reserve_memory(
        &self,
        response: Response<Body>,
        caller: Option<Caller>,
        is_safe: bool,
    ) -> Response<Body> {
        let response_memory = if caller.is_some() {
            &self.response_memory
        } else {
            // A stranger cannot keep its permit by reading slowly.
            self.permit.mark_idle();
            &self.anonymous_response_memory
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
