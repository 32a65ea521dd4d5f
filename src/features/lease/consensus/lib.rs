//! Leases: at most one holder at a time, in the whole cluster.
//!
//! All other data accepts writes on both sides of a network partition, so it cannot promise that.
//! Here, a few members, the *voters*, agree on each new holder (by Raft, with the library
//! `openraft`). While more than half of them are connected, leases can be acquired and renewed.
//! Without them, only leases stop working.
//!
//! Terms in this crate:
//!
//! * An *ensemble* is one Raft cluster of voters. It is first *proposed*, and is *founded* when enough
//!   members have accepted it.
//! * A *token* is a fencing token, unless the text says session token. All new tokens of an ensemble
//!   are greater than its *token floor*.
//! * In a *migration*, a voter of a stopped ensemble sends its leases to the current ensemble.
//! * The *store* of a member is the id of its database. It identifies the member across restarts.
//!
//! Modules:
//!
//! * `leases` has the leases that are held, and `deadlines` when they end. Both are pure. `board`
//!   holds them in memory.
//! * `ensemble` says who the voters are, and `bootstrap` how an ensemble begins. Both are pure. `voters`
//!   shows and sets the voters. Before a new ensemble begins, `seeds` and `proposers` look for ensembles
//!   that this node may not know. `participant` stores the state of this node.
//! * `raft` connects `openraft` with the lease file and the network.
//! * `running_voter` is a voter, and `leader` what it does if it leads. `reconfiguration` changes
//!   the voters of a working ensemble.
//! * `leasing` takes the requests of every node, and `routing` passes them to the leader.
//!   `maintenance` spreads the ensembles to all members.
//! * `members` chooses other nodes and calls them, and `messages` has what they say.
//!
//! `docs/guides/leases.md` has the promises, with their times. This crate must not know HTTP, what
//! the data means, or who may use which lease.

mod data;
mod error;
mod leader;
mod leasing;
mod maintenance;
mod membership;
mod mutex;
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
pub use state::leases::{AcquireRequest, Lease, MAX_LEASES};
pub use state::token::FencingToken;
