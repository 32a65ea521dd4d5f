//! Undoes the evictions that a minority made under release 0.3.0 or earlier (invariant 37).
//!
//! For example, a ship was offline for long and has evicted everybody. A hub that reads these
//! evictions evicts the ship instead, and puts the other members back on the list.
//!
//! *Why this is safe.* The ship has collected garbage without the others, so it must rejoin. The
//! others have waited for each other all the time, so they need not. That holds only until the
//! engine gets the new list. So a member stays evicted if an earlier read has already shown its
//! eviction. It then rejoins from the hub.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::engine::Quorum;
use uuid::Uuid;

use crate::member_list::{Eviction, Member, MemberList, MemberListError, MemberListSnapshot};

/// The knowledge of a node before it reads its member list again.
#[derive(Clone, Copy, Debug)]
pub struct PriorMembership<'a> {
    /// Its own entry.
    pub ourselves: &'a Member,
    /// The members at the last read.
    pub members: &'a BTreeMap<ReplicaId, Member>,
    /// The evictions at the last read.
    pub evictions: &'a [Eviction],
    /// The other nodes that it reaches.
    pub alive: &'a BTreeSet<ReplicaId>,
}

impl PriorMembership<'_> {
    /// Overrules the evictions in `current` that a minority has made. Returns true if there were
    /// any, so that the list has changed.
    pub async fn overrule(
        &self,
        list: &MemberList,
        current: &MemberListSnapshot,
    ) -> Result<bool, MemberListError> {
        let us = self.ourselves.store_id;
        let is_disputed = |eviction: &Eviction| eviction.store == us && !eviction.id().is_binding();
        if !current.evictions.iter().any(is_disputed) || list.has_layout() {
            return Ok(false);
        }
        let mut members = self.members.clone();
        members.extend(current.members.clone());
        let evicted = Eviction::by_store(&current.evictions);
        let evictors = self.quorum(&members).overruled_evictors(&evicted);
        for (replica, member) in &members {
            if evictors.contains(&member.store_id) {
                let name = &member.name;
                tracing::warn!(%replica, name, "evicting a member that has evicted most others");
                list.evict_store(*replica, member.store_id).await?;
            }
        }
        let mut overruled = current.evictions.clone();
        overruled.retain(|eviction| {
            evictors.contains(&eviction.by)
                && !eviction.id().is_binding()
                && !evictors.contains(&eviction.store)
                && (eviction.store == us || self.is_pending(eviction))
        });
        // Our own evictions go last, so that a failed attempt is repeated.
        overruled.sort_by_key(|eviction| eviction.store == us);
        for eviction in overruled {
            if let Some(member) = members.get(&eviction.incarnation) {
                list.restore(eviction.incarnation, member).await?;
            }
            list.clear(eviction).await?;
        }
        Ok(!evictors.is_empty())
    }

    /// Returns true if an eviction has not taken effect yet: its store has been a member until now.
    fn is_pending(&self, eviction: &Eviction) -> bool {
        let is_same =
            |known: &Eviction| (known.store, known.id()) == (eviction.store, eviction.id());
        let mut members = self.members.values();
        members.any(|member| member.store_id == eviction.store)
            && !self.evictions.iter().any(is_same)
    }

    fn quorum(&self, members: &BTreeMap<ReplicaId, Member>) -> Quorum {
        let mut quorum = self.ourselves.quorum(members, self.alive);
        // A live node without an entry may be a hub of the other side.
        for replica in self.alive {
            if !members.contains_key(replica) {
                quorum.insert(Uuid::from_bytes(*replica.as_bytes()), true, true);
            }
        }
        quorum
    }
}
