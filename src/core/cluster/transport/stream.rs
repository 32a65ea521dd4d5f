//! Connections as two byte streams, and the traits that open and accept them.

use std::io;

use tokio::io::{AsyncRead, AsyncWrite};

/// The bytes from the peer.
pub type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;

/// The bytes for the peer.
pub type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

/// Two byte streams between two nodes.
pub struct Connection {
    /// The bytes from the peer.
    pub reading: ReadHalf,
    /// The bytes for the peer.
    pub writing: WriteHalf,
    /// The address of the other side, for logs.
    pub remote: String,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection")
            .field("remote", &self.remote)
            .finish_non_exhaustive()
    }
}

/// Opens connections.
#[async_trait::async_trait]
pub trait Connector: Send + Sync + 'static {
    /// Connects to `address` (`host:port`). The caller limits its time.
    async fn connect(&self, address: &str) -> io::Result<Connection>;
}

/// Accepts connections.
#[async_trait::async_trait]
pub trait Listener: Send + 'static {
    /// Returns the next connection. An error concerns only one connection; the listener can go on.
    ///
    /// Cancel safe.
    async fn accept(&mut self) -> io::Result<Connection>;
}

/// `None` accepts no connection.
#[async_trait::async_trait]
impl<L: Listener> Listener for Option<L> {
    async fn accept(&mut self) -> io::Result<Connection> {
        match self {
            Some(listener) => listener.accept().await,
            None => std::future::pending().await,
        }
    }
}
