//! The local store as it is compared with one peer.
//!
//! On the link of a scoped leaf, both ends compare only their vectors, because the digests of the
//! hub include other data. The member list is whole on both, and each has its own checkpoints.

use std::{collections::BTreeSet, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{
    Inventory, LeafId, PartitionId, PartitionSet, PartitionState, PartitionSummary, Root,
    ScopeFilter, SplitPartition, StoredLayout, root_term,
};

use crate::engine::View;

const MEMBER_LIST: PartitionId = PartitionId::member_list();

/// The position of this node on a link.
#[derive(Clone, Debug)]
pub(super) enum LinkEnd {
    /// Neither end has a scope.
    Unscoped,
    /// This node is a scoped leaf.
    Leaf,
    /// The peer is a scoped leaf. It gets this part of these partitions.
    Hub(Arc<ScopeFilter>, Arc<Vec<SplitPartition>>),
    /// The peer is a scoped leaf whose scope has not arrived here. It gets only the member list.
    UnknownScope,
}

/// The view of the store for one peer.
pub(crate) struct LinkView<'a> {
    pub(super) store: &'a dyn View,
    pub(super) end: LinkEnd,
}

impl LinkView<'_> {
    /// Returns true if one end of the link has a scope.
    pub(crate) const fn is_scoped(&self) -> bool {
        !matches!(self.end, LinkEnd::Unscoped)
    }

    /// Returns the filter for a partition, if the peer gets only a part of it.
    pub(crate) fn filter(&self, partition: PartitionId) -> Option<&Arc<ScopeFilter>> {
        match &self.end {
            LinkEnd::Hub(filter, _) if partition != MEMBER_LIST => Some(filter),
            LinkEnd::Hub(..) | LinkEnd::Unscoped | LinkEnd::Leaf | LinkEnd::UnknownScope => None,
        }
    }

    /// Returns the partitions that the two ends exchange.
    pub(crate) fn partitions(&self) -> PartitionSet {
        self.end.partitions()
    }

    /// Removes the scoped leaves that have no entries in the user data of this view, except `leaf`.
    /// A message then does not grow with the fleet.
    pub(crate) fn retain_visible(&self, replicas: &mut BTreeSet<ReplicaId>, leaf: ReplicaId) {
        let mut writers = BTreeSet::from([leaf]);
        for partition in PartitionId::user_partitions() {
            writers.extend(
                self.partition(partition)
                    .vector
                    .iter()
                    .map(|(writer, _)| writer),
            );
        }
        replicas.retain(|replica| !LeafId::is_scoped(*replica) || writers.contains(replica));
    }
}

impl LinkEnd {
    pub(super) fn partitions(&self) -> PartitionSet {
        match self {
            Self::Unscoped => PartitionSet::ALL,
            Self::Leaf | Self::Hub(..) => ScopeFilter::partitions(),
            Self::UnknownScope => MEMBER_LIST.into(),
        }
    }
}

impl View for LinkView<'_> {
    fn root(&self) -> Root {
        if !self.is_scoped() {
            return self.store.root();
        }
        let terms = self
            .partitions()
            .iter()
            .map(|id| root_term(id, self.summary(id)));
        Root(terms.fold(0, u128::wrapping_add))
    }

    fn summary(&self, partition: PartitionId) -> PartitionSummary {
        if !self.is_scoped() || partition == MEMBER_LIST {
            return self.store.summary(partition);
        }
        PartitionSummary {
            vector_hash: self.partition(partition).vector_hash,
            ..PartitionSummary::default()
        }
    }

    fn partition(&self, partition: PartitionId) -> Arc<PartitionState> {
        match &self.end {
            end if !end.partitions().contains(partition) => Arc::default(),
            LinkEnd::Hub(filter, partitions) if partition != MEMBER_LIST => {
                filter.project_split(&partitions[partition.index()])
            }
            LinkEnd::Hub(..) | LinkEnd::Unscoped | LinkEnd::Leaf | LinkEnd::UnknownScope => {
                self.store.partition(partition)
            }
        }
    }

    fn replica(&self) -> Option<ReplicaId> {
        self.store.replica()
    }

    fn is_importing(&self) -> bool {
        self.store.is_importing()
    }

    fn layout(&self) -> Option<&Arc<StoredLayout>> {
        self.store.layout()
    }

    fn inventory(&self) -> Inventory {
        self.store.inventory()
    }

    fn damaged(&self) -> PartitionSet {
        self.store.damaged()
    }

    fn has_space(&self) -> bool {
        self.store.has_space()
    }
}
