//! The feature `lease`: at most one holder at a time, in the whole cluster.
//!
//! * `start` starts [`Leasing`], which is this node's part of the Raft cluster. Its code is the
//!   crate in the folder `consensus`.
//! * `requests` has [`Leases`], which checks and answers the requests of clients. `http` has their
//!   routes.
//! * `succession` makes a new holder observe the writes of the last one, and `sharded_succession`
//!   does the same in a cluster with a layout. `neighbour_query` has the messages.
//! * `stored_data` connects the consensus to the store.
//! * `floors` stores the token floors, so that a restored cluster repeats no fencing token.
//!
//! Fences are a part of the core, because every node must merge the data that holders have written.

mod floors;
#[cfg(feature = "http")]
pub mod http;
mod last_release;
mod neighbour_query;
mod requests;
mod sharded_succession;
mod start;
mod stored_data;
mod succession;

pub use grapevine_lease_consensus::{
    FencingToken, LeaseFileError, LeaseOptions, Leasing, VOTER_COUNTS,
};
pub use requests::{LeaseEvent, LeaseListener, Leases, MAX_LEASE_WAIT};
pub use start::start;
