//! Garbage collection at a leaf: its hub tells it which writes are causally stable.
//!
//! The hub finds them from the reports of all members (`stability`), and sends them with a later
//! report of its own. A leaf collects by them under two conditions:
//!
//! - **It has all that the hub's report shows.** The hub had all writes that any member had
//!   reported, so the leaf then has these writes too (invariant 8).
//! - **It has the member list that the hub used.** So it knows of no member for which the hub has
//!   not waited, and it refuses the same evicted stores.
//!
//! The stable vectors are sent as their difference from the last ones. The first are sent as their
//! difference from the hub's report. If a leaf cannot decode them, the hub begins again.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{PartitionId, PartitionSet};

use crate::{
    CompactCut, StableCut,
    engine::{BlockCause, Snapshot},
};

/// The result of one cycle of garbage collection at a hub.
#[derive(Debug)]
pub(crate) struct Stability {
    /// The causally stable writes.
    pub(super) stable: Snapshot,
    /// The partitions in which a member blocks all collection. Their vectors mean nothing.
    pub(super) blocked: PartitionSet,
    /// The hash of the member list's vector in that cycle.
    pub(super) member_list: u128,
    /// The members that have blocked for longest.
    pub(super) blockers: Vec<(ReplicaId, BlockCause)>,
}

impl Stability {
    /// Encodes it for a leaf that has `base`. Also returns the vectors that the leaf has then. A
    /// scoped leaf gets only the writes that are `visible` to it.
    pub(crate) fn encode(
        &self,
        base: &Snapshot,
        visible: Option<&Snapshot>,
    ) -> (StableCut, Snapshot) {
        let vectors = PartitionId::all().map(|id| {
            let base = &base.vectors[id.index()];
            let stable = &self.stable.vectors[id.index()];
            match visible.map(|visible| visible.vectors[id.index()].vector()) {
                _ if self.blocked.contains(id) => base.clone(),
                Some(visible) => base.with_vector(&visible.meet(stable.vector())),
                None => stable.clone(),
            }
        });
        let known = Snapshot::new(vectors.collect());
        let encoded = StableCut {
            cut: CompactCut::difference(base, &known, self.blocked.iter().collect()),
            member_list: self.member_list,
            blockers: self.blockers.clone(),
        };
        (encoded, known)
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        let mut pairs = self.stable.vectors.iter().zip(other.stable.vectors.iter());
        (self.blocked, self.member_list) == (other.blocked, other.member_list)
            && self.blockers == other.blockers
            && pairs.all(|(one, other)| one.hash() == other.hash())
    }
}
