//! The events that the sessions send to the event loop.

use std::sync::Arc;

use grapevine_sync::{Message, PeerInfo};
use tokio::sync::OwnedSemaphorePermit;

use super::peers::{LinkId, OpenLink};

/// The memory reserved for a received message until it is stored. One permit counts toward the
/// limit of its link, the other toward the limit of all links.
pub(crate) type MemoryPermits = Arc<[OwnedSemaphorePermit; 2]>;

/// An event from a session for the event loop.
#[derive(Debug)]
pub(crate) enum Inbound {
    /// A peer passed the handshake on this link.
    Up(OpenLink, PeerInfo),
    /// A message arrived.
    Message(LinkId, Message, MemoryPermits),
    /// The link has ended.
    Down(LinkId),
}
