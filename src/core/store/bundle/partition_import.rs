//! Turns the pages of one partition of a bundle into operations for the store.

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

use grapevine_crdt::raw::{Entity, FieldCell, Seq, VersionVector};
use grapevine_model::{
    CellName, Claim, ClusterMark, EntityCells, EntityId, EntityState, Frontier, LeafId, LeafScope,
    Op, PartitionSet, PartitionState, Rejoin, RejoinBuilder, RejoinKind, short_hash,
};

use super::{BundleError, PartitionHead, Plan};
use crate::{Rows, StoreError, Table, entity_hash, read_entity, row_format, rows::try_scan};

/// Maximum number of entities that one operation of a reset drops.
const MAX_DROPPED_ENTITIES: usize = 4_096;

/// The import of one partition.
#[derive(Debug)]
pub struct PartitionImport {
    head: PartitionHead,
    plan: Plan,
    /// In a rejoin, also our vector at its beginning.
    rejoin: Option<(RejoinBuilder, VersionVector)>,
    /// The scope of the leaf that has written this user data.
    scope: Option<Arc<LeafScope>>,
    /// In a reset of user data, the hashes of the keys in the bundle. Its pages are not sorted by
    /// key, so only their end shows which entities it lacks.
    key_hashes: BTreeSet<u128>,
    /// Our vector at the beginning.
    covered: VersionVector,
}

impl PartitionImport {
    /// Returns `None` if the plan is to import nothing.
    #[must_use]
    pub fn begin(mut head: PartitionHead, plan: Plan, ours: &PartitionState) -> Option<Self> {
        let rejoin = match plan {
            Plan::Merge | Plan::Repair | Plan::Unclaimed => None,
            Plan::OwnEntries => {
                head.vector = head.vector.with([(ClusterMark::REPLICA, Seq::ZERO)]);
                head.frontier = Frontier::default();
                None
            }
            Plan::OnBehalf { leaf, .. } => {
                let own = head.vector.iter().filter(|(writer, _)| leaf.owns(*writer));
                head.vector = own.collect();
                head.frontier = Frontier::default();
                None
            }
            Plan::Rejoin(cause) => Some((RejoinBuilder::new(cause), ours.vector.clone())),
            Plan::Skip | Plan::Defer | Plan::Absent => return None,
        };
        Some(Self {
            head,
            plan,
            rejoin,
            scope: None,
            key_hashes: BTreeSet::new(),
            covered: ours.vector.clone(),
        })
    }

    /// Takes only the user data that a leaf with this `scope` may write.
    pub(super) fn within(mut self, scope: Option<Arc<LeafScope>>) -> Self {
        self.scope = scope.filter(|_| PartitionSet::USER.contains(self.head.partition));
        if let Some(scope) = &self.scope {
            self.head.vector = scope.own_entries(&self.head.vector);
        }
        self
    }

    /// Makes a rejoin a reset of this `leaf`.
    pub(super) fn at_leaf(mut self, leaf: Option<LeafId>) -> Self {
        if let Some((builder, base)) = &mut self.rejoin {
            builder.set_reset(leaf);
            // A bundle cannot wait for a poll of the other hubs.
            builder.set_lost_writes(true);
            if let Some(lower) = builder.reset_base(self.head.partition, base) {
                *base = lower;
            }
        }
        self
    }

    /// The head of the partition.
    #[must_use]
    pub const fn head(&self) -> &PartitionHead {
        &self.head
    }

    /// Returns the operation that repairs the entities of a page, if any needs it. It must follow
    /// that of [`Self::page`]. `ours` and `rows` are from one recent snapshot.
    pub fn repair(
        &self,
        entities: &[EntityCells],
        ours: &PartitionState,
        rows: &dyn Rows,
    ) -> Result<Option<Op>, StoreError> {
        // This node may have collected a deletion since the plan.
        if self.plan != Plan::Repair || !self.head.vector.includes(&ours.frontier.vector) {
            return Ok(None);
        }
        let mut repairs = Vec::new();
        for entity in entities {
            if !ours.damaged.contains_key(&entity.id) && self.differs(entity, &ours.vector, rows)? {
                let mut repair = entity.clone();
                repair
                    .cells
                    .retain(|change| ours.vector.covers(change.cell.dot));
                repairs.push(repair);
            }
        }
        Ok((!repairs.is_empty()).then_some(Op {
            partition: self.head.partition,
            entities: repairs,
            claim: Claim::Repair,
        }))
    }

    /// Returns true if the bundle covers all our writes to an entity, and a merge of its new cells
    /// still gives another hash. A hash ignores garbage, so collected cells do not come back.
    fn differs(
        &self,
        entity: &EntityCells,
        our_vector: &VersionVector,
        rows: &dyn Rows,
    ) -> Result<bool, StoreError> {
        let new_cells = entity
            .cells
            .iter()
            .filter(|change| !our_vector.covers(change.cell.dot));
        if new_cells.clone().count() == entity.cells.len() {
            return Ok(false);
        }
        let mut ours = read_entity(rows, &entity.id)?.unwrap_or_default();
        if !ours
            .cells()
            .all(|(_, cell)| self.head.vector.covers(cell.dot))
        {
            return Ok(false);
        }
        ours.merge_under(entity.fence.as_ref(), new_cells.cloned());
        let mut theirs = Entity::default();
        theirs.merge_under(entity.fence.as_ref(), entity.cells.iter().cloned());
        Ok(entity_hash(&entity.id, &ours)? != entity_hash(&entity.id, &theirs)?)
    }

    /// Returns the operation that stores a page.
    pub fn page(&mut self, mut entities: Vec<EntityCells>) -> Result<Op, BundleError> {
        let partition = self.head.partition;
        if let Some(scope) = &self.scope {
            scope.retain_writable(&mut entities);
        }
        if let Plan::OnBehalf { leaf, .. } = self.plan {
            for entity in &mut entities {
                // A merge ignores the covered cells. They show the rejoin what the leaf has edited.
                entity.cells.retain(|FieldCell { cell, .. }| {
                    leaf.owns(cell.dot.replica) || self.covered.covers(cell.dot)
                });
            }
            entities.retain(|entity| !entity.cells.is_empty());
            let rejoin = Rejoin {
                kind: RejoinKind::OnBehalf,
                ..Rejoin::default()
            };
            return Ok(Op {
                partition,
                entities,
                claim: Claim::Rejoin(Box::new(rejoin)),
            });
        }
        if self.is_paged_reset() && !entities.is_empty() {
            let keys = entities
                .iter()
                .map(|entity| row_format::entity_key(partition, &entity.id));
            self.key_hashes.extend(keys.map(|key| short_hash(&key)));
            return Ok(self.reset(entities).expect("the reset has entities"));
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

    /// After the last page of a reset, returns an operation for the next entities in `rows` that
    /// the bundle lacks. They follow the entity `after`. `None` if there are no more.
    pub(super) fn drop_missing(
        &self,
        rows: &dyn Rows,
        after: Option<&EntityId>,
    ) -> Result<Option<Op>, StoreError> {
        if !self.is_paged_reset() {
            return Ok(None);
        }
        let [from, end] = row_format::keys_after(self.head.partition, after);
        let mut missing = Vec::new();
        try_scan(
            rows,
            Table::Entities.range_after(&from, &end),
            &mut |key, _| {
                if missing.len() == MAX_DROPPED_ENTITIES {
                    return Ok(ControlFlow::Break(()));
                }
                if !self.key_hashes.contains(&short_hash(key)) {
                    missing.push(EntityCells {
                        id: row_format::parse_entity_key(key)?,
                        fence: None,
                        cells: Vec::new(),
                    });
                }
                Ok(ControlFlow::Continue(()))
            },
        )?;
        Ok(self.reset(missing))
    }

    fn is_paged_reset(&self) -> bool {
        let builder = self.rejoin.as_ref().map(|(builder, _)| builder);
        builder.is_some_and(|builder| builder.is_paged(self.head.partition))
    }

    fn reset(&self, entities: Vec<EntityCells>) -> Option<Op> {
        let (builder, _) = self.rejoin.as_ref()?;
        builder.reset_entities(entities, &self.head.vector, &self.head.frontier)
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
