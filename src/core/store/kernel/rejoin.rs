//! Rejoin: this node takes over the whole state of a partition from a peer. It was evicted, or one
//! of the two nodes has garbage-collected writes that the other has never received.
//!
//! The peer's cells were merged before, by the usual rules. If the peer's vector covers a cell but
//! the peer does not have it, the cell was replaced or garbage-collected there, and is dropped
//! here. That is the result of the rejoin. `unseen_edits` makes sure that all other nodes get the
//! same.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::{Cell, Entity, FieldKey, Rank, Timestamp, VersionVector};
use grapevine_model::{
    CellName, CellRewrite, Deletions, EntityCells, EntityId, PartitionId, PartitionSet,
    PartitionState, Rejoin, RejoinKind, RewriteKind,
};

use super::{
    WriteBatch,
    frontier::raise_frontier,
    origin::CellOrigin,
    replace::PreviousRows,
    rewrite::{DotAllocator, replace_wrong_times},
    unseen_edits::Side,
};
use crate::{StoreError, require_intact};

impl WriteBatch<'_> {
    /// Takes over a peer's state of a partition, after it has merged `entities`. Returns true if
    /// anything changed.
    pub(super) fn rejoin(
        &mut self,
        partition: PartitionId,
        state: &mut PartitionState,
        rejoin: &Rejoin,
        entities: &[EntityCells],
    ) -> Result<bool, StoreError> {
        let mut rewrite = rejoin.rewrite.ok_or(StoreError::NotIssued)?;
        if let Err(damaged) = require_intact(self, |id| id.partition() == partition) {
            if self.origin != CellOrigin::Wal {
                return Err(damaged);
            }
            // This is a replay, and an entity was damaged after the original rejoin. Without that
            // entity, the same dots would go to different cells. So the replay rewrites no cells.
            rewrite.kind = RewriteKind::DropOnly;
        }
        if rejoin.kind == RejoinKind::OnBehalf {
            return self.rejoin_on_behalf((partition, state), rewrite, entities);
        }
        let (RejoinKind::Reset(leaf) | RejoinKind::ResetPage(leaf, _) | RejoinKind::ResetEnd(leaf)) =
            rejoin.kind
        else {
            return self.merge_state((partition, state), rejoin, rewrite, entities);
        };
        if PartitionSet::USER.contains(partition) {
            return self.reset_user_data((partition, state), leaf, rejoin, rewrite, entities);
        }
        self.reset((partition, state), leaf, rejoin, rewrite, entities)?;
        Ok(true)
    }

    fn merge_state(
        &mut self,
        (partition, state): (PartitionId, &mut PartitionState),
        rejoin: &Rejoin,
        rewrite: CellRewrite,
        entities: &[EntityCells],
    ) -> Result<bool, StoreError> {
        let ours = state.clone();
        self.claim(partition, state, &rejoin.vector)?;
        let mut changed = raise_frontier(state, &rejoin.frontier);
        changed |= self.merge_all(partition, &ours, state, entities, None)?;
        if let RewriteKind::ClockRepair(_, latest) = rewrite.kind
            && state.frontier.rank.time() > latest
        {
            Arc::make_mut(&mut state.frontier).rank = Rank::at(rewrite.time);
            changed = true;
        }
        let mut allocator = DotAllocator::new(rewrite.replica, state.vector.get(rewrite.replica));
        let their_cells: BTreeMap<_, _> = rejoin
            .stored
            .iter()
            .map(|stored| (&stored.0, &stored.1))
            .collect();
        for id in self.ids(partition)? {
            // A rejoin finds deletions that were garbage-collected. If a collection retains its
            // deletions for ever, or does not replicate them, the usual merge is enough.
            let needs_rejoin = match id.collection().rules().deletions {
                Deletions::RetainedForever => false,
                Deletions::Local => matches!(rewrite.kind, RewriteKind::ClockRepair(..)),
                Deletions::Passing | Deletions::Remembered => true,
            };
            if !needs_rejoin {
                continue;
            }
            let stored = self.load(partition, &id)?;
            let mut entity = stored.entity.clone();
            let theirs = their_cells.get(&id).copied().into_iter().flatten();
            let comparison = Comparison {
                rejoin,
                theirs: theirs.copied().collect(),
                ours: &ours,
            };
            match rewrite.kind {
                RewriteKind::DropOnly => comparison.drop_collected(&mut entity),
                RewriteKind::ClockRepair(earliest, latest) => {
                    replace_wrong_times(
                        &mut entity,
                        &mut allocator,
                        (earliest, latest),
                        rewrite.time,
                    )?;
                }
                RewriteKind::Rejoin { now } | RewriteKind::RaisingRejoin { now } => {
                    comparison.merge_entity(&id, &mut entity, &mut allocator, rewrite, now)?;
                }
            }
            if entity != stored.entity {
                let old = PreviousRows::new(&id, &stored, self);
                state.advance(rewrite.replica, allocator.last.seq);
                self.replace(partition, state, &id, &old, &entity)?;
                changed = true;
            }
        }
        self.observe(allocator.latest);
        Ok(changed)
    }
}

/// The facts about one entity on both nodes.
pub(super) struct Comparison<'a> {
    pub(super) rejoin: &'a Rejoin,
    /// The cells that the peer has.
    pub(super) theirs: BTreeSet<CellName>,
    /// Our partition before the rejoin.
    pub(super) ours: &'a PartitionState,
}

impl Comparison<'_> {
    /// Returns a time after all cells of the entity that the two nodes may have collected.
    fn min_time(&self, id: &EntityId, after_frontiers: Timestamp, now: Timestamp) -> Timestamp {
        let has_collected = !self.rejoin.frontier.is_empty() || !self.ours.frontier.is_empty();
        if has_collected && !id.collection().raises_frontier_time() {
            now
        } else {
            after_frontiers
        }
    }

    pub(super) fn merge_entity(
        &self,
        id: &EntityId,
        entity: &mut Entity,
        allocator: &mut DotAllocator,
        rewrite: CellRewrite,
        now: Timestamp,
    ) -> Result<(), StoreError> {
        let rejoin = self.rejoin;
        let ours = self.ours;
        let includes_our_side = rejoin.rewrites_others
            || (rejoin.returning && is_gone_here(entity, &self.theirs, &ours.vector));
        let collected = &rejoin.frontier.vector;
        let is_collected = self.theirs.is_empty() && !collected.is_empty();
        let once_had = Side {
            has_seen: &|_, cell| rejoin.vector.covers(cell.dot),
            collected,
            min_time: self.min_time(id, rewrite.time, now),
            keeps_times: rewrite.kind.keeps_time_of(id),
        };
        let is_revived = is_collected
            && id.collection().is_of_users()
            && once_had.revive_collected_map(entity, allocator)?;
        self.drop_collected(entity);
        if !is_revived {
            let their_side = Side {
                has_seen: &|key, cell| self.is_theirs(key, cell),
                ..once_had
            };
            their_side.prepare_unseen_edits(entity, allocator)?;
        }
        if includes_our_side {
            let our_side = Side {
                has_seen: &|_, cell| ours.vector.covers(cell.dot),
                collected: &ours.frontier.vector,
                ..once_had
            };
            our_side.prepare_unseen_edits(entity, allocator)?;
        }
        Ok(())
    }

    /// Drops the cells that the peer's vector covers and the peer does not have.
    fn drop_collected(&self, entity: &mut Entity) {
        entity
            .retain(|key, cell| !self.rejoin.vector.covers(cell.dot) || self.is_theirs(key, cell));
    }

    fn is_theirs(&self, key: &FieldKey, cell: &Cell) -> bool {
        self.theirs.contains(&CellName::new(key, cell))
    }
}

/// Returns true if the peer still has a cell that this node has garbage-collected: our vector
/// covers the cell, but we have neither the cell nor a replacement.
///
/// This happens in a network partition, when our side collects without the nodes that evicted us.
/// The caller then rewrites cells for the peer's edits too, so that both sides get the same data.
fn is_gone_here(entity: &Entity, theirs: &BTreeSet<CellName>, ours: &VersionVector) -> bool {
    let fields: BTreeMap<_, _> = entity
        .fields()
        .map(|(key, field)| {
            (
                CellName::new(key, field.winner()).field_hash(),
                (key, field),
            )
        })
        .collect();
    let is_stored_or_replaced = |name: &CellName| {
        fields.get(&name.field_hash()).is_some_and(|(key, field)| {
            !matches!(key, FieldKey::Attribute(_))
                || field
                    .cells()
                    .any(|cell| cell.dot == name.dot || cell.seen.covers(name.dot))
        })
    };
    let mut covered = theirs.iter().filter(|name| ours.covers(name.dot));
    covered.any(|name| {
        !is_stored_or_replaced(name) && !entity.clearings().any(|dots| dots.covers(name.dot))
    })
}
