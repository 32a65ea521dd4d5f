//! The TCP fallback: gossip messages that are too large for a datagram go over TCP.

use std::{net::SocketAddr, sync::Arc};

use bytes::Bytes;
use tokio::sync::mpsc;

/// Sends gossip messages over the connections of sync.
pub trait FallbackSender: Send + Sync + 'static {
    /// Sends `message` to the node that gossips at `to`. It can get lost, as a datagram can.
    /// Returns false if it is too large even for the TCP fallback.
    fn send_gossip(&self, to: SocketAddr, message: Bytes) -> bool;
}

/// The TCP fallback, with its two directions.
pub struct TcpFallback {
    /// Sends messages.
    pub outgoing: Arc<dyn FallbackSender>,
    /// Receives messages, each with the gossip address of its sender. All senders are members.
    pub incoming: mpsc::Receiver<(SocketAddr, Bytes)>,
}

impl std::fmt::Debug for TcpFallback {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TcpFallback").finish_non_exhaustive()
    }
}
