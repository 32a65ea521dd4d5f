//! The data from which a hub makes the view of each scoped leaf.
//!
//! A vector of the hub has entries of all leaves, so filtering it for each of them would cost the
//! square of their number. The hub therefore keeps one copy without any scoped leaf. The view of a
//! leaf adds the few entries that are visible to it.
//!
//! Invariant: an incarnation of a scoped leaf is hidden until this node knows its scope. So a view
//! loses a writer only when its own read prefixes change.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{
    LeafId, LeafScope, LeafScopes, PartitionId, PartitionSet, ScopeFilter, SplitPartition,
};

use super::link_view::{LinkEnd, LinkView};
use crate::engine::View;

/// One scoped leaf.
#[derive(Debug)]
struct Leaf {
    filter: Arc<ScopeFilter>,
    incarnations: Vec<ReplicaId>,
    /// The leaves to which its writes are visible, including itself.
    readers: BTreeSet<LeafId>,
}

/// The scoped leaves of the cluster, and the partitions at the last step.
#[derive(Debug, Default)]
pub(crate) struct Projections {
    /// True if this node is itself a scoped leaf. It then needs none of the other fields.
    is_leaf: bool,
    scopes: Arc<LeafScopes>,
    partitions: Arc<Vec<SplitPartition>>,
    leaves: BTreeMap<LeafId, Leaf>,
    /// The leaf of each scoped incarnation in our vectors; `None` while its scope is unknown.
    owners: BTreeMap<ReplicaId, Option<LeafId>>,
}

impl Projections {
    pub(crate) fn new(is_leaf: bool) -> Self {
        Self {
            is_leaf,
            ..Self::default()
        }
    }

    /// Returns the view of `store` in which this node is compared with `peer`.
    pub(crate) fn view<'a>(&self, store: &'a dyn View, peer: ReplicaId) -> LinkView<'a> {
        let end = self.link_end(peer);
        LinkView { store, end }
    }

    /// Returns the partitions that a scope lets this node exchange with `peer`.
    pub(crate) fn partitions(&self, peer: ReplicaId) -> PartitionSet {
        self.link_end(peer).partitions()
    }

    fn link_end(&self, peer: ReplicaId) -> LinkEnd {
        if self.is_leaf {
            LinkEnd::Leaf
        } else if !LeafId::is_scoped(peer) {
            LinkEnd::Unscoped
        } else if let Some(filter) = self.filter(peer) {
            LinkEnd::Hub(Arc::clone(filter), Arc::clone(&self.partitions))
        } else {
            LinkEnd::UnknownScope
        }
    }

    /// Returns the filter of the scoped leaf with this incarnation.
    pub(crate) fn filter(&self, replica: ReplicaId) -> Option<&Arc<ScopeFilter>> {
        let owner = match self.owners.get(&replica) {
            Some(owner) => *owner,
            None => self.find_owner(replica),
        };
        Some(&self.leaves.get(&owner?)?.filter)
    }

    /// Returns the scoped incarnations whose scope this node does not know.
    pub(crate) fn unknown_writers(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        let unknown = self.owners.iter().filter(|(_, owner)| owner.is_none());
        unknown.map(|(replica, _)| *replica)
    }

    fn find_owner(&self, replica: ReplicaId) -> Option<LeafId> {
        let mut leaves = self.leaves.keys().copied();
        LeafId::is_scoped(replica).then(|| leaves.find(|leaf| leaf.owns(replica)))?
    }

    /// Follows the store. Each step begins so. A cluster without scopes pays nothing.
    pub(crate) fn update(&mut self, view: &dyn View) {
        if self.is_leaf {
            return;
        }
        let Some(scopes) = view.partition(PartitionId::tokens()).scopes.clone() else {
            return;
        };
        if !Arc::ptr_eq(&scopes, &self.scopes) {
            self.update_scopes(scopes);
        }
        for id in PartitionId::all() {
            let whole = view.partition(id);
            let old = self.partitions.get(id.index()).map(SplitPartition::whole);
            if old.is_some_and(|old| Arc::ptr_eq(old, &whole)) {
                continue;
            }
            let old = old.cloned().unwrap_or_default();
            for (replica, _) in whole.vector.raised_above(&old.vector) {
                if LeafId::is_scoped(replica) && !self.owners.contains_key(&replica) {
                    self.add_incarnation(replica, self.find_owner(replica));
                }
            }
            let partitions = Arc::make_mut(&mut self.partitions);
            match partitions.get_mut(id.index()) {
                Some(split) => split.update(whole),
                None => partitions.push(SplitPartition::new(whole)),
            }
        }
    }

    fn update_scopes(&mut self, scopes: Arc<LeafScopes>) {
        // Only damage removes a scope.
        if self
            .scopes
            .iter()
            .any(|old| scopes.get(old.name()).is_none())
        {
            *self = Self::default();
        }
        for scope in scopes.iter() {
            if self.scopes.get(scope.name()) != Some(scope) {
                self.set_scope(scope);
            }
        }
        self.scopes = scopes;
    }

    fn set_scope(&mut self, scope: &Arc<LeafScope>) {
        let id = scope.leaf();
        let incarnations = self.leaves.remove(&id).map(|old| old.incarnations);
        let incarnations = incarnations.unwrap_or_default();
        let mut writers = incarnations.iter().copied().collect::<BTreeSet<_>>();
        let mut readers = BTreeSet::from([id]);
        for (other_id, other) in &mut self.leaves {
            if scope.sees(&other.filter.scope) {
                writers.extend(&other.incarnations);
                other.readers.insert(id);
            } else {
                other.readers.remove(&id);
            }
            if other.filter.scope.sees(scope) {
                readers.insert(*other_id);
                // An added write prefix can make the leaf visible.
                Arc::make_mut(&mut other.filter)
                    .writers
                    .extend(&incarnations);
            }
        }
        let scope = Arc::clone(scope);
        let leaf = Leaf {
            filter: Arc::new(ScopeFilter { scope, writers }),
            incarnations,
            readers,
        };
        self.leaves.insert(id, leaf);
        let found = self.unknown_writers().filter(|replica| id.owns(*replica));
        for replica in found.collect::<Vec<_>>() {
            self.add_incarnation(replica, Some(id));
        }
    }

    fn add_incarnation(&mut self, replica: ReplicaId, owner: Option<LeafId>) {
        self.owners.insert(replica, owner);
        let Some(leaf) = owner.and_then(|owner| self.leaves.get_mut(&owner)) else {
            return;
        };
        leaf.incarnations.push(replica);
        for reader in leaf.readers.clone() {
            if let Some(reader) = self.leaves.get_mut(&reader) {
                Arc::make_mut(&mut reader.filter).writers.insert(replica);
            }
        }
    }
}
