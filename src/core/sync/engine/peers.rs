//! Peers: the nodes that have a connection to this one, and the checks of what they send.
//!
//! - `hello` decides at the handshake whether a node becomes a peer.
//! - `peer` has all that is valid for one connection, such as the vectors that the peer has sent
//!   and the partitions to pull from it. A reconnect resets it.
//! - `validate` checks each message before it takes effect, and `violation` lists what can be
//!   wrong.
//! - `clocks` compares our clock with those of the peers. The node calls it directly.

pub(super) mod clocks;
pub(super) mod hello;
pub(super) mod peer;
pub(super) mod validate;
pub(super) mod violation;
