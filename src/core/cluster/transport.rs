//! The transport: carries ordered frames of bounded size in both directions over any byte stream.
//!
//! A [`Connector`] and a [`Listener`] return [`Connection`]s, which are two byte streams: over TCP
//! for nodes ([`TcpConnector`], tokio's listener), in memory for tests. The layers above are the
//! same for both. [`Link::open`] returns a [`LinkSender`] and a [`LinkReceiver`].
//! The sender has three bounded lanes (`outbox`): for control messages, for
//! pushes and for pages. A task (`writer`) sends them in turns, in compressed chunks (`chunk`,
//! `compression`), and only as fast as the peer receives them (`window`). The `receiver` returns
//! one [`Message`] after another. A page that a broken connection cut off goes on (`partial`).
//!
//! Before that, [`admit`] does the handshake. Both sides compare their versions and, with a
//! cluster secret, prove it or their key. From then on all bytes are encrypted (`sealed`), which
//! the layers above do not notice.
//!
//! A frame is a length (4 bytes, big-endian) and that many bytes of a message encoded with `codec`.
//! The frames of one lane keep their order. Every deadline counts silence, so a slow link is never
//! closed while bytes arrive.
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
mod chunk;
mod compression;
mod config;
mod frame;
mod link;
mod link_state;
mod noise;
mod outbox;
mod partial;
mod preface;
mod receiver;
mod sealed;
mod stream;
mod switch;
mod tcp;
mod traffic;
mod window;
mod writer;

pub(crate) use admission::admit_applicant;
pub use admission::{AdmissionError, AdmittedConnection, PeerIdentity, Role, admit};
pub use chunk::MAX_CHUNK_BYTES;
pub use config::LinkConfig;
pub use frame::{Frame, FrameError, LENGTH_BYTES};
pub use link::{Link, LinkSender};
pub use noise::HANDSHAKE_MESSAGE_BYTES;
pub use partial::{MAX_PARTIAL_BYTES, PartialPage};
pub use preface::PREFACE_BYTES;
pub use receiver::{LinkReceiver, Received};
pub use sealed::MAX_PLAIN_BYTES;
pub use stream::{Connection, Connector, Listener, ReadHalf, WriteHalf};
pub use switch::{NetworkSwitch, Switched};
pub use tcp::TcpConnector;
pub use traffic::{Traffic, TrafficTotals};
