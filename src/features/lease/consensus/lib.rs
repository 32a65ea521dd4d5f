//! Leases: at most one holder at a time, in the whole cluster.
//!
//! All other data accepts writes on both sides of a network partition, so it cannot promise that.
//! Here, a few members, the *voters*, agree on each new holder (by Raft, with the library
//! `openraft`). While more than half of them are connected, leases can be acquired and renewed.
//! Without them, only leases stop working.
//!
//! Terms in this crate:
//!
//! * An *ensemble* is one Raft cluster of voters. It is first *proposed*, and is *founded* when
//!   enough members have accepted it.
//! * A *token* is a fencing token, unless the text says session token. All new tokens of an
//!   ensemble are greater than its *token floor*.
//! * In a *migration*, a voter of a stopped ensemble sends its leases to the current ensemble.
//! * The *store* of a member is the id of its database. It identifies the member across restarts.
//!
//! Modules:
//!
//! * `state` has the leases that are held, and when they end.
//! * `membership` says who the voters are, and how an ensemble begins and changes. `participant`
//!   stores what this node has agreed to.
//! * `raft` connects `openraft` with the lease file and the network.
//! * `running_voter` is a voter, and `leader` what it does if it leads.
//! * `leasing` takes the requests of every node, and `network` passes them to the leader.
//!   `maintenance` spreads the ensembles to all members.
//!
//! `docs/interfaces/leases.md` has the promises, with their times. This crate must not know HTTP, what
//! the data means, or who may use which lease.

mod data;
mod error;
mod leader;
mod leasing;
mod maintenance;
mod membership;
mod network;
mod participant;
mod raft;
mod running_voter;
mod state;

pub use data::{Fences, LocalData, ProposalRecords};
pub use error::LeaseError;
pub use leasing::{LeaseOptions, Leasing};
pub use membership::ensemble::{VOTER_COUNTS, Voter};
pub use membership::voters::{EnsembleStatus, RivalStatus, VoterStatus};
pub use raft::LeaseFileError;
pub use state::board::HeldLease;
pub use state::leases::{AcquireRequest, Lease, MAX_LEASES, TTL_S};
pub use state::token::FencingToken;
