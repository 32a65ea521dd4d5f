//! Keeps the expired data that an evicted member may still need (invariants 32 and 46).
//!
//! For example, the member has added 100 to a number, and 7 more while it was away. Somebody has
//! deleted the number meanwhile. The baseline that cancels the 100 must still exist when the member
//! returns. So the clean-up of such a key waits for as long as deletions are remembered. The
//! baselines of an absent member's own counts stay even longer, because it adds none while it is
//! away.

use std::collections::BTreeSet;

use grapevine_cluster::MemberList;
use grapevine_crdt::raw::{OrMapView, Origin, ReplicaId, Timestamp};
use grapevine_model::ExpiryRow;
use grapevine_store::{Snapshot, Store, StoreError};

/// The members that were evicted and have not returned.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct EvictedMembers {
    /// They have no data from after this time.
    since: Timestamp,
    /// The incarnations whose last writes may be only on these members.
    writers: BTreeSet<Origin>,
    /// The incarnations of those that are absent.
    absent_writers: BTreeSet<Origin>,
    /// The earliest last contact of a member for which deletions are held.
    pub(super) held_since_ms: Option<u64>,
}

impl EvictedMembers {
    /// Returns `None` if there are none. Blocks while it reads.
    pub(super) fn read(store: &Store) -> Result<Option<Self>, StoreError> {
        let member_list = MemberList::new(store.clone());
        let list = member_list.read()?;
        let evictions = || list.evictions.iter();
        let Some(since) = evictions().map(|eviction| eviction.id().time()).max() else {
            return Ok(None);
        };
        let youngest = evictions().map(|eviction| eviction.incarnation).max();
        let replicas = || list.vector.iter().map(|(replica, _)| replica);
        // Replica ids have the order in which the incarnations began.
        let ended = replicas()
            .filter(|replica| Some(*replica) <= youngest && !list.members.contains_key(replica));
        let is_absent = |replica: &ReplicaId| {
            let mut absences = list.absent.values();
            list.absent.contains_key(replica)
                || absences.any(|absence| absence.member.has_incarnation(*replica))
        };
        let holds = member_list.holds(&list.absent).into_iter();
        Ok(Some(Self {
            since,
            writers: ended.map(Origin::from).collect(),
            absent_writers: replicas().filter(is_absent).map(Origin::from).collect(),
            held_since_ms: holds.map(|(last_contact_ms, _)| last_contact_ms).min(),
        }))
    }

    /// Returns true if their writes may depend on the entity of `row`. The deletions before
    /// `forgotten_ms` are forgotten. Blocks while it reads.
    pub(super) fn may_need(&self, snapshot: &Snapshot, row: &ExpiryRow, forgotten_ms: u64) -> bool {
        let is_remembered = row.due_ms >= forgotten_ms;
        if !is_remembered && self.absent_writers.is_empty() {
            return false;
        }
        // An entity that cannot be read now is tried again in the next round.
        let Ok(Some(entity)) = snapshot.entity(&row.id) else {
            return is_remembered;
        };
        let map = OrMapView::new(&entity);
        map.has_counts_of(|origin| self.absent_writers.contains(&origin))
            || (is_remembered
                && map.concerns_absent_replica(self.since, |origin| self.writers.contains(&origin)))
    }
}
