//! A hub takes writes from the bundle of an evicted leaf, and does the leaf's part of a rejoin.
//!
//! The leaf may no longer exist, so it cannot rejoin itself. Garbage collection has not waited for
//! its writes. So the hub merges them, and then compares each changed entity with its own earlier
//! copy, as the leaf would have done. The writes of `unseen_edits` get dots of the hub.
//!
//! The hub takes only the leaf's own cells of user data. It claims the leaf's entries of the vector
//! if it has all other writes that the leaf had. So nothing changes if the file is imported again,
//! or the leaf returns after all.

use std::slice;

use grapevine_model::{
    CellName, CellRewrite, Deletions, EntityCells, PartitionId, PartitionState, Rejoin, RewriteKind,
};

use super::{WriteBatch, rejoin::Comparison, replace::PreviousRows, rewrite::DotAllocator};
use crate::StoreError;

impl WriteBatch<'_> {
    /// Merges `entities`, the copies of the leaf. Returns true if anything changed.
    pub(super) fn rejoin_on_behalf(
        &mut self,
        (partition, state): (PartitionId, &mut PartitionState),
        rewrite: CellRewrite,
        entities: &[EntityCells],
    ) -> Result<bool, StoreError> {
        let before = state.clone();
        let hub = Rejoin {
            vector: before.vector.clone(),
            frontier: before.frontier.as_ref().clone(),
            ..Rejoin::default()
        };
        let mut allocator = DotAllocator::new(rewrite.replica, state.vector.get(rewrite.replica));
        let mut changed = false;
        for copy in entities {
            let id = &copy.id;
            let at_hub = self.load(partition, id)?.entity;
            if !self.merge_all(partition, &before, state, slice::from_ref(copy), None)? {
                continue;
            }
            changed = true;
            let (
                RewriteKind::Rejoin { now } | RewriteKind::RaisingRejoin { now },
                Deletions::Passing | Deletions::Remembered,
            ) = (rewrite.kind, id.collection().rules().deletions)
            else {
                continue;
            };
            let stored = self.load(partition, id)?;
            let mut entity = stored.entity.clone();
            if at_hub.is_empty() {
                // The hub has collected the entity, so only the leaf knows what it has edited. The
                // comparison drops these old cells, or writes them again.
                entity.merge_under(copy.fence.as_ref(), copy.cells.iter().cloned());
            }
            let comparison = Comparison {
                rejoin: &hub,
                theirs: CellName::all(&at_hub).into_iter().collect(),
                ours: &before,
            };
            comparison.merge_entity(id, &mut entity, &mut allocator, rewrite, now)?;
            if entity != stored.entity {
                let old = PreviousRows::new(id, &stored, self);
                state.advance(rewrite.replica, allocator.last.seq);
                self.replace(partition, state, id, &old, &entity)?;
            }
        }
        self.observe(allocator.latest);
        Ok(changed)
    }
}
