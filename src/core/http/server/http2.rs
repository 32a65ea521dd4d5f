//! HTTP/2 (RFC 9113) over TLS. Browsers use it, because all requests and live streams of a page
//! then share one connection; with HTTP/1.1, a browser opens at most six to each node.

use std::{convert::Infallible, future::Future, time::Duration};

use axum::{
    body::Body,
    http::{Method, Request, Response},
};
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::sleep,
};
use tokio_util::sync::CancellationToken;

use super::{headers::MAX_HEADER_BYTES, progress::Progress};

/// The maximum number of requests that a connection has in progress.
const MAX_STREAMS: u32 = 100;
/// The maximum number of bytes that a connection buffers in each direction, for all its requests
/// together.
const MAX_BUFFER_BYTES: u32 = 256 * 1_024;
/// The maximum number of bytes of a response that wait to be sent.
const MAX_RESPONSE_BUFFER_BYTES: usize = 64 * 1_024;
/// A ping is sent after this time without data from the client.
const PING_PERIOD: Duration = Duration::from_secs(20);
/// A client that does not answer a ping within this time has gone. On a slow link, the ping waits
/// behind the data of responses.
const PING_TIMEOUT: Duration = Duration::from_secs(60);

/// Serves one connection until its client closes it, or until `closing` is cancelled and all its
/// requests are answered. A client that makes the node wait for `idle_timeout` is asked to leave, and
/// is disconnected a little later.
pub(super) async fn serve<S, A, F>(
    stream: S,
    handler: A,
    closing: CancellationToken,
    idle_timeout: Duration,
) where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    A: Fn(Request<Incoming>) -> F,
    F: Future<Output = Result<Response<Body>, Infallible>> + Send + 'static,
{
    let progress = Progress::new();
    let requests = progress.clone();
    let handler = move |request: Request<Incoming>| {
        let is_head = request.method() == Method::HEAD;
        let tracked = requests.begin();
        let response_future = handler(request);
        async move {
            let mut response = response_future.await?;
            // hyper omits the body only in HTTP/1. In HTTP/2 it would be a protocol error.
            if is_head {
                *response.body_mut() = Body::empty();
            }
            Ok::<_, Infallible>(response.map(|body| tracked.with(body)))
        }
    };
    let stalled = async |limit: Duration| {
        while let Some(left) = limit.checked_sub(progress.waited()) {
            sleep(left).await;
        }
    };
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(u32::try_from(MAX_HEADER_BYTES).unwrap_or(u32::MAX))
        .initial_stream_window_size(MAX_BUFFER_BYTES)
        .initial_connection_window_size(MAX_BUFFER_BYTES)
        .max_send_buf_size(MAX_RESPONSE_BUFFER_BYTES)
        .keep_alive_interval(PING_PERIOD)
        .keep_alive_timeout(PING_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service_fn(handler));
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        _ = closing.run_until_cancelled(stalled(idle_timeout)) => {
            connection.as_mut().graceful_shutdown();
            tokio::select! {
                ended = connection => ended,
                () = stalled(idle_timeout + idle_timeout / 10) => return,
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "an HTTP/2 connection ended early");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use axum::body::Bytes;
    use http_body_util::BodyExt as _;
    use hyper::client::conn::http2::Builder;
    use tokio::{io::duplex, sync::mpsc, time::timeout};

    use super::*;
    use crate::request::streamed::relayed;

    const PATIENCE: Duration = Duration::from_secs(2);
    const DEADLINE: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn a_response_to_head_has_no_body_and_no_connection_header() {
        let (near, far) = duplex(4_096);
        let handler = |_| async {
            let refusal = Response::builder()
                .status(400)
                .header("connection", "close");
            Ok(refusal.body(Body::from("refused")).expect("a response"))
        };
        tokio::spawn(serve(near, handler, CancellationToken::new(), DEADLINE));
        let builder = Builder::new(TokioExecutor::new());
        let handshake = builder.handshake(TokioIo::new(far));
        let (mut client, connection) = handshake.await.expect("it speaks HTTP/2");
        tokio::spawn(connection);
        let request = Request::head("https://here/")
            .body(Body::empty())
            .expect("a request");
        let response = client.send_request(request).await.expect("a response");
        assert!(!response.headers().contains_key("connection"));
        let body = response.into_body().collect().await;
        assert!(body.expect("no protocol error").to_bytes().is_empty());
    }

    #[tokio::test]
    async fn a_quiet_stream_stays_open_and_silent_or_stalled_clients_are_disconnected() {
        let start = |body: Body| {
            let (near, far) = duplex(4_096);
            let body = Mutex::new(Some(body));
            let handler = move |_| {
                let body = body.lock().expect("no panic").take();
                async move { Ok(Response::new(body.expect("there is one request"))) }
            };
            (
                tokio::spawn(serve(near, handler, CancellationToken::new(), PATIENCE)),
                far,
            )
        };
        let (events, stream) = mpsc::channel(8);
        let (listening, far) = start(relayed(stream));
        let mut builder = Builder::new(TokioExecutor::new());
        let handshake = builder
            .initial_stream_window_size(16)
            .handshake(TokioIo::new(far));
        let (mut client, connection) = handshake.await.expect("it speaks HTTP/2");
        tokio::spawn(connection);
        let request = Request::get("https://here/")
            .body(Body::empty())
            .expect("a request");
        let mut response = client.send_request(request).await.expect("a response");

        let (silent, _far) = start(Body::empty());
        assert!(timeout(DEADLINE, silent).await.is_ok());
        for _ in 0..8 {
            events
                .send(Bytes::from_static(&[0; 100]))
                .await
                .expect("the stream is open");
        }
        assert!(matches!(response.frame().await, Some(Ok(_))));
        assert!(!listening.is_finished());
        assert!(timeout(DEADLINE, listening).await.is_ok());
    }
}
