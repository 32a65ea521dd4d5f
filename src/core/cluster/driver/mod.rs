//! The driver: runs the pure [`engine`](grapevine_sync::engine) with a transport and a store.
//!
//! One task (`event_loop`) owns the engine and handles one event after another: messages from links
//! (`session`, one task for each connection, after the handshake), commits of the store, results of
//! operations (`apply`), and the passing of time. It passes the commands of the engine on at once
//! and never waits for them. Frames go into the bounded lanes of a link. A few blocking workers
//! read pages for peers (`serve`). Garbage collection and comparisons (`tasks`) and the check of
//! the stored rows (`scrub`) run in the background. Another task (`apply`) passes operations to the
//! store in order. When that task falls behind, the loop stops reading from the links, so TCP slows
//! down a peer that sends faster than this node can store.
//!
//! The event loop handles the events of links in `inbound`, and does its periodic work in `tick`.
//!
//! The layers above set the addresses to connect to, and `dialer` keeps trying them. Both sides may
//! dial, so two links to one peer are allowed. One of them is used for sending. In a large cluster,
//! `overlay` selects a few of the addresses, and `surplus_links` closes the other links. A metered node
//! keeps only one link instead (`uplink`), to the hub that it prefers (`hub_choice`, `failback`).
//!
//! Invariants: a peer is up if and only if it has passed the handshake on an open link. The engine
//! does not hear of other peers. There are at most [`MAX_LINKS`] links. Received messages that are
//! not stored yet take at most [`MAX_ROOM_BYTES`] for each link and [`MAX_ROOM_OF_ALL_BYTES`] in
//! all.
//!
//! Gossip messages that are too large for a datagram pass through unread (`tcp_fallback`). With a
//! cluster secret, a connection must prove that it has the secret before the handshake. `refusals`
//! lists those that failed. Connections for calls are handed to the layer above (`call_links`).
//!
//! This module does not know gossip, the member list, HTTP, or the meaning of messages.

mod config;
mod connect;
mod event_loop;
mod guards;
mod handle;
mod leaf;
mod links;
mod scrub;
mod shards;
mod shared;
mod status;
mod store_view;
mod tasks;
mod tick;
mod topology;
mod transfer;

pub use config::{DriverConfig, LocalPeer, MAX_LINKS};
pub use connect::handshake_limit::{MAX_HANDSHAKES, MAX_HANDSHAKES_OF_ONE};
pub use connect::refusals::{MAX_REFUSED, RefusedStatus};
pub use grapevine_sync::engine::MemberListRead;
pub use guards::Guard;
pub use handle::Driver;
pub use leaf::hub_choice::addresses_of_all_hubs;
pub use links::accounts::MAX_PEERS_COUNTED;
pub use links::session::{MAX_ROOM_BYTES, MAX_ROOM_OF_ALL_BYTES};
pub use links::tcp_fallback::MAX_FALLBACK_BYTES;
pub use status::counters::DriverTotals;
pub use status::health::{Alarms, Health, PeerReport};
pub use tasks::MAX_IDS_A_STEP;
pub use topology::overlay::Hub;
pub use topology::rings::MAX_FULL_MESH;
