//! The messages of the handover. A connection carries one request and its response.

use grapevine_cluster::calls::Call;
use grapevine_crdt::raw::ReplicaId;
use serde::{Deserialize, Serialize};

/// The right to write under a replica id. It is not `Clone`, and never goes to a disk.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct IdPermit {
    pub(super) replica: ReplicaId,
    /// The hash of the data directory that has all writes of the id.
    pub(super) fingerprint: u128,
}

/// A node that stops gives away its own permit, and those that it kept for others.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct DepositCall {
    /// The replica id of that node, if its own permit is among them.
    pub(super) depositor: Option<ReplicaId>,
    pub(super) permits: Vec<IdPermit>,
}

impl Call for DepositCall {
    const NAME: &'static str = "deposit";
    type Response = ();
    type Error = ();
}

/// A node that starts asks for all that it has deposited.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ClaimCall {
    pub(super) replica: ReplicaId,
    pub(super) fingerprint: u128,
}

impl Call for ClaimCall {
    const NAME: &'static str = "claim";
    type Response = Vec<IdPermit>;
    type Error = ();
}
