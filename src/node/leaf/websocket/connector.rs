//! Dials a peer address over TCP, and a URL over a WebSocket.

use std::{future::pending, io, sync::Arc};

use grapevine_cluster::transport::{Connection, Connector, TcpConnector};
use grapevine_util::network::is_url;
use hyper::{
    StatusCode,
    header::{HeaderValue, USER_AGENT},
};
use hyper_util::client::proxy::matcher::Matcher;
use rustls::ClientConfig;
use tokio::{sync::OnceCell, task::spawn_blocking};
use tokio_tungstenite::{
    client_async_with_config,
    tungstenite::{Error, client::IntoClientRequest as _},
};

use super::stream::{PATH, connection, limits};
use crate::https::{BoxError, client_config, open_stream, with_causes};

/// Opens the connections of a node to its peers.
#[derive(Default)]
pub(crate) struct PeerConnector {
    /// Loaded for the first URL. Later connections resume its TLS sessions, which saves bytes.
    tls: OnceCell<Arc<ClientConfig>>,
}

#[async_trait::async_trait]
impl Connector for PeerConnector {
    async fn connect(&self, address: &str) -> io::Result<Connection> {
        if !is_url(address) {
            return TcpConnector.connect(address).await;
        }
        let connected = self.connect_url(address).await;
        connected.map_err(|error| io::Error::other(with_causes(&*error)))
    }
}

impl PeerConnector {
    async fn connect_url(&self, address: &str) -> Result<Connection, BoxError> {
        let load = || spawn_blocking(|| Arc::new(client_config()));
        let tls = self.tls.get_or_try_init(load).await?;
        let stream = open_stream(&address.parse()?, Arc::clone(tls), &Matcher::from_env()).await?;

        let (seed, query) = address.split_at(address.find('?').unwrap_or(address.len()));
        let base = seed.trim_end_matches('/').replacen("http", "ws", 1);
        let mut request = format!("{base}{PATH}{query}").into_client_request()?;
        let agent = HeaderValue::from_static("grapevine");
        request.headers_mut().insert(USER_AGENT, agent);
        match client_async_with_config(request, stream, Some(limits())).await {
            Ok((socket, _)) => Ok(connection(socket, seed.to_owned(), pending())),
            Err(Error::Http(response)) => Err(explain(response.status()).into()),
            Err(Error::Io(error)) => Err(error.into()),
            Err(error) => Err(error.to_string().into()),
        }
    }
}

fn explain(status: StatusCode) -> String {
    let advice = match status {
        StatusCode::NOT_FOUND | StatusCode::UNAUTHORIZED => {
            "; check the URL, and that the hub runs with --websocket-peers"
        }
        StatusCode::BAD_REQUEST => "; check the scheme, and that each proxy passes WebSockets on",
        _ => "",
    };
    format!("it responded with {status}{advice}")
}
