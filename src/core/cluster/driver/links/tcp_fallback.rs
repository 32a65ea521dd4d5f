//! Gossip messages that are too large for a datagram. They are sent over the link to the peer, if
//! there is one.
//!
//! Invariants: at most [`MAX_FALLBACK_WAITING`] of them wait to be read, each of at most
//! [`MAX_FALLBACK_BYTES`]. Others are dropped, as datagrams can be. This module does not know their
//! content.

use std::{future::pending, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use grapevine_sync::{Message, PeerInfo};
use tokio::sync::{Mutex, mpsc};

use super::peers::Peers;
use crate::{
    driver::{control::ControlSender, shared::Shared},
    transport::Frame,
};

/// Maximum number of bytes of a gossip message that is sent over a link: 1 MiB.
pub const MAX_FALLBACK_BYTES: usize = 1024 * 1024;

/// Maximum number of received gossip messages that wait to be read.
const MAX_FALLBACK_WAITING: usize = 16;

/// Lets gossip use the links of a driver.
#[derive(Clone)]
pub struct TcpFallback {
    control: ControlSender,
    received: Arc<Mutex<mpsc::Receiver<(SocketAddr, Bytes)>>>,
}

impl TcpFallback {
    pub(in crate::driver) fn new(control: ControlSender) -> (Self, GossipInbox) {
        let (inbox, received) = mpsc::channel(MAX_FALLBACK_WAITING);
        let received = Arc::new(received.into());
        (Self { control, received }, GossipInbox(inbox))
    }

    /// Sends a message over the link to the peer that listens at `to`. The message is dropped if
    /// there is no link or the driver is busy. Returns false if it is too large for a link too.
    pub(crate) fn send(&self, to: SocketAddr, message: Bytes) -> bool {
        if message.len() > MAX_FALLBACK_BYTES {
            return false;
        }
        self.control.try_submit(move |executor| {
            send_gossip(&executor.shared, &executor.peers, to, message);
        });
        true
    }

    /// Returns the next message that arrives over a link, with the address at which its sender
    /// listens for peers. Never returns once the driver is gone. Cancel safe.
    pub(crate) async fn receive(&self) -> (SocketAddr, Bytes) {
        let received = self.received.lock().await.recv().await;
        match received {
            Some(message) => message,
            None => pending().await,
        }
    }
}

/// Sends a gossip message to the peer that listens at `to`, if there is a link to it.
fn send_gossip(shared: &Shared, peers: &Peers, to: SocketAddr, message: Bytes) {
    let Some(sender) = peers.sender_at(&to.to_string()) else {
        tracing::debug!(%to, "dropped a large gossip message: there is no link to the peer");
        return;
    };
    match Frame::encode(&Message::Gossip { message }) {
        Ok(frame) => {
            if sender.send_control(frame) {
                shared.counters().sent_over_tcp += 1;
            }
        }
        Err(error) => shared.warn(&format!("cannot send a large gossip message: {error}")),
    }
}

/// The queue behind [`TcpFallback::receive`].
pub(crate) struct GossipInbox(mpsc::Sender<(SocketAddr, Bytes)>);

impl GossipInbox {
    /// Passes a gossip message from a peer to gossip.
    pub(crate) fn deliver(&self, shared: &Shared, peer: Option<&PeerInfo>, message: Bytes) {
        let Some(Ok(from)) = peer.map(|info| info.peer.parse()) else {
            return;
        };
        if message.len() > MAX_FALLBACK_BYTES {
            shared.warn(&format!(
                "dropped a gossip message of {} bytes from {from}: at most {MAX_FALLBACK_BYTES} are allowed",
                message.len()
            ));
            return;
        }
        if self.0.try_send((from, message)).is_err() {
            tracing::debug!(%from, "dropped a large gossip message: too many wait");
        }
    }
}
