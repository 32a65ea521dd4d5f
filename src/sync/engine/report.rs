//! Reports: which writes of a partition a peer has, as it last reported them.
//!
//! A report describes one moment of one incarnation. A newer report replaces the older one. The two
//! are never joined, because the result may describe a state that never existed. Data that is
//! garbage-collected because of such a result comes back. A report that arrives late, after a newer
//! one, does no harm: it only shows less than the peer has.

use std::sync::Arc;

use grapevine_crdt::VersionVector;
use grapevine_model::{HashedVector, PartitionState};

/// The writes of a partition that a peer has, as it reported them.
#[derive(Clone, Debug)]
pub(super) enum ReportedVector {
    /// The peer has reported nothing since it came up.
    Nothing,
    /// The peer had the same writes as this node had at that moment.
    Ours(Arc<PartitionState>),
    /// The peer had the writes that this vector covers.
    Vector(HashedVector),
}

/// The last report of a peer on a partition.
#[derive(Clone, Debug)]
pub(super) struct Report {
    pub(super) reported: ReportedVector,
    /// True if the peer had cells that its vector did not cover.
    pub(super) unclaimed: bool,
    /// The time when this node received the report, on our monotonic clock.
    pub(super) reported_ms: u64,
}

impl Report {
    /// The value for a peer that has reported nothing yet.
    pub(super) const NOTHING: Self = Self {
        reported: ReportedVector::Nothing,
        unclaimed: false,
        reported_ms: 0,
    };

    pub(super) fn vector(&self) -> Option<&VersionVector> {
        match &self.reported {
            ReportedVector::Nothing => None,
            ReportedVector::Ours(state) => Some(&state.vector),
            ReportedVector::Vector(vector) => Some(vector.vector()),
        }
    }

    pub(super) fn hashed(&self) -> Option<HashedVector> {
        match &self.reported {
            ReportedVector::Nothing => None,
            ReportedVector::Ours(state) => Some(state.hashed()),
            ReportedVector::Vector(vector) => Some(vector.clone()),
        }
    }
}
