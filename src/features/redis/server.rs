//! Serves Redis clients on a listener.

use std::sync::Arc;

use grapevine_config::NodeConfig;
use grapevine_server::{DrainTimes, IncomingConnection, NegotiatedStream, Server, Tls};
use grapevine_service::Service;
use tokio::{io::AsyncWriteExt as _, net::TcpListener, runtime::Handle, task::JoinHandle};
use tokio_util::sync::CancellationToken;

use super::{
    connection::{Connection, close_gracefully},
    meter::{ConnectionGuard, Meter},
    service::RedisService,
};
use crate::{commands::table::COMMANDS, connection::client::Client};

/// Adds Redis to `service`, which must have the feature [`FEATURE`](crate::FEATURE).
#[must_use]
pub fn open(service: Arc<Service>, config: &NodeConfig) -> Arc<RedisService> {
    let meter = Meter::new(COMMANDS.iter().map(|command| command.name).collect());
    Arc::new(RedisService::new(service, config, meter))
}

/// Serves Redis clients on `runtime`, until `shutdown` is cancelled.
pub fn serve(
    runtime: &Handle,
    service: Arc<RedisService>,
    listener: TcpListener,
    tls: Option<Arc<Tls>>,
    shutdown: CancellationToken,
) -> JoinHandle<()> {
    let config = &service.config;
    let server = Server {
        listener,
        tls,
        allows_plaintext: config.allows_plaintext(),
        times: DrainTimes::from_ms(config.drain_notice_ms, config.drain_timeout_ms),
        draining: CancellationToken::new(),
        closing: service.local.closing.clone(),
    };
    runtime.spawn(async move {
        let close = || service.close();
        let serve = |accepted| connection(accepted, service.clone(), service.meter.connected());
        server.run(shutdown.cancelled(), close, serve).await;
    })
}

async fn connection(
    accepted: IncomingConnection,
    service: Arc<RedisService>,
    guard: ConnectionGuard,
) {
    let client = Client::new(service, accepted.client, guard.id);
    let address = accepted.client;
    let closing = accepted.closing.clone();
    let permit = accepted.permit.clone();
    let ended = match accepted.open().await {
        Some(
            NegotiatedStream::Encrypted(stream)
            | NegotiatedStream::Http2(stream)
            | NegotiatedStream::Plain(stream),
        ) => {
            let connection = Connection::new(stream, client, permit);
            connection.serve(&closing).await
        }
        Some(NegotiatedStream::NeedsTls(mut stream)) => {
            let error = b"-ERR this port needs TLS; use rediss:// instead of redis://, or set \
                allow_plaintext on the node\r\n";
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
