//! Builds a [`Rejoin`] from the whole state of a partition, whether that comes from a peer or from
//! a bundle.
//!
//! A node that was away for too long may have missed deletions that the others have already
//! garbage-collected. No delta has them any more. So the node compares the names of all its cells
//! with those of the other side, and finds the deleted ones that way.

use grapevine_crdt::raw::{ReplicaId, VersionVector};

use crate::{
    CellName, Claim, Deletions, EntityCells, EntityId, EntityRange, EntityState, Frontier, LeafId,
    Op, PartitionId, PartitionSet, Rejoin, RejoinKind, StatePage,
};

/// Maximum number of bytes of keys and dots that the builder buffers for one partition. A partition
/// with more cannot be rejoined, unless it is [paged](RejoinBuilder::is_paged).
pub const MAX_REJOIN_BYTES: usize = 32 * 1024 * 1024;

/// The approximate size of the name of a cell.
const DOT_BYTES: usize = 32;

/// Why a partition is rejoined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejoinCause {
    /// One node lacks writes that the other has already garbage-collected.
    Frontier,
    /// This node was evicted.
    Evicted,
    /// Two halves of the cluster evicted each other, and the peer is in the other half. It is about
    /// to rejoin too.
    MutualEviction,
    /// This node was evicted, and the state is from a bundle, which may be days old.
    ///
    /// For example, the bundle has a contact that its writer deleted a day later. If this node
    /// rewrote the contact's cells with new dots, the contact would come back. So the node rewrites
    /// cells for the bundle's edits only in entities of which it has garbage-collected a part.
    EvictedByBundle,
}

/// Collects the names of the other side's cells.
#[derive(Debug)]
pub struct RejoinBuilder {
    cause: RejoinCause,
    names: Vec<(EntityId, Vec<CellName>)>,
    bytes: usize,
    reset: Option<LeafId>,
    has_lost_writes: bool,
    /// In a reset, the cells that wait for the last operation. Before it, they could lose against
    /// cells that it drops.
    withheld: Vec<EntityCells>,
}

impl RejoinBuilder {
    /// Begins without any entity.
    #[must_use]
    pub fn new(cause: RejoinCause) -> Self {
        Self {
            cause,
            names: Vec::new(),
            bytes: 0,
            reset: None,
            has_lost_writes: false,
            withheld: Vec::new(),
        }
    }

    /// Makes it a [reset](RejoinKind) of this `leaf`.
    pub const fn set_reset(&mut self, leaf: Option<LeafId>) {
        self.reset = leaf;
    }

    /// Declares that the writes of other nodes which the hub lacks are lost. Without this, a reset
    /// of user data expects that another hub has them.
    pub const fn set_lost_writes(&mut self, has_lost_writes: bool) {
        self.has_lost_writes = has_lost_writes;
    }

    /// Returns true if the writes of other nodes which the hub lacks are lost.
    #[must_use]
    pub const fn has_lost_writes(&self) -> bool {
        self.has_lost_writes
    }

    /// In a reset, returns the writes whose cells the other side need not send. Members, access
    /// tokens and a scope come whole, so they change in one commit. The checkpoints of a fleet are
    /// too large.
    #[must_use]
    pub fn reset_base(
        &self,
        partition: PartitionId,
        ours: &VersionVector,
    ) -> Option<VersionVector> {
        let leaf = self.reset?;
        let entries = ours.iter();
        Some(
            entries
                .filter(|(replica, _)| !is_withheld(leaf, partition, *replica))
                .collect(),
        )
    }

    /// Why the partition is rejoined.
    #[must_use]
    pub const fn cause(&self) -> RejoinCause {
        self.cause
    }

    /// Returns true if it holds more than [`MAX_REJOIN_BYTES`].
    #[must_use]
    pub const fn is_too_large(&self) -> bool {
        self.bytes > MAX_REJOIN_BYTES
    }

    /// Records the cell names of `entities`, which may come in any order. Returns their cells,
    /// which the caller stores with [`Claim::Nothing`]: the version vector rises only at the end.
    pub fn add(&mut self, entities: impl IntoIterator<Item = EntityState>) -> Vec<EntityCells> {
        let mut cells = Vec::new();
        for entity in entities {
            if !entity.cells.is_empty() {
                cells.push(EntityCells {
                    id: entity.id.clone(),
                    fence: entity.fence,
                    cells: entity.cells,
                });
            }
            // Idempotency records are left out. Each node deletes its own copies, so ours must stay
            // even if the other side lacks them. A busy counter also has too many for this list.
            if entity.id.collection().rules().deletions != Deletions::Local {
                self.bytes += entity.id.key().len() + DOT_BYTES * entity.names.len();
                self.names.push((entity.id, entity.names));
            }
        }
        if let Some(leaf) = self.reset {
            let must_wait = |entity: &mut EntityCells| {
                let mut writers = entity.cells.iter().map(|change| change.cell.dot.replica);
                writers.any(|writer| is_withheld(leaf, entity.id.partition(), writer))
            };
            for entity in cells.extract_if(.., must_wait) {
                self.bytes += entity.weight();
                self.withheld.push(entity);
            }
        }
        cells
    }

    /// In a reset of user data, takes the entities of `page`, and returns the operation that resets
    /// its range. So nothing is buffered. The page follows the entity `after`, and `vector` is that
    /// of the first page.
    ///
    /// Returns `None` in any other rejoin. Its pages go to [`Self::add`].
    pub fn reset_page(
        &self,
        partition: PartitionId,
        after: Option<EntityId>,
        page: &mut StatePage,
        vector: &VersionVector,
    ) -> Option<Op> {
        if !self.is_paged(partition) {
            return None;
        }
        let upto = page.next.clone();
        let entities = page.entities.drain(..).map(|entity| EntityCells {
            id: entity.id,
            fence: entity.fence,
            cells: entity.cells,
        });
        let range = EntityRange { after, upto };
        self.reset_range(partition, range, entities.collect(), vector, &page.frontier)
    }

    /// Like [`Self::reset_page`], for whole `entities` in any order. The operation changes no other
    /// entity. So the caller must also pass each entity that only this node has, without cells.
    #[must_use]
    pub fn reset_entities(
        &self,
        entities: Vec<EntityCells>,
        vector: &VersionVector,
        frontier: &Frontier,
    ) -> Option<Op> {
        let first = entities.first()?.id.clone();
        let partition = first.partition();
        let empty = EntityRange {
            after: Some(first.clone()),
            upto: Some(first),
        };
        self.reset_range(partition, empty, entities, vector, frontier)
    }

    /// Returns true if this is a reset of user data. It goes page by page.
    #[must_use]
    pub fn is_paged(&self, partition: PartitionId) -> bool {
        self.reset.is_some() && PartitionSet::USER.contains(partition)
    }

    fn reset_range(
        &self,
        partition: PartitionId,
        range: EntityRange,
        entities: Vec<EntityCells>,
        vector: &VersionVector,
        frontier: &Frontier,
    ) -> Option<Op> {
        let rejoin = Rejoin {
            rewrites_others: self.has_lost_writes,
            kind: RejoinKind::ResetPage(self.reset?, range),
            ..self.rejoin_with(vector.clone(), frontier)
        };
        Some(Op {
            partition,
            entities,
            claim: Claim::Rejoin(Box::new(rejoin)),
        })
    }

    /// Returns the operation that finishes the rejoin once all cells are stored. `vector` and
    /// `theirs` are the vector and the GC frontier of the other side.
    pub fn finish(
        &mut self,
        partition: PartitionId,
        vector: VersionVector,
        theirs: &Frontier,
        ours: &Frontier,
    ) -> Op {
        let mut stored = std::mem::take(&mut self.names);
        stored.sort_by(|one, other| one.0.cmp(&other.0));
        stored.dedup_by(|one, other| one.0 == other.0);
        let rejoin = Rejoin {
            rewrites_others: match self.cause {
                _ if self.reset.is_some() => self.has_lost_writes,
                RejoinCause::Frontier | RejoinCause::Evicted => !vector.includes(&ours.vector),
                RejoinCause::MutualEviction => true,
                RejoinCause::EvictedByBundle => false,
            },
            stored,
            kind: match self.reset {
                None => RejoinKind::Merge,
                Some(leaf) if self.is_paged(partition) => RejoinKind::ResetEnd(leaf),
                Some(leaf) => RejoinKind::Reset(leaf),
            },
            ..self.rejoin_with(vector, theirs)
        };
        Op {
            partition,
            entities: std::mem::take(&mut self.withheld),
            claim: Claim::Rejoin(Box::new(rejoin)),
        }
    }

    fn rejoin_with(&self, vector: VersionVector, theirs: &Frontier) -> Rejoin {
        Rejoin {
            frontier: Frontier {
                vector: theirs.vector.meet(&vector),
                rank: theirs.rank,
            },
            vector,
            returning: self.cause != RejoinCause::Frontier,
            ..Rejoin::default()
        }
    }
}

fn is_withheld(leaf: LeafId, partition: PartitionId, writer: ReplicaId) -> bool {
    partition != PartitionId::checkpoints() || leaf.owns(writer)
}
