//! The data that replicas exchange and that the write-ahead log stores: cells of entities, and
//! claims about the version vector that become true once the cells are stored.

pub mod cell_codec;
pub(crate) mod cluster_mark;
pub(crate) mod compact_vector;
pub(crate) mod frontier;
pub(crate) mod hash;
pub(crate) mod leaf_id;
pub(crate) mod leaf_rules;
pub(crate) mod pages;
pub(crate) mod rejoin;
pub(crate) mod rejoin_builder;

use core::fmt;

use grapevine_crdt::raw::{
    CausalContext, Dot, Entity, Fence, FieldCell, FieldKey, Malformed, ReplicaId, Seq, Timestamp,
    VersionVector,
};
use serde::{Deserialize, Serialize};

use super::{Collection, EntityId, Frontier, InvalidKey, PartitionId, Rejoin, Transition};

/// Some cells of one entity. Frames never split them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntityCells {
    /// The id of the entity.
    pub id: EntityId,
    /// The fence under which all these cells were written.
    pub fence: Option<Fence>,
    /// Its cells, in any order.
    pub cells: Vec<FieldCell>,
}

/// The change to a partition's version vector that is allowed once the cells of the same [`Op`] are
/// stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Claim {
    /// No change: the cells are part of a delta that is not complete. The partition is then *open*.
    Nothing,
    /// Adds the writes `after+1 ..= upto` of one replica. Takes effect only if our entry of the
    /// replica is at least `after` and below `upto`, and our vector covers `needs`.
    Advance {
        /// The replica that made the writes.
        replica: ReplicaId,
        /// The last write before these.
        after: Seq,
        /// The last write of the range.
        upto: Seq,
        /// See [`CommitRecord::needs`]. It is not stored, because it was checked before.
        #[serde(skip)]
        needs: CausalContext,
    },
    /// Adds everything that this vector covers, because the delta against it is complete.
    Absorb {
        /// The vector of the delta.
        vector: VersionVector,
        /// The peer's GC frontier. It is joined with ours.
        frontier: Frontier,
    },
    /// No change. The cells are merged even if the vector covers their dots, because the stored
    /// ones differ from those of a peer. This only adds cells.
    Repair,
    /// No change. Deletes the garbage of these entities that every member has received.
    Collect {
        /// The writes to the partition that every member has received.
        stable: VersionVector,
        /// The entities to search. The step has no other entities.
        ids: Vec<EntityId>,
    },
    /// Takes over the whole state of a peer, because its vector did not include our GC frontier, or
    /// ours did not include the peer's. The entities of the step are merged first.
    Rejoin(Box<Rejoin>),
    /// Moves the partition to or from this node.
    Transition(Transition),
    /// Like [`Self::Repair`], with whole copies of damaged entities, which are then intact again. A
    /// copy has no cells if the entity was deleted and garbage-collected. The copy of a counter is
    /// ignored until its new counts have arrived in another way, with their idempotency records.
    Restore,
    /// No change. Works on the indexes of fields, which belong to no partition.
    Index(IndexStep),
}

/// A bounded piece of work on the indexes of fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexStep {
    /// Begins to build the missing indexes of the stored schemas, and to drop all others.
    Reconcile,
    /// Adds the entries of some entities to an index that is being built.
    Build,
    /// Deletes some entries of an index that is being dropped.
    Drop,
}

impl From<IndexStep> for Op {
    fn from(step: IndexStep) -> Self {
        // Every node has this partition.
        Self::from_claim(PartitionId::tokens(), Claim::Index(step))
    }
}

/// One step of a partition: cells and a claim, written together as one row of the write-ahead log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Op {
    /// The partition of all entities of this step.
    pub partition: PartitionId,
    /// The cells to merge.
    pub entities: Vec<EntityCells>,
    /// The claim that becomes true then.
    pub claim: Claim,
}

impl Op {
    /// Returns true if the step has idempotency records. The next page of a transfer must then wait
    /// until it is durable, because a full disk can refuse records and still accept their counter.
    #[must_use]
    pub fn has_records(&self) -> bool {
        let mut entities = self.entities.iter();
        entities.any(|entity| entity.id.collection() == Collection::IdempotencyKeys)
    }

    /// Returns a step without cells.
    #[must_use]
    pub const fn from_claim(partition: PartitionId, claim: Claim) -> Self {
        Self {
            partition,
            entities: Vec::new(),
            claim,
        }
    }
}

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The cells were merged, and the claim holds.
    Applied,
    /// Nothing changed: the partition already had all the cells and the claim.
    Covered,
    /// Nothing changed: earlier writes of the replica are missing, or writes of other replicas that
    /// these depend on.
    Gap,
    /// The page of a reset needs more changes than fit into one commit. Apply it again.
    Partial,
}

/// The local writes of one commit to one partition: the cells as written, and the range of
/// their `seq`. A push sends this.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitRecord {
    /// The partition of all these writes. `after` and `upto` count only writes to it.
    pub partition: PartitionId,
    /// The replica that wrote.
    pub replica: ReplicaId,
    /// The last write of `replica` to this partition before these.
    pub after: Seq,
    /// The last write of the range.
    pub upto: Seq,
    /// The writes of other replicas that the writer held of the contacts that it edited. A receiver
    /// needs them first. Without them, it would show the edit beside values that these writes had
    /// replaced or hidden, and that other nodes may have garbage-collected. It also names the
    /// writer's own earlier writes to these entities, so that a receiver that has them can store
    /// the cells before the other writes up to `after`.
    pub needs: CausalContext,
    /// The cells as written.
    pub entities: Vec<EntityCells>,
}

impl CommitRecord {
    /// Returns the approximate size of the record in memory, in bytes.
    #[must_use]
    pub fn weight(&self) -> usize {
        /// The size of an entry in `needs`.
        const NEED_BYTES: usize = 24;
        let cells = self.entities.iter().map(EntityCells::weight);
        self.needs.len() * NEED_BYTES + cells.sum::<usize>()
    }

    /// Returns true if the record has bulk data, for which other writes must not wait.
    #[must_use]
    pub fn has_bulk(&self) -> bool {
        self.entities.iter().any(|entity| is_bulk(&entity.id))
    }

    /// Returns the step that merges this record.
    #[must_use]
    pub fn into_op(self) -> Op {
        Op {
            partition: self.partition,
            entities: self.entities,
            claim: Claim::Advance {
                replica: self.replica,
                after: self.after,
                upto: self.upto,
                needs: self.needs,
            },
        }
    }

    /// Checks the entities as [`EntityCells::check`] does, and that every dot is within
    /// `after+1 ..= upto`.
    pub fn check(&self, announced: Timestamp) -> Result<(), Invalid> {
        if self.after >= self.upto {
            return Err(Invalid::Range {
                after: self.after,
                upto: self.upto,
            });
        }
        let is_later = |dot: Dot| dot.replica == self.replica && dot.seq > self.after;
        if self.needs.iter().any(is_later) {
            return Err(Invalid::NeedsItself(self.replica));
        }
        for entity in &self.entities {
            entity.check(self.partition, announced)?;
            let inside = entity.cells.iter().all(|FieldCell { cell, .. }| {
                cell.dot.replica == self.replica
                    && cell.dot.seq > self.after
                    && cell.dot.seq <= self.upto
            });
            if !inside {
                return Err(Invalid::Outside(entity.id.clone()));
            }
        }
        Ok(())
    }
}

/// The position after which the next page of a delta starts. The log of the partition is read four
/// times in the order of the dots, so that only counters wait for the idempotency records, and
/// nothing waits for bulk data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cursor {
    /// Among the entities that belong to no later phase.
    Data(Dot),
    /// Among the idempotency records; `None` is before the first one.
    Records(Option<Dot>),
    /// Among the counters; `None` is before the first one.
    Counters(Option<Dot>),
    /// Among the bulk data; `None` is before the first entity.
    Bulk(Option<Dot>),
}

impl Cursor {
    /// Returns the position of the write `dot` to the entity `id`.
    #[must_use]
    pub fn at(id: &EntityId, dot: Dot) -> Self {
        if id.collection() == Collection::IdempotencyKeys {
            Self::Records(Some(dot))
        } else if id.collection() == Collection::Counters {
            Self::Counters(Some(dot))
        } else if is_bulk(id) {
            Self::Bulk(Some(dot))
        } else {
            Self::Data(dot)
        }
    }
}

/// Returns true for *bulk data*: large values that may arrive after all other data.
fn is_bulk(id: &EntityId) -> bool {
    crate::file::is_part(id)
}

/// One page of a delta, read from one snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeltaPage {
    /// The entities of this page, each with all cells that the base vector does not cover.
    pub entities: Vec<EntityCells>,
    /// The vector of the snapshot that this page was read from.
    pub vector: VersionVector,
    /// The change count of the partition in that snapshot. Pages from one incarnation of the server
    /// with equal counts were read from equal content.
    pub change_count: u64,
    /// The cursor after which the next page starts; `None` on the last page.
    pub next: Option<Cursor>,
    /// The GC frontier of the server; only on the last page.
    pub frontier: Option<Frontier>,
}

/// The summary of a partition, which peers compare before they exchange data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionSummary {
    /// A sum of hashes over the entries of the version vector.
    pub vector_hash: u128,
    /// A sum of hashes over the visible entities and the unclaimed dots.
    pub digest: u128,
    /// See [`PartitionState::is_open`](crate::PartitionState::is_open).
    pub open: bool,
}

/// The root digest: one hash over the summaries of all partitions. Two nodes with equal root
/// digests hold the same data.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Root(pub u128);

impl fmt::Display for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The reason why cells from a peer are refused. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Invalid {
    /// The key is too long or empty.
    #[error("{0}")]
    Key(#[from] InvalidKey),
    /// The entity belongs to another partition.
    #[error("{id} does not belong to partition {partition}")]
    Partition {
        /// The entity whose key maps to a partition other than `partition`.
        id: EntityId,
        /// The partition it was sent for.
        partition: PartitionId,
    },
    /// A cell breaks an invariant of its field.
    #[error("a cell of {id} is invalid: {source}")]
    Cell {
        /// The entity that the invalid cell was sent for.
        id: EntityId,
        /// The broken invariant.
        source: Malformed,
    },
    /// An entity of the access tokens has a fence, or a cell that is no register. Both could undo a
    /// later revocation.
    #[error("{0} must have only registers, and no fence")]
    Token(EntityId),
    /// A cell has a time above the clock that the sender announced.
    #[error("a cell of {0} is later than the clock its sender announced")]
    Time(EntityId),
    /// A record needs other writes of its own replica than the ones before it.
    #[error(
        "the writes of replica {0:?} need other writes of the same replica than the ones before them"
    )]
    NeedsItself(ReplicaId),
    /// The range of writes is empty.
    #[error("the range of writes after {after:?} up to {upto:?} is empty")]
    Range {
        /// The write before the first.
        after: Seq,
        /// The last write.
        upto: Seq,
    },
    /// A pushed cell is outside the range of writes that it was sent with.
    #[error("a cell of {0} is outside the pushed range of writes")]
    Outside(EntityId),
}

impl EntityCells {
    /// Returns the approximate size of the cells in memory, in bytes.
    pub(crate) fn weight(&self) -> usize {
        /// The size of a cell without its name, its context and the bytes of its value.
        const CELL_BYTES: usize = 128;
        let weight = |FieldCell { field, cell }: &FieldCell| {
            let name = match field {
                FieldKey::Register(name) | FieldKey::Attribute(name) => name.len(),
                FieldKey::Removal(_) | FieldKey::Clearing(_) => 0,
            };
            let context = cell.seen.len() * size_of::<Dot>();
            CELL_BYTES + name + context + cell.bytes().map_or(0, <[u8]>::len)
        };
        self.cells.iter().map(weight).sum()
    }

    /// Returns the approximate size of the key and the cells in memory, in bytes.
    #[must_use]
    pub fn weight_with_key(&self) -> usize {
        self.id.key().len() + self.weight()
    }

    /// Returns true for a counter with a write that `vector` does not cover. A node with that
    /// vector may lack some of its idempotency records.
    #[must_use]
    pub fn has_counts_beyond(&self, vector: &VersionVector) -> bool {
        self.id.collection() == Collection::Counters
            && self
                .cells
                .iter()
                .any(|change| !vector.covers(change.cell.dot))
    }

    /// Returns the cells of `entity` that `base` does not cover.
    #[must_use]
    pub fn delta(id: EntityId, entity: &Entity, base: &VersionVector) -> Self {
        let fence = entity.fence().cloned();
        let cells = entity.delta(base);
        Self { id, fence, cells }
    }

    /// Checks that the entity belongs to `partition`, that the cells are well-formed, and that no
    /// time is above `announced`, the clock of the sender.
    pub fn check(&self, partition: PartitionId, announced: Timestamp) -> Result<(), Invalid> {
        self.id.check()?;
        if self.id.partition() != partition {
            return Err(Invalid::Partition {
                id: self.id.clone(),
                partition,
            });
        }
        Self::check_cells(&self.id, self.fence.as_ref(), &self.cells, announced)
    }

    /// Checks that the cells of `id` and their fence are well-formed, and that no time is above
    /// `announced`.
    pub fn check_cells(
        id: &EntityId,
        fence: Option<&Fence>,
        cells: &[FieldCell],
        announced: Timestamp,
    ) -> Result<(), Invalid> {
        let malformed = |source| Invalid::Cell {
            id: id.clone(),
            source,
        };
        fence.map_or(Ok(()), Fence::check).map_err(malformed)?;
        let is_register = |change: &FieldCell| matches!(change.field, FieldKey::Register(_));
        if id.collection() == crate::Collection::Tokens
            && (fence.is_some() || !cells.iter().all(is_register))
        {
            return Err(Invalid::Token(id.clone()));
        }
        for field_cell in cells {
            field_cell.check().map_err(malformed)?;
            if field_cell.field.is_timed() && field_cell.cell.rank.time() > announced {
                return Err(Invalid::Time(id.clone()));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::Dot;

    use super::*;
    use crate::AccessTokenEpoch;

    #[test]
    fn a_peer_cannot_hide_the_epoch_of_the_tokens() {
        let dot = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1));
        let empty = grapevine_crdt::raw::Entity::default();
        let now = Timestamp::from_unix_ms(9);
        let id = AccessTokenEpoch::entity_id();
        let epoch = AccessTokenEpoch::begin(&empty, 1, dot, now);
        assert_eq!(EntityCells::check_cells(&id, None, &epoch, now), Ok(()));
        let entity = crate::merged(&empty, &epoch);
        let removal = grapevine_crdt::raw::LwwMapView::new(&entity)
            .remove(Dot::new(dot.replica, Seq::new(2)));
        let refused = EntityCells::check_cells(&id, None, &removal, now);
        assert_eq!(refused, Err(Invalid::Token(id)));
    }
}
