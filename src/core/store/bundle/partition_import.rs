//! Turns the pages of one partition of a bundle into operations for the store.

use grapevine_crdt::raw::{Entity, VersionVector};
use grapevine_model::{
    CellName, Claim, EntityCells, EntityState, Op, PartitionState, RejoinBuilder,
};

use super::{BundleError, PartitionHead, Plan};
use crate::{Rows, StoreError, entity_hash, read_entity};

/// The import of one partition.
#[derive(Debug)]
pub struct PartitionImport {
    head: PartitionHead,
    plan: Plan,
    /// In a rejoin, also our vector at its beginning.
    rejoin: Option<(RejoinBuilder, VersionVector)>,
}

impl PartitionImport {
    /// Returns `None` if the plan is to import nothing.
    #[must_use]
    pub fn begin(head: PartitionHead, plan: Plan, ours: &PartitionState) -> Option<Self> {
        let rejoin = match plan {
            Plan::Merge | Plan::Repair => None,
            Plan::Rejoin(cause) => Some((RejoinBuilder::new(cause), ours.vector.clone())),
            Plan::Skip | Plan::Defer | Plan::Absent => return None,
        };
        Some(Self { head, plan, rejoin })
    }

    /// The head of the partition.
    #[must_use]
    pub const fn head(&self) -> &PartitionHead {
        &self.head
    }

    /// Returns the operation that stores a page. `ours` and `rows` are from one recent snapshot.
    pub fn page(
        &mut self,
        mut entities: Vec<EntityCells>,
        ours: &PartitionState,
        rows: &dyn Rows,
    ) -> Result<Op, BundleError> {
        let partition = self.head.partition;
        // A write may have arrived since the plan, and the page may have unclaimed cells.
        let mut cells = entities.iter().flat_map(|entity| &entity.cells);
        if self.plan == Plan::Repair
            && self.head.is_comparable_with(ours)
            && cells.all(|change| ours.vector.covers(change.cell.dot))
        {
            return Ok(Op {
                partition,
                entities: differing(entities, rows)?,
                claim: Claim::Repair,
            });
        }
        if let Some((builder, ours)) = &mut self.rejoin {
            entities = builder.add(entities.into_iter().map(|entity| state(entity, ours)));
            if builder.is_too_large() {
                return Err(BundleError::TooLarge { partition });
            }
        }
        Ok(Op {
            partition,
            entities,
            claim: Claim::Nothing,
        })
    }

    /// Returns the last operation. It must wait until those of all pages are durable.
    #[must_use]
    pub fn finish(self, ours: &PartitionState) -> Op {
        let partition = self.head.partition;
        let vector = self.head.vector;
        let frontier = self.head.frontier;
        match self.rejoin {
            Some((mut builder, _)) => builder.finish(partition, vector, &frontier, &ours.frontier),
            None => Op::from_claim(partition, Claim::Absorb { vector, frontier }),
        }
    }
}

/// Returns the entities that have another hash in `rows`. A hash ignores garbage, so collected
/// cells do not come back.
fn differing(entities: Vec<EntityCells>, rows: &dyn Rows) -> Result<Vec<EntityCells>, StoreError> {
    let mut differing = Vec::new();
    for entity in entities {
        let ours = read_entity(rows, &entity.id)?.unwrap_or_default();
        let mut theirs = Entity::default();
        theirs.merge_under(entity.fence.as_ref(), entity.cells.iter().cloned());
        if entity_hash(&entity.id, &ours)? != entity_hash(&entity.id, &theirs)? {
            differing.push(entity);
        }
    }
    Ok(differing)
}

/// Returns what a peer would send of an entity to a node with the vector `ours`.
fn state(entity: EntityCells, ours: &VersionVector) -> EntityState {
    let mut cells = entity.cells;
    let names = cells
        .iter()
        .map(|change| CellName::new(&change.field, &change.cell));
    let mut names: Vec<CellName> = names.collect();
    names.sort_unstable();
    names.dedup();
    cells.retain(|change| !ours.covers(change.cell.dot));
    EntityState {
        id: entity.id,
        names,
        fence: entity.fence,
        cells,
    }
}
