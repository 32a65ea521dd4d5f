//! Finds the evicted members that can return: the absent and the forgotten ones, unless they were
//! ephemeral or their key is revoked.
//!
//! The eviction of a forgotten member has its store, but no name. The ids of a leaf with a key
//! prove its name, so the valid keys tell which leaf it was.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::LeafId;
use grapevine_store::{StoreError, has_store_mark};
use uuid::Uuid;

use super::{entry::KeyEntry, handle::Registry};
use crate::member_list::{Eviction, MemberListSnapshot};

impl Registry {
    /// Returns all incarnations of the evicted members in `list` that can return. Blocks while it
    /// reads.
    pub fn returning(&self, list: &MemberListSnapshot) -> Result<BTreeSet<ReplicaId>, StoreError> {
        let (with_key, without_key): (Vec<&Eviction>, Vec<_>) = list
            .evictions
            .iter()
            .filter(|eviction| !eviction.is_ephemeral)
            .partition(|eviction| LeafId::is_leaf(eviction.incarnation));
        let stores = with_key.iter().map(|eviction| eviction.store).collect();
        let leaves = self.returning_leaves(list, &stores)?;
        let can_return = |replica: &ReplicaId| {
            if LeafId::is_leaf(*replica) {
                let is_owned = |leaves: &Vec<LeafId>| leaves.iter().any(|leaf| leaf.owns(*replica));
                return leaves.as_ref().is_none_or(is_owned);
            }
            without_key.iter().any(|eviction| {
                eviction.incarnation == *replica || has_store_mark(*replica, eviction.store)
            })
        };
        let replicas = list.vector.iter().map(|(replica, _)| replica);
        Ok(replicas.filter(can_return).collect())
    }

    /// Returns the leaves with these evicted `stores` that are absent or have a valid key. A leaf
    /// cannot read the keys, so it returns `None`, and must expect the return of any leaf.
    fn returning_leaves(
        &self,
        list: &MemberListSnapshot,
        stores: &BTreeSet<Uuid>,
    ) -> Result<Option<Vec<LeafId>>, StoreError> {
        if stores.is_empty() {
            return Ok(Some(Vec::new()));
        }
        if self.keyring.leaf().is_some() {
            return Ok(None);
        }
        let absent = || list.absent.values().map(|absence| &absence.member);
        let listed: BTreeMap<_, _> = absent()
            .chain(list.members.values())
            .map(|member| (&member.name, member.store_id))
            .collect();
        let keys = self.read_blocking()?.keys.into_values();
        let names: BTreeSet<String> = keys
            .filter(KeyEntry::is_valid_leaf)
            .map(|entry| entry.name)
            .chain(absent().map(|member| member.name.clone()))
            .collect();
        let leaves = names.iter().filter_map(|name| {
            let leaf = LeafId::new(name);
            let is_evicted = match listed.get(name) {
                // If the name has another store now, the valid key is that of a new computer.
                Some(store) => stores.contains(store),
                None => stores.iter().any(|store| leaf.owns_store(*store)),
            };
            is_evicted.then_some(leaf)
        });
        Ok(Some(leaves.collect()))
    }
}
