//! The types with which this crate uses `openraft`.

#![allow(
    clippy::derive_partial_eq_without_eq,
    reason = "the macro of openraft writes the type"
)]

use std::collections::BTreeMap;

use openraft::type_config::alias;

use crate::{
    membership::ensemble::{Voter, VoterId},
    state::leases::{Change, Outcome},
};

openraft::declare_raft_types!(
    /// The types of the log of leases.
    pub(crate) Types:
        D = Change,
        R = Outcome,
        NodeId = VoterId,
        Node = Voter,
);

pub(crate) type Entry = alias::EntryOf<Types>;
pub(crate) type LogId = alias::LogIdOf<Types>;
pub(crate) type Vote = alias::VoteOf<Types>;
pub(crate) type Membership = alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<Types>;
/// The encoded leases, with the last entry of the log that they include.
pub(crate) type Snapshot = alias::SnapshotOf<Types, Vec<u8>>;

/// For each voter, an index that its log must reach.
pub(crate) type MinIndexes = BTreeMap<VoterId, u64>;
