//! The writes that a node must hold to show a client's write. Session tokens name them.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{Dot, Entity, FieldCell, ReplicaId, Seq};
use grapevine_model::{EntityId, PartitionId};
use grapevine_store::Edit;
use serde::{Deserialize, Serialize};

/// The same as [`WriteReceipt`], added up for many writes. The memory is bounded, however many
/// writes there are.
#[derive(Debug, Default)]
pub struct Writes {
    /// The writes themselves.
    own: BTreeMap<(ReplicaId, PartitionId), Seq>,
    /// The older writes that are part of the results.
    retained: BTreeMap<(ReplicaId, PartitionId), Seq>,
}

impl Writes {
    /// Adds one write.
    pub fn add(&mut self, written: WriteReceipt) {
        let raise = |highest: &mut BTreeMap<_, Seq>, dot: Dot| {
            let seq: &mut Seq = highest.entry((dot.replica, written.partition)).or_default();
            *seq = dot.seq.max(*seq);
        };
        if let Some(own) = written.own {
            raise(&mut self.own, own);
        }
        for dot in written.retained {
            raise(&mut self.retained, dot);
        }
    }
}

impl Writes {
    /// Returns all dots, each with its partition.
    pub(crate) fn into_dots(self) -> impl Iterator<Item = (PartitionId, Dot)> {
        let highest = self.own.into_iter().chain(self.retained);
        highest.map(|((replica, partition), seq)| (partition, Dot::new(replica, seq)))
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
    pub(crate) fn dots(&self) -> impl Iterator<Item = (PartitionId, Dot)> {
        let dots = self.own.iter().chain(&self.retained);
        dots.map(|dot| (self.partition, *dot))
    }

    /// Returns the dot of the write; `None` if nothing had to be written.
    pub(crate) const fn own(&self) -> Option<Dot> {
        self.own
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
