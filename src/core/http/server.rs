//! Passes the requests of each connection to the router, within the limits that hyper does not set.
//!
//! If hyper cannot parse a request line or headers, or the headers are too large, hyper itself
//! answers, without a problem body.

pub(super) mod authorized_body;
pub(super) mod body_file;
pub(super) mod budgeted_body;
pub(super) mod budgeted_response;
pub(super) mod client_address;
pub(super) mod cors;
pub(super) mod departure;
pub(super) mod headers;
pub(super) mod http2;
pub(super) mod in_process;
pub(super) mod meter;
mod progress;
pub(super) mod request_id;
mod tracked_body;

use std::{
    convert::Infallible,
    future::{Future, poll_fn},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use axum::{
    Router,
    body::{Body, HttpBody},
    extract::ConnectInfo,
    http::{
        HeaderValue, Request, Response, StatusCode, Version,
        header::{self, HOST},
    },
    response::IntoResponse,
};
use grapevine_server::{ConnectionPermit, IncomingConnection, NegotiatedStream, Server};
use grapevine_util::future::BoxFuture;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{self, AsyncRead, AsyncWrite},
    net::TcpListener,
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tower::ServiceExt as _;

use crate::{
    middleware::Admission,
    problem::{Problem, ProblemKind},
    request::encrypted::Encrypted,
    router::assemble,
    routes::FeatureRoutes,
    server::{
        budgeted_response::is_small,
        departure::WatchedStream,
        headers::{MAX_HEADER_BYTES, add_security_headers},
        tracked_body::TrackedBody,
    },
    state::HttpState,
};

/// The maximum number of bytes that a connection buffers in each direction.
const MAX_BUFFER_BYTES: usize = 128 * 1_024;

/// How long a connection that has ended still reads and discards the body of its last request. A
/// client that is refused while it sends then gets the response, not a reset (RFC 9112, 9.6).
const LINGER: Duration = Duration::from_secs(2);

/// The paths that need neither TLS nor a token. The health checks of containers know no
/// certificate, and the WebSocket of a leaf has its own encryption.
const PLAIN_PATHS: [&str; 3] = ["/healthz", "/readyz", "/v1/peer"];

/// Serves the API, with the routes of `features`, until `shutdown` is cancelled. While the node
/// drains, `/readyz` says that it is shutting down, and each connection is closed after its next
/// response.
pub fn serve(
    listener: TcpListener,
    state: HttpState,
    features: Vec<FeatureRoutes>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    let (state, router) = assemble(state, features);
    let server = Server {
        listener,
        tls: state.tls.clone(),
        allows_plaintext: state.allows_plaintext,
        times: state.limits.drain,
        draining: state.draining.clone(),
        closing: state.local.closing.clone(),
    };
    Box::pin(async move {
        let close = || state.close();
        let serve = |accepted| connection(accepted, Arc::clone(&state), router.clone());
        server.run(shutdown.cancelled(), close, serve).await;
    })
}

/// The state that a connection needs to serve requests.
struct ConnectionContext {
    state: Arc<HttpState>,
    router: Router,
    /// The address of the client.
    client: SocketAddr,
    /// This connection's permit among the open connections.
    permit: Arc<ConnectionPermit>,
}

async fn connection(accepted: IncomingConnection, state: Arc<HttpState>, router: Router) {
    let _connected = state.meter.connected();
    let closing = accepted.closing.clone();
    let headers_within = state.limits.headers_within;
    let context = Arc::new(ConnectionContext {
        state,
        router,
        client: accepted.client,
        permit: Arc::clone(&accepted.permit),
    });
    let handler = move |request| handle_request(Arc::clone(&context), request);
    let encrypted = {
        let handler = handler.clone();
        move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(Encrypted);
            handler(request)
        }
    };
    match accepted.open().await {
        Some(NegotiatedStream::Http2(stream)) => {
            http2::serve(stream, encrypted, closing, headers_within).await;
        }
        Some(NegotiatedStream::Encrypted(stream)) => {
            serve_connection(stream, encrypted, closing, headers_within).await;
        }
        Some(NegotiatedStream::Plain(stream)) => {
            serve_connection(stream, handler, closing, headers_within).await;
        }
        Some(NegotiatedStream::NeedsTls(stream)) => {
            let handler = move |request: Request<Incoming>| {
                let is_exempt = PLAIN_PATHS.contains(&request.uri().path());
                let response = is_exempt.then(|| Box::pin(handler(request)));
                async move {
                    match response {
                        Some(response) => response.await,
                        None => Ok(use_https("set `allow_plaintext` on the node")),
                    }
                }
            };
            serve_connection(stream, handler, closing, headers_within).await;
        }
        None => {}
    }
}

/// Refuses a request without TLS. The status is 503, so that a local copy keeps its edits and
/// tries again. It would take a 400 or a 403 for a refusal of the edits themselves.
fn use_https(alternative: &str) -> Response<Body> {
    let detail = format!(
        "this node serves other machines only over TLS: use https:// instead of http://, or \
         {alternative}"
    );
    let mut response = Problem::new(ProblemKind::Unavailable, detail).into_response();
    add_security_headers(response.headers_mut(), false);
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
    let has_body = &AtomicBool::new(false);
    let handler = move |mut request: Request<Incoming>| {
        has_body.store(!request.body().is_end_stream(), Ordering::Relaxed);
        watched.begin_request(&mut request);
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
        _ = AbortOnDropHandle::new(tokio::spawn(closing.clone().cancelled_owned())) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection ended early");
    } else if has_body.load(Ordering::Relaxed) {
        let discard = async { io::copy(&mut stream.clone(), &mut io::sink()).await };
        closing.run_until_cancelled(timeout(LINGER, discard)).await;
    }
}

/// Passes one request to the router. While this node shuts down, the response closes the
/// connection, so the client's next request goes to another node.
async fn handle_request(
    context: Arc<ConnectionContext>,
    request: Request<Incoming>,
) -> Result<Response<Body>, Infallible> {
    let ConnectionContext {
        state,
        router,
        client,
        permit,
    } = &*context;
    let is_tracked = request.version() < Version::HTTP_2 && !request.body().is_end_stream();
    let has_ended = is_tracked.then(|| Arc::new(AtomicBool::new(false)));
    let mut request = request.map(|inner| TrackedBody {
        inner,
        has_ended: has_ended.clone(),
    });
    if request.body().is_end_stream() {
        permit.mark_busy();
    } else {
        // The rest of the body may take any time to arrive.
        permit.mark_idle();
    }
    let extensions = request.extensions_mut();
    extensions.insert(ConnectInfo(*client));
    extensions.insert(Admission::OpenUntilFirstToken);
    extensions.insert(Arc::clone(permit));
    let mut response = match normalize_host(&mut request) {
        Ok(()) => router.clone().oneshot(request).await?,
        Err(problem) => problem.into_response(),
    };
    let has_unread_body = has_ended.is_some_and(|has_ended| !has_ended.load(Ordering::Relaxed));
    if has_unread_body || state.draining.is_cancelled() {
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

/// Refuses a `Host` header that is missing, repeated or invalid. If the URI has a host, as in
/// HTTP/2, that host replaces the header.
fn normalize_host<B>(request: &mut Request<B>) -> Result<(), Problem> {
    if !has_valid_host_header(request) {
        let detail = "send exactly one `Host` header, with the name or the address of this node";
        return Err(Problem::malformed("Host", detail));
    }
    let authority = request.uri().authority();
    let host = authority.and_then(|host| HeaderValue::from_str(host.as_str()).ok());
    if let Some(host) = host {
        request.headers_mut().insert(HOST, host);
    }
    Ok(())
}

fn has_valid_host_header<B>(request: &Request<B>) -> bool {
    let mut values = request.headers().get_all(HOST).iter();
    let Some(host) = values.next() else {
        return request.version() != Version::HTTP_11;
    };
    // RFC 3986, section 3.2.2.
    let is_allowed =
        |byte: &u8| byte.is_ascii_alphanumeric() || b".:-_[]~%!$&'()*+,;=".contains(byte);
    values.next().is_none() && host.as_bytes().iter().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use grapevine_server::ReadDeadline;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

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
        let [read, write] =
            ["GET", "POST"].map(|method| format!("{method} / HTTP/1.1\r\nhost: a\r\n\r\n"));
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
    async fn a_client_that_is_refused_can_finish_its_body_and_read_the_response() -> io::Result<()>
    {
        let (near, mut far) = io::duplex(1_024);
        let refuse = |_| async { Ok(StatusCode::FORBIDDEN.into_response()) };
        let closing = CancellationToken::new();
        tokio::spawn(serve_connection(
            near,
            refuse,
            closing,
            Duration::from_secs(60),
        ));
        let head = b"POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 50000\r\n\r\n";
        far.write_all(head).await?;
        far.write_all(&vec![0; 50_000]).await?;
        let mut response = String::new();
        far.read_to_string(&mut response).await?;
        assert!(response.starts_with("HTTP/1.1 403"), "{response}");
        Ok(())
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
