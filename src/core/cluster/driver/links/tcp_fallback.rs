//! Gossip messages that are too large for a datagram. They are sent over the link to the peer, if
//! there is one.
//!
//! Invariants: at most [`MAX_FALLBACK_WAITING`] of them wait to be read, each of at most
//! [`MAX_FALLBACK_BYTES`]. Others are dropped, as datagrams can be. This module does not know their
//! content.

use std::net::SocketAddr;

use bytes::Bytes;
use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::Message;

use crate::{driver::event_loop::EventLoop, transport::Frame};

/// Maximum number of bytes of a gossip message that is sent over a link: 1 MiB.
pub const MAX_FALLBACK_BYTES: usize = 1024 * 1024;

/// Maximum number of received gossip messages that wait to be read.
pub(crate) const MAX_FALLBACK_WAITING: usize = 16;

impl EventLoop {
    /// Sends a gossip message to the peer that listens at `to`, if there is a link to it.
    pub(crate) fn send_gossip(&self, to: SocketAddr, message: Bytes) {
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
