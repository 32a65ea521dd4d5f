//! The layout: the owners of each partition of user data.
//!
//! It is one register in the partition of the member list, so every node has it. The write with the
//! greatest time and dot wins. A cluster without a layout keeps all data on every node.

use std::sync::Arc;

use grapevine_crdt::raw::{Dot, Entity, FieldCell, Timestamp};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{Collection, EntityId, PartitionId, PartitionSet, data::register::Register};

const REGISTER: Register = Register::new("layout");

/// Names one layout by the write that stored it. A later layout has a greater id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LayoutId {
    /// The time of the write.
    pub time: Timestamp,
    /// The dot of the write, in the partition of the member list.
    pub dot: Dot,
}

/// A member of the cluster at the time of a rebalance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutMember {
    /// The id of its store, which a restart does not change.
    pub store: Uuid,
    /// The name of the node, for people.
    pub name: String,
    /// Nodes of one zone fail or are cut off together. It is empty for the default zone.
    pub zone: String,
    /// Its share of the data, from 0 to 1,000. With 0, it only coordinates.
    pub weight: u16,
}

/// The owners of each partition of user data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The number of owners of each partition.
    pub replication_factor: u8,
    /// All members, also those that own nothing.
    pub members: Vec<LayoutMember>,
    /// For each partition of user data, the indexes of its owners in `members`, the primary first.
    pub owners: Vec<Vec<u16>>,
    /// The partitions without a replica that the operator gave up. Their primaries begin them
    /// empty.
    pub accepted_loss: PartitionSet,
}

/// The layout that a store has.
#[derive(Debug, PartialEq, Eq)]
pub struct StoredLayout {
    /// The write that stored it.
    pub id: LayoutId,
    /// Its members and owners.
    pub layout: Arc<Layout>,
}

impl StoredLayout {
    /// Reads the entity with the id [`Layout::entity_id`].
    #[must_use]
    pub fn from_entity(entity: &Entity) -> Option<Arc<Self>> {
        let cell = entity.field(&REGISTER.key())?.winner();
        let id = LayoutId {
            time: cell.rank.time(),
            dot: cell.dot,
        };
        let layout = Arc::new(REGISTER.read::<Layout>(entity)?);
        Some(Arc::new(Self { id, layout }))
    }
}

impl Layout {
    /// The key of the layout among the entries of the member list.
    pub const KEY: &'static str = "layout";

    /// Returns the id of the entity that stores the layout.
    #[must_use]
    pub fn entity_id() -> EntityId {
        EntityId::new(Collection::Members, Self::KEY).expect("the key is short")
    }

    /// Returns the cell of the write `dot` at `time` that stores this layout.
    #[must_use]
    pub fn to_cell(&self, dot: Dot, time: Timestamp) -> FieldCell {
        REGISTER.put(self, dot, time)
    }

    /// Returns the owners of a partition, the primary first. A partition of the system has none.
    pub fn owners(&self, partition: PartitionId) -> impl Iterator<Item = &LayoutMember> {
        let indexes = self.owners.get(partition.index()).into_iter().flatten();
        indexes.filter_map(|index| self.members.get(usize::from(*index)))
    }

    /// Returns true if the layout names `store` for `partition`.
    #[must_use]
    pub fn is_owner(&self, store: Uuid, partition: PartitionId) -> bool {
        self.owners(partition).any(|owner| owner.store == store)
    }

    /// Returns the partitions of user data that `store` owns.
    #[must_use]
    pub fn partitions_of(&self, store: Uuid) -> PartitionSet {
        let partitions = PartitionId::user_partitions();
        partitions
            .filter(|partition| self.is_owner(store, *partition))
            .collect()
    }

    /// Returns the layout in which `new`, which owns nothing, has the place of the store `old`.
    #[must_use]
    pub fn with_replacement(&self, old: Uuid, new: &LayoutMember) -> Self {
        let mut layout = self.clone();
        // A loss that the operator accepted earlier must not let `new` begin a partition empty.
        layout.accepted_loss = PartitionSet::EMPTY;
        if let Some(earlier) = self
            .members
            .iter()
            .position(|member| member.store == new.store)
        {
            layout.members.remove(earlier);
            for index in layout.owners.iter_mut().flatten() {
                *index -= u16::from(usize::from(*index) > earlier);
            }
        }
        for member in layout
            .members
            .iter_mut()
            .filter(|member| member.store == old)
        {
            member.clone_from(new);
        }
        layout
    }

    /// Returns the entry of `store`; `None` if it joined after the rebalance.
    #[must_use]
    pub fn member(&self, store: Uuid) -> Option<&LayoutMember> {
        self.members.iter().find(|member| member.store == store)
    }
}
