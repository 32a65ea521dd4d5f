//! The driver: runs the pure [`engine`](grapevine_sync::engine) with a transport and a store.
//!
//! One task, the `event_loop`, handles one event after another: messages from peers, commits of the
//! store, results of operations, and the passing of time. Its `executor` owns the engine. It passes
//! the commands of the engine on at once, and never waits for them.
//!
//! Each subject is a type with its own state. The parts that all of them use, such as the
//! store and the counters, are in `shared`, which knows no subject.
//!
//! * `connect` dials and accepts connections. Both sides may dial, so two `links` to one peer are
//!   allowed. One of them is used for sending.
//! * `topology` selects a few peers in a large cluster. A `leaf` keeps only one link, to a hub.
//! * `transfer` reads pages for peers, and passes their operations to the store in order. When the
//!   store falls behind, the loop stops reading from the links, so TCP slows the peers down.
//! * Garbage collection (`tasks`) and the check of the stored rows (`scrub`) run in the background.
//! * `status` has the alarms and the counters, `clock` the time, and `local` our introduction.
//! * The layers above use the `handle`, whose parts reach the event loop through `control`.
//!
//! Invariants: a peer is up if and only if it has passed the handshake on an open link. The engine
//! does not hear of other peers. There are at most [`MAX_LINKS`] links. Received messages that are
//! not stored yet take at most [`MAX_ROOM_BYTES`] for each link and [`MAX_ROOM_OF_ALL_BYTES`] in
//! all.
//!
//! This module does not know gossip, the member list, HTTP, or the meaning of messages.

mod clock;
mod config;
mod connect;
mod control;
mod event_loop;
mod executor;
mod guards;
mod handle;
mod leaf;
mod links;
mod local;
mod polls;
mod scrub;
mod shards;
mod shared;
mod status;
mod store_view;
mod tasks;
mod topology;
mod transfer;

pub use clock::ClockMonitor;
pub use config::{DriverConfig, LocalPeer, MAX_LINKS};
pub use connect::handshake_limit::{MAX_HANDSHAKES, MAX_HANDSHAKES_OF_ONE};
pub use connect::leaf_links::MAX_LINKS_PER_LEAF;
pub use connect::refusals::{MAX_REFUSED, RefusedStatus};
pub use grapevine_sync::engine::MemberListRead;
pub use guards::Guard;
pub use handle::{
    Driver, barriers::Barriers, calls::CallLinks, gc::Gc, peers::PeerMonitor, topology::Topology,
};
pub use leaf::hub_choice::addresses_of_all_hubs;
pub use links::accounts::MAX_PEERS_COUNTED;
pub use links::session::{MAX_ROOM_BYTES, MAX_ROOM_OF_ALL_BYTES};
pub use links::tcp_fallback::{MAX_FALLBACK_BYTES, TcpFallback};
pub use status::counters::DriverTotals;
pub use status::health::{Alarms, Health, PeerReport};
pub use tasks::MAX_IDS_A_STEP;
pub use topology::overlay::Hub;
pub use topology::rings::MAX_FULL_MESH;
