//! The UDP socket for gossip, with the TCP fallback for messages that are too large for it.
//!
//! chitchat ends when its socket returns an error, so this socket never returns one. It counts and
//! logs each failure. Warnings about datagrams from strangers are rate-limited.

use std::{
    collections::BTreeSet,
    io::ErrorKind,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use chitchat::{
    ChitchatMessage,
    transport::{Socket, Transport},
};
use grapevine_telemetry::counters;
use grapevine_util::warnings::Warnings;
use tokio::{net::UdpSocket, sync::watch, time::sleep};

use super::{
    datagram,
    sealed_datagram::SealError,
    sealer::{Incoming, Outgoing, Sealer},
};
use crate::{driver::TcpFallback, mutex::lock, transport::NetworkSwitch};

/// The pause after a failed receive, so that a lasting error does not use all of a CPU.
const PAUSED_AFTER_ERROR: Duration = Duration::from_millis(10);

/// A message names every node, so its size grows with the cluster. Of `n` nodes, each begins only
/// this many in `n` of the exchanges that chitchat asks for. So its bytes stay the same.
const FULL_RATE_NODES: usize = 2;

/// One byte more than the largest datagram, so that a longer one is recognized.
const BUFFER_BYTES: usize = datagram::MAX_DATAGRAM_BYTES + 1;

/// Gives the already bound socket to each chitchat instance.
#[derive(Clone)]
pub(crate) struct BoundSocket(pub(crate) Arc<SocketState>);

pub(crate) struct SocketState {
    pub(crate) socket: UdpSocket,
    pub(crate) counters: Arc<Mutex<GossipTotals>>,
    pub(crate) sealer: Mutex<Sealer>,
    /// Carries the messages that are too large for a datagram.
    pub(crate) tcp_fallback: Option<TcpFallback>,
    /// No message is sent to these addresses.
    pub(crate) excluded: watch::Receiver<BTreeSet<SocketAddr>>,
    /// The number of other nodes that gossip.
    pub(crate) others: watch::Receiver<usize>,
    pub(crate) switch: NetworkSwitch,
    pub(crate) warnings: Warnings,
}

struct DatagramSocket {
    bound: Arc<SocketState>,
    buffer: Box<[u8]>,
}

#[async_trait::async_trait]
impl Transport for BoundSocket {
    async fn open(&self, _listen_addr: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        Ok(Box::new(DatagramSocket {
            bound: Arc::clone(&self.0),
            buffer: vec![0; BUFFER_BYTES].into(),
        }))
    }
}

#[async_trait::async_trait]
impl Socket for DatagramSocket {
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        let bound = &self.bound;
        if bound.excluded.borrow().contains(&to) || bound.switch.is_cut() {
            return Ok(());
        }
        let others = *bound.others.borrow();
        if matches!(message, ChitchatMessage::Syn { .. })
            && rand::random_range(0..=others) >= FULL_RATE_NODES
        {
            return Ok(());
        }
        let outgoing = lock(&bound.sealer).prepare(to, datagram::encode(&message));
        let bytes = match outgoing {
            Outgoing::Now(bytes) | Outgoing::AfterToken(bytes) => bytes,
            Outgoing::TooLarge(message) => {
                bound.send_gossip(to, message);
                return Ok(());
            }
        };
        match bound.socket.send_to(&bytes, bound.destination(to)).await {
            Ok(_) => lock(&bound.counters).sent += 1,
            Err(error) => {
                lock(&bound.counters).unsent += 1;
                tracing::debug!(%to, %error, "cannot send a gossip message");
            }
        }
        Ok(())
    }

    /// Cancel safe.
    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        let bound = Arc::clone(&self.bound);
        loop {
            let received = tokio::select! {
                received = bound.socket.recv_from(&mut self.buffer) => received,
                (from, message) = bound.receive_over_tcp() => {
                    if let Some(message) = bound.read(from, &message) {
                        return Ok((from, message));
                    }
                    continue;
                }
            };
            match received {
                Ok(_) if bound.switch.is_cut() => {}
                Ok((bytes, from)) => {
                    if let Some(message) = bound.take(from, &self.buffer[..bytes]) {
                        return Ok((from, message));
                    }
                }
                // Windows reports here that an earlier datagram has met a closed port.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => {}
                Err(error) => {
                    tracing::debug!(%error, "cannot receive gossip");
                    sleep(PAUSED_AFTER_ERROR).await;
                }
            }
        }
    }
}

impl SocketState {
    /// Returns the next message from the TCP fallback. Without a fallback, it waits for ever.
    async fn receive_over_tcp(&self) -> (SocketAddr, Bytes) {
        match &self.tcp_fallback {
            Some(fallback) => fallback.receive().await,
            None => std::future::pending().await,
        }
    }

    fn send_gossip(&self, to: SocketAddr, message: Vec<u8>) {
        let bytes = message.len();
        if let Some(fallback) = &self.tcp_fallback
            && fallback.send(to, message.into())
        {
            lock(&self.counters).sent_over_tcp += 1;
            return;
        }
        lock(&self.counters).too_large += 1;
        if self.warnings.is_due("too large") {
            tracing::warn!(%to, bytes, "dropped a gossip message: it is too large to be sent");
        }
    }

    /// Decrypts and decodes a received datagram. Returns `None` if it holds no message for
    /// chitchat.
    fn take(&self, from: SocketAddr, datagram: &[u8]) -> Option<ChitchatMessage> {
        let incoming = lock(&self.sealer).take(from, datagram);
        match incoming {
            Ok(Incoming::Message(message)) => return self.read(from, &message),
            Ok(Incoming::Unproven(reply)) => {
                lock(&self.counters).unproven += 1;
                self.reply(from, &reply);
            }
            Ok(Incoming::AddressToken(Some((to, datagram)))) => self.reply(to, &datagram),
            Ok(Incoming::AddressToken(None)) => {}
            Err(error) => self.refuse(from, error),
        }
        None
    }

    fn read(&self, from: SocketAddr, message: &[u8]) -> Option<ChitchatMessage> {
        match datagram::decode(message) {
            Ok(message) => {
                lock(&self.counters).received += 1;
                Some(message)
            }
            Err(error) => {
                lock(&self.counters).unreadable += 1;
                tracing::debug!(%from, %error, "dropped a datagram: it is not a gossip message");
                None
            }
        }
    }

    /// Returns `to` in the address family of the socket. Only Linux converts it by itself.
    fn destination(&self, to: SocketAddr) -> SocketAddr {
        match (to, self.socket.local_addr()) {
            (SocketAddr::V4(to), Ok(SocketAddr::V6(_))) => {
                (to.ip().to_ipv6_mapped(), to.port()).into()
            }
            _ => to,
        }
    }

    /// Never waits, because chitchat may cancel a receive at any moment.
    fn reply(&self, to: SocketAddr, datagram: &[u8]) {
        match self.socket.try_send_to(datagram, self.destination(to)) {
            Ok(_) => lock(&self.counters).sent += 1,
            Err(error) => {
                lock(&self.counters).unsent += 1;
                tracing::debug!(%to, %error, "cannot answer a gossip message");
            }
        }
    }

    /// Counts and logs a refused datagram. A sender address can be forged, so it is not reported to
    /// the layers above.
    fn refuse(&self, from: SocketAddr, error: SealError) {
        match error {
            SealError::Repeated => lock(&self.counters).repeated += 1,
            SealError::Unsealed
            | SealError::Sealed
            | SealError::Short
            | SealError::Stranger
            | SealError::Garbage => lock(&self.counters).strangers += 1,
        }
        let from = from.ip();
        if self.warnings.is_due(&format!("{from}: {error}")) {
            tracing::warn!("dropped a datagram from {from}: {error}");
        }
    }
}

counters! {
    /// Counts of gossip messages since the start.
    pub struct GossipTotals {
        /// Gossip messages received.
        pub received: u64 => "grapevine_gossip_received_messages",
        /// Gossip messages sent.
        pub sent: u64 => "grapevine_gossip_sent_messages",
        /// Received datagrams that are not gossip messages of this cluster.
        pub unreadable: u64 => "grapevine_gossip_unreadable_messages",
        /// Received datagrams that are not sealed with a cluster secret of this node. If the node
        /// has no secret, these are the sealed datagrams.
        pub strangers: u64 => "grapevine_gossip_foreign_messages",
        /// Sealed datagrams that were received before.
        pub repeated: u64 => "grapevine_gossip_repeated_messages",
        /// Sealed datagrams without a valid token for their sender's address. They are answered
        /// with a token.
        pub unproven: u64 => "grapevine_gossip_unproven_messages",
        /// Gossip messages that were sent over TCP because they were too large for a datagram.
        pub sent_over_tcp: u64 => "grapevine_gossip_carried_messages",
        /// Gossip messages that the operating system refused to send.
        pub unsent: u64 => "grapevine_gossip_unsent_messages",
        /// Gossip messages that were too large even for TCP.
        pub too_large: u64 => "grapevine_gossip_oversized_messages",
        /// Times that gossip failed and was restarted.
        pub restarts: u64 => "grapevine_gossip_restarts",
    }
}
