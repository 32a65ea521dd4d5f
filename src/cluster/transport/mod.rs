//! The transport: carries ordered frames of bounded size in both directions over any byte stream.
//!
//! A [`Connector`] and a [`Listener`] return [`Connection`]s, which are two byte streams: over TCP
//! for nodes ([`TcpConnector`], [`TcpTransport`]), in memory for tests ([`MemoryNetwork`]). The
//! layers above are the same for both. [`Link::open`] returns a [`LinkSender`] and a
//! [`LinkReceiver`]. The sender has two bounded lanes, one for pushes and one for replies, and a
//! task that writes them. Pushes go first. The receiver returns one [`Message`] after another.
//!
//! Before that, [`admit`] does the handshake. Both sides send their protocol version and, with a
//! cluster secret, prove that they have it. From then on all bytes are encrypted (`sealed`), which
//! the layers above do not notice.
//!
//! On the wire, a frame is a length (4 bytes, big-endian) and that many bytes of a message encoded
//! with `codec`. An empty frame is a keep-alive.
//!
//! Invariants: no memory is allocated for bytes that have not arrived. A frame is delivered
//! complete or not at all. Any input gives a message or a [`FrameError`], never a panic. If a peer
//! does not read, frames for it are dropped and counted once its lanes are full.
//!
//! This module does not know the meaning of messages, who a peer is, where a secret comes from, or
//! the store.
//!
//! [`Message`]: grapevine_sync::Message

mod admission;
mod frame;
mod link;
mod memory;
mod outbox;
mod preface;
mod sealed;
mod stream;
mod tcp;

pub use admission::{AdmissionError, AdmittedConnection, HANDSHAKE_MESSAGE_BYTES, Role, admit};
pub use frame::{Frame, FrameError, LENGTH_BYTES};
pub use link::{
    HELLO_MAX_BYTES, Link, LinkConfig, LinkReceiver, LinkSender, Received, Traffic, TrafficTotals,
};
pub use memory::{MemoryConnector, MemoryListener, MemoryNetwork};
pub use preface::PREFACE_BYTES;
pub use sealed::MAX_PLAIN_BYTES;
pub use stream::{Connection, Connector, Listener, ReadHalf, WriteHalf};
pub use tcp::{TcpConnector, TcpTransport};
