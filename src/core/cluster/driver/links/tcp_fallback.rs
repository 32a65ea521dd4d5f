//! Gossip messages that are too large for a datagram. They are sent over the link to the peer, if
//! there is one.
//!
//! Invariants: at most [`MAX_FALLBACK_WAITING`] of them wait to be read, each of at most
//! [`MAX_FALLBACK_BYTES`]. Others are dropped, as datagrams can be. This module does not know their
//! content.

use std::{future::pending, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::Message;
use tokio::sync::{Mutex, mpsc};

use crate::{
    driver::{control::ControlSender, event_loop::EventLoop},
    transport::Frame,
};

/// Maximum number of bytes of a gossip message that is sent over a link: 1 MiB.
pub const MAX_FALLBACK_BYTES: usize = 1024 * 1024;

/// Maximum number of received gossip messages that wait to be read.
pub(crate) const MAX_FALLBACK_WAITING: usize = 16;

/// Lets gossip use the links of a driver.
#[derive(Clone)]
pub struct TcpFallback {
    pub(in crate::driver) control: ControlSender,
    pub(in crate::driver) received: Arc<Mutex<mpsc::Receiver<(SocketAddr, Bytes)>>>,
}

impl TcpFallback {
    /// Sends a message over the link to the peer that listens at `to`. The message is dropped if
    /// there is no link or the driver is busy. Returns false if it is too large for a link too.
    pub(crate) fn send(&self, to: SocketAddr, message: Bytes) -> bool {
        if message.len() > MAX_FALLBACK_BYTES {
            return false;
        }
        self.control
            .try_submit(move |event_loop| event_loop.send_gossip(to, message));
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

impl EventLoop {
    /// Sends a gossip message to the peer that listens at `to`, if there is a link to it.
    fn send_gossip(&self, to: SocketAddr, message: Bytes) {
        let Some(sender) = self.peers.sender_at(&to.to_string()) else {
            tracing::debug!(%to, "dropped a large gossip message: there is no link to the peer");
            return;
        };
        match Frame::encode(&Message::Gossip { message }) {
            Ok(frame) => {
                if sender.send_control(frame) {
                    self.shared.counters().sent_over_tcp += 1;
                }
            }
            Err(error) => self
                .shared
                .warn(&format!("cannot send a large gossip message: {error}")),
        }
    }

    /// Passes a gossip message from a peer to gossip.
    pub(crate) fn receive_gossip(&self, peer: ReplicaId, message: Bytes) {
        let Some(Ok(from)) = self.peers.info(peer).map(|info| info.peer.parse()) else {
            return;
        };
        if message.len() > MAX_FALLBACK_BYTES {
            self.shared.warn(&format!(
                "dropped a gossip message of {} bytes from {from}: at most {MAX_FALLBACK_BYTES} are allowed",
                message.len()
            ));
            return;
        }
        if self.shared.gossip_sender.try_send((from, message)).is_err() {
            tracing::debug!(%from, "dropped a large gossip message: too many wait");
        }
    }
}
