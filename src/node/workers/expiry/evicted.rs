//! Keeps the expired data that an evicted member may still need (invariants 32 and 46).
//!
//! For example, the member has added 100 to a number, and 7 more while it was away. Somebody has
//! deleted the number meanwhile. The baseline that cancels the 100 must still exist when the member
//! returns. So the clean-up of such a key waits for as long as deletions are remembered. The
//! baselines of the member's own counts stay for as long as it can return, also if it is forgotten.
//! They cannot pile up, because it adds no counts while it is away.

use std::collections::BTreeSet;

use grapevine_cluster::{MemberList, registry::Registry};
use grapevine_crdt::raw::{OrMapView, Origin, Timestamp};
use grapevine_model::ExpiryRow;
use grapevine_store::{Snapshot, Store, StoreError};

/// The members that were evicted and have not returned.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct EvictedMembers {
    /// They have no data from after this time; `None` if there are none.
    since: Option<Timestamp>,
    /// The incarnations whose last writes may be only on these members.
    writers: BTreeSet<Origin>,
    /// The incarnations of those that can return.
    pub(super) returning: BTreeSet<Origin>,
    /// The earliest last contact of a member for which deletions are held.
    pub(super) held_since_ms: Option<u64>,
}

impl EvictedMembers {
    /// Blocks while it reads.
    pub(super) fn read(store: &Store, registry: &Registry) -> Result<Self, StoreError> {
        let member_list = MemberList::new(store.clone());
        let list = member_list.read()?;
        let evictions = || list.evictions.iter();
        let youngest = evictions().map(|eviction| eviction.incarnation).max();
        let replicas = list.vector.iter().map(|(replica, _)| replica);
        // Replica ids have the order in which the incarnations began.
        let ended = replicas
            .filter(|replica| Some(*replica) <= youngest && !list.members.contains_key(replica));
        let returning = registry.returning(&list)?.into_iter();
        let holds = member_list.holds(&list.absent).into_iter();
        Ok(Self {
            since: evictions().map(|eviction| eviction.id().time()).max(),
            writers: ended.map(Origin::from).collect(),
            returning: returning.map(Origin::from).collect(),
            held_since_ms: holds.map(|(last_contact_ms, _)| last_contact_ms).min(),
        })
    }

    /// Returns true if their writes may depend on the entity of `row`. The deletions before
    /// `forgotten_ms` are forgotten. Blocks while it reads.
    pub(super) fn may_need(&self, snapshot: &Snapshot, row: &ExpiryRow, forgotten_ms: u64) -> bool {
        let Some(since) = self.since.filter(|_| row.due_ms >= forgotten_ms) else {
            return false;
        };
        // An entity that cannot be read now is tried again in the next round.
        let Ok(Some(entity)) = snapshot.entity(&row.id) else {
            return true;
        };
        OrMapView::new(&entity)
            .concerns_absent_replica(since, |origin| self.writers.contains(&origin))
    }
}
