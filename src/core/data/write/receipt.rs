//! The writes that a node must hold to show a client's write. Session tokens name them.

use std::{collections::BTreeMap, fmt::Debug};

use grapevine_crdt::raw::{Dot, Entity, FieldCell, ReplicaId, Seq, Timestamp};
use grapevine_model::{EntityId, PartitionId};
use grapevine_store::Edit;
use serde::{Deserialize, Serialize};

/// The sum of many [`WriteReceipt`]s. Its memory is bounded, however many writes there are.
#[derive(Debug, Default)]
pub struct Receipts {
    /// The last write of each replica to each partition.
    pub last_writes: BTreeMap<(PartitionId, ReplicaId), Seq>,
    /// The time of [`CommitResult::clock`](crate::CommitResult::clock), if a commit had one.
    pub clock: Option<Timestamp>,
}

impl Receipts {
    /// Adds one write.
    pub fn add(&mut self, receipt: &WriteReceipt) {
        for (partition, dot) in receipt.dots() {
            let last = self
                .last_writes
                .entry((partition, dot.replica))
                .or_default();
            *last = dot.seq.max(*last);
        }
    }
}

/// The writes that a node must hold to show one write of a client.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WriteReceipt {
    partition: PartitionId,
    /// The write itself. `None` if nothing had to be written.
    own: Option<Dot>,
    /// Older writes that are part of the result.
    retained: Vec<Dot>,
}

impl WriteReceipt {
    /// Returns all dots, each with its partition.
    pub fn dots(&self) -> impl Iterator<Item = (PartitionId, Dot)> {
        let dots = self.own.iter().chain(&self.retained);
        dots.map(|dot| (self.partition, *dot))
    }

    /// Returns what a node must hold to show `entity` as it is.
    #[must_use]
    pub fn nothing(id: &EntityId, entity: &Entity) -> Self {
        Self {
            partition: id.partition(),
            own: None,
            retained: entity.last_dots().iter().collect(),
        }
    }

    /// Returns what `edit` writes to `id` with `cells`. If the write changes only a part of the
    /// entity, or nothing because the entity already has the wanted value, the result also depends
    /// on the older writes that it kept.
    #[must_use]
    pub fn new(id: &EntityId, edit: &Edit<'_>, cells: &[FieldCell]) -> Self {
        let retained = if id.collection().rules().has_fields || cells.is_empty() {
            edit.entity.last_dots().iter().collect()
        } else {
            Vec::new()
        };
        Self {
            partition: id.partition(),
            own: (!cells.is_empty()).then_some(edit.dot),
            retained,
        }
    }
}
