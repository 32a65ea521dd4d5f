//! The member list, as the engine has last read it.
//!
//! The list is ordinary data in a partition of its own. The driver reads it some time after it
//! changes, so the store can have a newer list than the engine.

use std::{collections::BTreeSet, sync::Arc};

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{ClusterMark, PartitionId};

use crate::{
    Report,
    engine::{KnownVector, MemberListRead, Rules, Ticket, View, step::Step},
};

/// The members, and how current that knowledge is.
#[derive(Debug, Default)]
pub(crate) struct Members {
    /// The members on the member list. `None` until it is read for the first time.
    replicas: Option<Arc<BTreeSet<ReplicaId>>>,
    /// The version vector of the member list's partition when the list was last read.
    read: VersionVector,
    /// The version vector of that partition when the newest eviction took effect.
    evictions: VersionVector,
    /// The first operation after that. Earlier ones may have data from an evicted store.
    after_evictions: Ticket,
    /// True if this node has no seeds, so it need not meet a member before it collects.
    alone: bool,
    /// True if this node has met a member since its start.
    met: bool,
}

impl Members {
    /// Takes a new reading of the list. Returns true if the list has changed.
    pub(crate) fn update(
        &mut self,
        step: &Step<'_>,
        list: MemberListRead,
        has_new_eviction: bool,
    ) -> bool {
        if has_new_eviction {
            self.after_evictions = step.queue.next_ticket();
        }
        // An eviction can be listed before the vector covers it. Its member leaves the list only
        // after that.
        let has_left = |member| !list.members.contains(&member);
        if has_new_eviction || (!list.evicted.is_empty() && self.iter().any(has_left)) {
            self.evictions = step
                .view
                .partition(PartitionId::member_list())
                .vector
                .clone();
        }
        let has_changed = self.read != list.read;
        self.replicas = Some(list.members);
        self.read = list.read;
        self.alone = list.alone;
        has_changed
    }

    /// Returns true once the list has been read.
    pub(crate) const fn is_known(&self) -> bool {
        self.replicas.is_some()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.replicas.iter().flat_map(|all| all.iter().copied())
    }

    pub(crate) fn count(&self) -> usize {
        self.replicas.as_ref().map_or(0, |all| all.len())
    }

    pub(crate) fn contains(&self, replica: ReplicaId) -> bool {
        self.replicas
            .as_ref()
            .is_some_and(|all| all.contains(&replica))
    }

    /// Returns true if the last reading included these writes to the member list.
    pub(crate) fn has_read(&self, writes: &VersionVector) -> bool {
        self.read.includes(writes)
    }

    /// Records that this node has agreed with a peer, or has received a whole member list.
    pub(crate) const fn record_contact(&mut self) {
        self.met = true;
    }

    pub(crate) const fn has_had_contact(&self) -> bool {
        self.met
    }

    /// Returns true if this node has met a member since its start, or has no seeds. Otherwise the
    /// cluster may have members that it does not know. New nodes that know only each other do not
    /// count.
    pub(crate) fn knows_cluster(&self, view: &dyn View) -> bool {
        let stored = view.partition(PartitionId::member_list());
        (self.met && ClusterMark::read(&stored.vector) != ClusterMark::New) || self.alone
    }

    /// Returns true if this node refuses data from every store that its member list shows as
    /// evicted, and has stored all that it accepted from them before.
    pub(crate) fn is_settled(&self, step: &Step<'_>) -> bool {
        let stored = step.view.partition(PartitionId::member_list());
        self.has_read(&stored.vector)
            && step.queue.have_ended_before(self.after_evictions)
            && !step.view.is_importing()
    }

    /// Returns true if a report covers all that its origin will get from the evicted stores.
    pub(crate) fn excludes_evicted(
        &self,
        rules: Rules,
        report: &Report,
        vectors: &[KnownVector],
    ) -> bool {
        let member_list = vectors[PartitionId::member_list().index()].vector();
        let is_settled = report.settled || !rules.waits_for_settled;
        self.evictions.is_empty()
            || !rules.rejoins_evicted
            || (is_settled && member_list.includes(&self.evictions))
    }
}
