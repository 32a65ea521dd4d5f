//! Requests in a cluster with a layout: this node coordinates, and the replicas of a partition
//! decide. Without a layout, reads and writes do not come here.
//!
//! `sharded_replicas` implements the interface [`Replicas`](grapevine_requests::Replicas) with the
//! parts of the coordinator:
//!
//! * The `router` and `attempts` choose a replica for each partition.
//! * `rows` reads data, and `forward` writes it. `hints` keeps the writes for which no replica can
//!   be reached.
//! * The [`Coordinator`] serves `sessions` and `positions`. Both refer to the known cut, which
//!   `vectors` and `cut_worker` maintain.
//! * `changes` and `messages` read what a client has missed, and a `follower` reads new changes.
//!
//! On a replica, `read_server` and `write_server` run the calls. A replica trusts its coordinator,
//! which has checked the rights, and never forwards a call.

mod all_replicas;
mod attempts;
mod capacity;
mod changes;
mod coordinator;
mod cut_worker;
mod events;
mod follower;
mod forward;
mod health;
mod hints;
mod messages;
mod origin;
mod positions;
mod read_server;
mod router;
mod rows;
mod sessions;
mod sharded_replicas;
mod suspects;
mod vectors;
mod write_server;

pub use capacity::{Capacities, Capacity, CapacityCall};
pub use coordinator::Coordinator;
pub use follower::Followers;
pub use forward::Forwarder;
pub use health::{count_partitions, missing_copies};
pub use hints::{file::HintFileError, handoff::Handoff, store::Hints};
pub use read_server::ReadServer;
pub use router::Router;
pub use sharded_replicas::ShardedReplicas;
pub use write_server::WriteServer;
