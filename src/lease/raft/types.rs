//! The types with which this crate uses `openraft`.

#![allow(
    clippy::derive_partial_eq_without_eq,
    reason = "the macro of openraft writes the type"
)]

use crate::{
    group::{Voter, VoterId},
    leases::{Change, Outcome},
};

openraft::declare_raft_types!(
    /// The types of the log of leases.
    pub(crate) Types:
        D = Change,
        R = Outcome,
        NodeId = VoterId,
        Node = Voter,
        SnapshotData = Vec<u8>,
);

/// A running voter, as `openraft` knows it.
pub(crate) type Raft = openraft::Raft<Types>;
