//! Requests in a cluster with a layout: this node coordinates, and the replicas of a partition
//! decide. Without a layout, reads and writes do not come here.
//!
//! `attempts` chooses a replica for each partition. A replica trusts its coordinator, which has
//! checked the rights, and never forwards a call. `rows` reads data, and `forward` and `replica`
//! write it.
//!
//! The [`Coordinator`] serves `sessions` and `positions`. Both refer to the known cut, which
//! `vectors` and `cut_worker` maintain. `changes` and `messages` read what a client has missed, and
//! a `follower` reads new changes for listeners.
//!
//! `hints` keeps the writes for which no replica can be reached, and [`rebalance`] changes the
//! layout.

mod all_replicas;
mod attempts;
mod capacity;
mod changes;
mod coordinator;
mod cut_worker;
mod events;
mod follower;
mod forward;
mod forwarded_caller;
mod health;
pub(crate) mod hints;
mod messages;
mod origin;
mod positions;
pub mod rebalance;
mod replica;
mod rows;
mod sessions;
mod vectors;

pub(crate) use attempts::Attempts;
pub use capacity::{Capacity, CapacityCall};
pub(crate) use changes::ChangesCall;
pub use coordinator::Coordinator;
pub(crate) use events::EventsCall;
pub(crate) use follower::{Follower, FollowerStart};
pub(crate) use forward::Commits;
pub use health::count_partitions;
pub(crate) use health::{measure_sharding, missing_copies};
pub(crate) use messages::MessagesCall;
pub(crate) use origin::Origin;
pub(crate) use positions::require_base;
pub(crate) use replica::WriteCall;
pub(crate) use rows::{ClusterRows, RowsCall};
pub(crate) use sessions::{SessionCall, wait_for_required};
pub(crate) use vectors::VectorsCall;
