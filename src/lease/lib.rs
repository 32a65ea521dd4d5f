//! Leases: at most one holder at a time, in the whole cluster.
//!
//! Everything else in this crate accepts writes on both sides of a network partition, so it cannot
//! promise that. Here, a few members, the *voters*, agree on each new holder (by Raft, with the
//! library `openraft`). While more than half of them are connected, leases can be acquired and
//! renewed. Without them, only leases stop working.
//!
//! * `leases` has the leases that are held, and `deadlines` when they end. Both are pure. `board`
//!   holds them in memory.
//! * `group` says who the voters are, and `bootstrap` sets them.
//! * `raft` connects `openraft` with the lease file and the network.
//! * `running_voter` is a voter. If it leads, it answers the requests.
//! * `leasing` takes the requests of every node and passes them to the leader. `peers` calls other
//!   nodes, `server` answers them, and `messages` has what they say.
//!
//! `docs/leases.md` has the promises, with their times. This crate must not know HTTP, or who may
//! use which lease.

mod board;
mod bootstrap;
mod deadlines;
mod error;
mod group;
mod leases;
mod leasing;
mod messages;
mod peers;
mod raft;
mod running_voter;
mod server;
mod wait_queue;

pub use board::HeldLease;
pub use error::LeaseError;
pub use group::{VOTER_COUNTS, Voter, VoterGroup, VoterId};
pub use leases::{AcquireRequest, Lease, MAX_LEASES, Token};
pub use leasing::{LeaseOptions, Leasing, VoterStatus};
pub use peers::Dialer;
pub use raft::LeaseFileError;
pub use server::{MAX_CALLS, MAX_CONNECTIONS};
