//! Turns the pages of one partition of a bundle into operations for the store.

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{
    CellName, Claim, EntityCells, EntityState, Op, PartitionState, RejoinBuilder,
};

use super::{BundleError, PartitionHead, Plan};

/// The import of one partition.
#[derive(Debug)]
pub struct PartitionImport {
    head: PartitionHead,
    /// In a rejoin, also our vector at its beginning.
    rejoin: Option<(RejoinBuilder, VersionVector)>,
}

impl PartitionImport {
    /// Returns `None` if the plan is to import nothing.
    #[must_use]
    pub fn begin(head: PartitionHead, plan: Plan, ours: &PartitionState) -> Option<Self> {
        let rejoin = match plan {
            Plan::Merge => None,
            Plan::Rejoin(cause) => Some((RejoinBuilder::new(cause), ours.vector.clone())),
            Plan::Skip | Plan::Defer | Plan::Absent => return None,
        };
        Some(Self { head, rejoin })
    }

    /// The head of the partition.
    #[must_use]
    pub const fn head(&self) -> &PartitionHead {
        &self.head
    }

    /// Returns the operation that stores a page.
    pub fn page(&mut self, mut entities: Vec<EntityCells>) -> Result<Op, BundleError> {
        let partition = self.head.partition;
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
