//! Keeps the expired data that an evicted member may still need (invariant 32).
//!
//! For example, the member has added 100 to a number, and 7 more while it was away. Somebody has
//! deleted the number meanwhile. The baseline that cancels the 100 must still exist when the member
//! returns. So the clean-up of such a key waits for as long as deletions are remembered.

use std::collections::BTreeSet;

use grapevine_cluster::MemberList;
use grapevine_crdt::raw::{OrMapView, Origin, Timestamp};
use grapevine_model::ExpiryRow;
use grapevine_store::{Snapshot, Store, StoreError};

/// The members that were evicted and have not returned.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct EvictedMembers {
    /// They have no data from after this time.
    since: Timestamp,
    /// The incarnations whose last writes may be only on these members.
    writers: BTreeSet<Origin>,
}

impl EvictedMembers {
    /// Returns `None` if there are none. Blocks while it reads.
    pub(super) fn read(store: &Store) -> Result<Option<Self>, StoreError> {
        let list = MemberList::new(store.clone()).read()?;
        let youngest = list
            .evictions
            .iter()
            .map(|eviction| eviction.incarnation)
            .max();
        // Replica ids have the order in which the incarnations began.
        let replicas = list.vector.iter().map(|(replica, _)| replica);
        let ended = replicas
            .filter(|replica| Some(*replica) <= youngest && !list.members.contains_key(replica));
        let latest = list
            .evictions
            .iter()
            .map(|eviction| eviction.id().time())
            .max();
        Ok(latest.map(|since| Self {
            since,
            writers: ended.map(Origin::from).collect(),
        }))
    }

    /// Returns true if their writes may depend on the entity of `row`. Blocks while it reads.
    pub(super) fn may_need(&self, snapshot: &Snapshot, row: &ExpiryRow) -> bool {
        // An entity that cannot be read now is tried again in the next round.
        let Ok(Some(entity)) = snapshot.entity(&row.id) else {
            return true;
        };
        OrMapView::new(&entity)
            .concerns_absent_replica(self.since, |origin| self.writers.contains(&origin))
    }
}
