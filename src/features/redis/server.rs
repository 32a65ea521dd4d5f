//! Serves Redis clients on a listener.

use std::sync::Arc;

use grapevine_server::{
    IncomingConnection, NegotiatedStream, RequestMemory, ResponseMemory, Server, Tls,
};
use grapevine_util::future::BoxFuture;
use tokio::{io::AsyncWriteExt as _, net::TcpListener, sync::Semaphore};
use tokio_util::sync::CancellationToken;

use super::{
    client::Client,
    connection::{Connection, close_gracefully},
    cursors::Cursors,
    meter::Meter,
    service::RedisService,
    shared::{RedisLimits, Shared},
};

/// The maximum number of long replies, such as that of `KEYS`, that are made at a time.
const MAX_LONG_REPLIES: usize = 4;

/// The service, and what only Redis clients need.
pub struct RedisState {
    /// Everything that clients can ask for.
    pub service: Arc<RedisService>,
    /// The limits.
    pub limits: RedisLimits,
    /// TLS, if the server uses it.
    pub tls: Option<Arc<Tls>>,
    /// The metrics.
    pub meter: Arc<Meter>,
}

/// Serves Redis clients until `shutdown` is cancelled.
#[must_use]
pub fn serve(
    listener: TcpListener,
    state: RedisState,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(accept_until(listener, state, shutdown))
}

async fn accept_until(listener: TcpListener, state: RedisState, shutdown: CancellationToken) {
    let RedisState {
        service,
        limits,
        tls,
        meter,
    } = state;
    let server = Server {
        listener,
        tls,
        times: limits.drain,
        draining: CancellationToken::new(),
        closing: service.closing(),
    };
    let shared = Arc::new(Shared {
        limits,
        meter,
        response_memory: ResponseMemory::default(),
        anonymous_response_memory: ResponseMemory::for_anonymous(),
        memory: RequestMemory::default(),
        cursors: Cursors::default(),
        long_replies: Semaphore::new(MAX_LONG_REPLIES),
    });
    let close = || service.close();
    let serve = |accepted: IncomingConnection| {
        let connected = shared.meter.connected();
        let (service, shared) = (service.clone(), shared.clone());
        let client = Client::new(service, shared, accepted.client, connected.id);
        async move {
            let _connected = connected;
            connection(accepted, client).await;
        }
    };
    server.run(shutdown.cancelled(), close, serve).await;
}

async fn connection(accepted: IncomingConnection, client: Client) {
    let (address, closing) = (accepted.client, accepted.closing.clone());
    let permit = accepted.permit.clone();
    let ended = match accepted.open().await {
        Some(NegotiatedStream::Ready(stream) | NegotiatedStream::Http2(stream)) => {
            let connection = Connection::new(stream, client, permit);
            connection.serve(&closing).await
        }
        Some(NegotiatedStream::WithoutTls(mut stream)) => {
            let error = b"-ERR this port needs TLS; use rediss:// instead of redis://\r\n";
            match stream.write_all(error).await {
                Ok(()) => close_gracefully(stream).await,
                Err(error) => Err(error),
            }
        }
        None => Ok(()),
    };
    if let Err(error) = ended {
        tracing::debug!(client = %address, %error, "a connection of a Redis client ended early");
    }
}
