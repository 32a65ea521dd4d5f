//! Rejoin: this node takes over the whole state of a partition from a peer, because one of the two
//! nodes has garbage-collected writes that the other has never received.
//!
//! The peer's cells were merged before. If the peer's vector covers a cell but the peer does not
//! have it, the cell was replaced or garbage-collected there, and is dropped here. Cells that only
//! one side has are rewritten, with the next dots of our replica and new times. Otherwise a third
//! member could still hold a tombstone that one of the two has garbage-collected, and an edit that
//! nobody has deleted would lose there and win here. Hidden entities, removals and counters are not
//! rewritten: they have no time that could lose wrongly.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::{
    CausalContext, Cell, Dot, Entity, Field, FieldCell, FieldKey, LwwMap, MergeRule, Rank,
    ReplicaId, Seq, Timestamp, Value, VersionVector,
};
use grapevine_model::{
    CellName, EntityCells, EntityId, Frontier, PartitionId, PartitionState, Rejoin,
};

use super::{WriteBatch, frontier::raise_frontier, replace::PreviousRows};
use crate::{Rows, StoreError};

/// Issues dots and times, each once.
#[derive(Debug)]
pub(super) struct DotAllocator {
    replica: ReplicaId,
    last: Seq,
    /// The greatest time that was issued; `None` before the first.
    latest: Option<Timestamp>,
    next: Timestamp,
}

impl DotAllocator {
    /// Starts after the sequence number `last` of `replica`, with the time `first`.
    pub(super) const fn new(replica: ReplicaId, last: Seq, first: Timestamp) -> Self {
        Self {
            replica,
            last,
            latest: None,
            next: first,
        }
    }

    fn next(&mut self) -> Result<(Dot, Timestamp), StoreError> {
        let time = self.next;
        let after = time.as_u64().checked_add(1).ok_or(StoreError::Exhausted)?;
        let dot = self.next_from(time)?;
        self.next = Timestamp::from_u64(after);
        Ok((dot, time))
    }

    /// Issues a dot for a write that keeps its own `time`.
    fn next_from(&mut self, time: Timestamp) -> Result<Dot, StoreError> {
        self.last = self.last.next().ok_or(StoreError::Exhausted)?;
        self.latest = self.latest.max(Some(time));
        Ok(Dot::new(self.replica, self.last))
    }
}

/// The rule for the times of rewritten cells.
#[derive(Clone, Copy, Debug)]
pub(super) enum TimePolicy<'a> {
    /// The time stays, but is raised above every garbage-collected time: another node may still
    /// hold a tombstone that is gone here and would win over the old time. It is not raised
    /// further, so that writes that were acknowledged in the meantime still win.
    Raised,
    /// Like [`Self::Raised`], but in these fields the time is at least the given one.
    Above(&'a BTreeMap<FieldKey, Timestamp>),
    /// The time was wrong and is replaced by a new one.
    Replaced,
}

/// Rewrites the timed cells of `entity` that `chosen` selects, in the order of their ranks, so that
/// the same cell still wins. With `collected`, the first rewritten cell also clears everything that
/// `collected` covers.
///
/// A causal context keeps only the highest write of each replica. So a cell that has seen a
/// rewritten cell also claims to have seen all earlier writes to the field by its old and its new
/// writer. Law: therefore the rewritten cells of a field share one causal context, which includes
/// everything that any of them had seen, and none of the old cells stays beside them.
pub(super) fn reissue(
    entity: &mut Entity,
    allocator: &mut DotAllocator,
    times: &TimePolicy<'_>,
    collected: Option<&VersionVector>,
    chosen: impl Fn(&FieldKey, &Cell) -> bool,
) -> Result<bool, StoreError> {
    let mut old: Vec<(FieldKey, Cell, CausalContext)> = Vec::new();
    for (field, cells) in entity.fields().filter(|(field, _)| field.is_timed()) {
        let (cells, seen) = cells_to_rewrite(field, cells, allocator.replica, &chosen);
        let cells = cells.into_iter();
        old.extend(cells.map(|cell| (field.clone(), cell, seen.clone())));
    }
    old.sort_by(|(a, left, _), (b, right, _)| {
        (left.rank, left.dot, a).cmp(&(right.rank, right.dot, b))
    });
    let mut first = None;
    for (field, cell, seen) in &old {
        let (dot, time) = match times {
            TimePolicy::Raised => {
                let time = least_winning_time(field, cell)?.max(allocator.next);
                (allocator.next_from(time)?, time)
            }
            TimePolicy::Above(least) => {
                let least = least.get(field).copied().unwrap_or(Timestamp::ZERO);
                let time = least_winning_time(field, cell)?
                    .max(allocator.next)
                    .max(least);
                (allocator.next_from(time)?, time)
            }
            TimePolicy::Replaced => allocator.next()?,
        };
        first.get_or_insert(dot);
        let mut seen = seen.clone();
        if matches!(field, FieldKey::Attribute(_)) {
            seen.insert(cell.dot);
        }
        entity.retain(|key, stored| key != field || stored.dot != cell.dot);
        entity.merge_cell(FieldCell {
            field: field.clone(),
            cell: Cell {
                rank: Rank::at(time),
                dot,
                seen,
                value: cell.value.clone(),
            },
        });
    }
    if let (Some(dot), Some(collected)) = (first, collected) {
        let clearing = LwwMap::new(entity).clearing(collected, dot);
        entity.merge_cell(clearing);
    }
    Ok(!old.is_empty())
}

/// Selects the cells of a field that `replica` rewrites, and returns them with their common causal
/// context. If `chosen` selects any, the earlier cells of their writers and of `replica` are
/// rewritten too, and earlier markers go into the causal context.
fn cells_to_rewrite(
    field: &FieldKey,
    stored: &Field,
    replica: ReplicaId,
    chosen: impl Fn(&FieldKey, &Cell) -> bool,
) -> (Vec<Cell>, CausalContext) {
    let mut seen = CausalContext::default();
    let (mut cells, mut rest): (Vec<&Cell>, Vec<&Cell>) = stored
        .cells()
        .partition(|cell| !cell.is_marker() && chosen(field, cell));
    if cells.is_empty() || field.rule() != MergeRule::LatestWithMemory {
        return (cells.into_iter().cloned().collect(), seen);
    }
    // The writers of the added cells can have earlier cells too, so this repeats until no cell is
    // added.
    loop {
        let is_claimed = |cell: &Cell| {
            let earlier = |other: &&Cell| {
                other.dot.replica == cell.dot.replica && other.dot.seq > cell.dot.seq
            };
            cell.dot.replica == replica || cells.iter().any(earlier)
        };
        let (claimed, others): (Vec<&Cell>, Vec<&Cell>) =
            rest.into_iter().partition(|cell| is_claimed(cell));
        if claimed.is_empty() {
            break;
        }
        rest = others;
        let (markers, earlier): (Vec<&Cell>, Vec<&Cell>) =
            claimed.into_iter().partition(|cell| cell.is_marker());
        for marker in markers {
            seen.insert(marker.dot);
            seen.merge(&marker.seen);
        }
        cells.extend(earlier);
    }
    for cell in &cells {
        seen.merge(&cell.seen);
    }
    (cells.into_iter().cloned().collect(), seen)
}

/// Returns the least time with which the rewritten `cell` replaces its old version on every node. A
/// cell of an attribute replaces the old version by its causal context, so it can keep its time.
fn least_winning_time(field: &FieldKey, cell: &Cell) -> Result<Timestamp, StoreError> {
    let time = cell.rank.time();
    if matches!(field, FieldKey::Attribute(_)) {
        return Ok(time);
    }
    let next = time.as_u64().checked_add(1).ok_or(StoreError::Exhausted)?;
    Ok(Timestamp::from_u64(next))
}

impl<R: Rows + ?Sized> WriteBatch<'_, R> {
    /// Takes over a peer's state of a partition. Returns true if anything changed.
    pub(super) fn rejoin(
        &mut self,
        partition: PartitionId,
        state: &mut PartitionState,
        rejoin: &Rejoin,
        deletions: &[EntityCells],
    ) -> Result<bool, StoreError> {
        let issue = rejoin.issue.ok_or(StoreError::NotIssued)?;
        let ours = state.vector.clone();
        self.claim(partition, state, &rejoin.vector)?;
        let mut changed = raise_frontier(state, &rejoin.frontier);
        let last = state.vector.get(issue.replica);
        let mut allocator = DotAllocator::new(issue.replica, last, issue.time);
        let their_cells: BTreeMap<&EntityId, BTreeSet<CellName>> = rejoin
            .stored
            .iter()
            .map(|(id, names)| (id, names.iter().copied().collect()))
            .collect();
        let nothing = BTreeSet::new();
        if let Some((_, latest)) = issue.outside
            && state.frontier.rank.time() > latest
        {
            let mut frontier = Frontier::clone(&state.frontier);
            frontier.rank = Rank::at(issue.time);
            state.frontier = Arc::new(frontier);
            changed = true;
        }
        let deletions: BTreeMap<&EntityId, &[FieldCell]> = deletions
            .iter()
            .map(|entity| (&entity.id, entity.cells.as_slice()))
            .collect();
        let mut ids: BTreeSet<EntityId> = self.ids(partition)?.into_iter().collect();
        ids.extend(deletions.keys().copied().cloned());
        for id in ids {
            // Nothing of such a collection was garbage-collected, so the usual merge is enough.
            if id.collection().rules().deletions.are_retained_forever() {
                continue;
            }
            let stored = match self.load(partition, &id) {
                Ok(stored) => stored,
                // The row is damaged. Repair handles it later.
                Err(StoreError::Row { .. }) => continue,
                Err(error) => return Err(error),
            };
            let old = PreviousRows::new(&id, &stored, self.schema);
            let mut entity = stored.entity.clone();
            if let Some(bounds) = issue.outside {
                replace_wrong_times(&mut entity, &mut allocator, bounds)?;
            } else {
                let theirs = their_cells.get(&id).unwrap_or(&nothing);
                let refreshes_theirs = rejoin.refresh_theirs
                    || (rejoin.returning && is_gone_here(&entity, theirs, &ours));
                let sides = Sides {
                    rejoin,
                    theirs,
                    ours: &ours,
                    refreshes_theirs,
                };
                let frontier = &state.frontier.vector;
                if rejoin.returning {
                    let deletions = deletions.get(&id).copied();
                    let deletions = deletions.filter(|_| entity.fence().is_none());
                    let deletions = deletions.unwrap_or_default();
                    sides.merge_entity_of_evicted(
                        &mut entity,
                        deletions,
                        &mut allocator,
                        frontier,
                    )?;
                } else {
                    sides.merge_entity(&mut entity, &mut allocator, frontier)?;
                }
            }
            if entity == stored.entity {
                continue;
            }
            state.advance(issue.replica, allocator.last);
            self.replace(partition, state, &id, &old, &entity)?;
            changed = true;
        }
        if let Some(time) = allocator.latest {
            self.observe(time);
        }
        Ok(changed)
    }
}

/// Rewrites the cells with a time outside the bounds. An entity that was hidden stays hidden.
fn replace_wrong_times(
    entity: &mut Entity,
    allocator: &mut DotAllocator,
    (earliest, latest): (Timestamp, Timestamp),
) -> Result<(), StoreError> {
    let was_visible = entity.is_visible();
    reissue(entity, allocator, &TimePolicy::Replaced, None, |_, cell| {
        cell.rank.time() < earliest || cell.rank.time() > latest
    })?;
    if !was_visible && entity.is_visible() {
        let (dot, _) = allocator.next()?;
        for cell in LwwMap::new(entity).remove(dot) {
            entity.merge_cell(cell);
        }
    }
    Ok(())
}

/// Returns true if another node may have hidden values of the entity, so that a rejoin must clear
/// them. An observed-remove map hides none. A clearing would harm it: it could remove the winner of
/// its register, and leave the loser on another node.
pub(super) fn can_hide_values(entity: &Entity) -> bool {
    entity.cells().any(|(key, _)| key.attribute().is_some())
        && !entity
            .cells()
            .any(|(_, cell)| matches!(cell.value, Value::Part(_)))
}

/// The facts about one entity on both nodes.
pub(super) struct Sides<'a> {
    pub(super) rejoin: &'a Rejoin,
    /// The cells that the peer has.
    pub(super) theirs: &'a BTreeSet<CellName>,
    /// Our vector before the rejoin.
    pub(super) ours: &'a VersionVector,
    /// Whether cells that only the peer has are rewritten too, because the peer may not know what
    /// we have garbage-collected.
    pub(super) refreshes_theirs: bool,
}

/// Returns true if we had received a cell that the peer still has, and the cell is gone here
/// without a replacement. An evicted node may have garbage-collected it together with other nodes
/// on its side of a network partition, but without the nodes that evicted it. A cell from the other
/// side must not bring it back, and the nodes must end with the same data.
fn is_gone_here(entity: &Entity, theirs: &BTreeSet<CellName>, ours: &VersionVector) -> bool {
    let is_stored_or_replaced = |name: &CellName| {
        let mut fields = entity.fields().filter(|(key, _)| name.is_of(key));
        fields.any(|(key, field)| {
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

impl Sides<'_> {
    fn merge_entity(
        &self,
        entity: &mut Entity,
        allocator: &mut DotAllocator,
        frontier: &VersionVector,
    ) -> Result<(), StoreError> {
        let we_had_none = entity.dots().iter().all(|dot| !self.ours.covers(*dot));
        self.drop_collected(entity);
        if !entity.is_visible() {
            return Ok(());
        }
        let one_holds_none = self.theirs.is_empty() || (self.refreshes_theirs && we_had_none);
        let clears = one_holds_none && !frontier.is_empty() && can_hide_values(entity);
        if clears {
            // The clearing could cover some cells by chance. All cells are rewritten, so that the
            // result does not depend on which node still has the old ones.
            reissue(
                entity,
                allocator,
                &TimePolicy::Raised,
                Some(frontier),
                |_, _| true,
            )?;
            return Ok(());
        }
        // A cell that now loses to an unchanged cell would win with a new time, so it is not
        // rewritten.
        let winning: BTreeSet<FieldKey> = entity
            .fields()
            .filter(|(key, field)| self.is_one_sided(key, field.winner()))
            .map(|(key, _)| key.clone())
            .collect();
        reissue(entity, allocator, &TimePolicy::Raised, None, |key, cell| {
            winning.contains(key) && self.is_one_sided(key, cell)
        })?;
        Ok(())
    }

    /// Drops the cells that the peer's vector covers and the peer does not have.
    pub(super) fn drop_collected(&self, entity: &mut Entity) {
        entity
            .retain(|key, cell| !self.rejoin.vector.covers(cell.dot) || self.is_theirs(key, cell));
    }

    /// Returns true if the peer has the cell.
    pub(super) fn is_theirs(&self, key: &FieldKey, cell: &Cell) -> bool {
        self.theirs.contains(&CellName::new(key, cell))
    }

    /// Returns true if the cell must be rewritten: only we have it, or only the peer has it and the
    /// peer does not know our GC frontier.
    pub(super) fn is_one_sided(&self, key: &FieldKey, cell: &Cell) -> bool {
        let dot = cell.dot;
        if self.is_theirs(key, cell) {
            self.refreshes_theirs && !self.ours.covers(dot)
        } else {
            !self.rejoin.vector.covers(dot)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dot(replica: u8, seq: u64) -> Dot {
        Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(seq))
    }

    fn cell(dot: Dot, rank: u64, seen: &[Dot], value: Value) -> FieldCell {
        FieldCell {
            field: FieldKey::Attribute("note".to_owned()),
            cell: Cell {
                rank: Rank::new(rank),
                dot,
                seen: seen.iter().copied().collect(),
                value,
            },
        }
    }

    fn merged<'a>(cells: impl IntoIterator<Item = &'a FieldCell>) -> Entity {
        let mut entity = Entity::default();
        for cell in cells {
            entity.merge_cell(cell.clone());
        }
        entity
    }

    fn all_cells(entity: &Entity) -> Vec<FieldCell> {
        let cells = entity.cells().map(|(field, cell)| FieldCell {
            field: field.clone(),
            cell: cell.clone(),
        });
        cells.collect()
    }

    /// Rewrites the cell `chosen` under replica `by`, as a node does in a rejoin.
    fn rewritten(entity: &Entity, by: u8, chosen: Dot) -> Entity {
        let mut entity = entity.clone();
        let replica = ReplicaId::from_bytes([by; 16]);
        let mut allocator = DotAllocator::new(replica, Seq::new(10), Timestamp::from_u64(1));
        let is_chosen = |_: &FieldKey, cell: &Cell| cell.dot == chosen;
        reissue(
            &mut entity,
            &mut allocator,
            &TimePolicy::Raised,
            None,
            is_chosen,
        )
        .expect("few names are used");
        entity
    }

    /// A marker names conflicts that were trimmed. A later write of the same replica implies the
    /// marker. So a rewritten cell must contain the causal context of the marker, or the conflict
    /// would return on nodes where that cell arrives first.
    #[test]
    fn a_trimmed_conflict_stays_trimmed_after_a_rewrite() {
        let bytes = |byte| Value::Bytes(vec![byte]);
        let trimmed = cell(dot(1, 1), 10, &[], bytes(1));
        let visible = cell(dot(2, 1), 20, &[], bytes(2));
        let marker = cell(dot(3, 1), 0, &[dot(1, 1)], Value::Tombstone);
        for first in [3, 4] {
            let one = rewritten(&merged([&trimmed, &visible, &marker]), first, dot(2, 1));
            let latest = one.cells().map(|(_, cell)| cell.dot).max();
            let two = rewritten(&one, 5, latest.expect("the entity has cells"));
            let late: Vec<FieldCell> = [vec![trimmed.clone()], all_cells(&one), all_cells(&two)]
                .concat()
                .into_iter()
                .chain([marker.clone()])
                .collect();
            let early: Vec<FieldCell> = late.iter().rev().cloned().collect();
            assert_eq!(merged(&late), merged(&early), "by {first}");
            assert_eq!(all_cells(&merged(&late)).len(), all_cells(&two).len());
        }
    }

    /// Of two conflicts from one writer, only the later is chosen, and it is rewritten twice.
    #[test]
    fn an_earlier_conflict_of_the_same_writer_survives_rewrites() {
        let bytes = |byte| Value::Bytes(vec![byte]);
        let earlier = cell(dot(1, 1), 10, &[], bytes(1));
        let later = cell(dot(1, 2), 20, &[], bytes(2));
        let values = |entity: &Entity| -> BTreeSet<Vec<u8>> {
            let cells = entity.cells();
            cells
                .filter_map(|(_, cell)| cell.bytes().map(<[u8]>::to_vec))
                .collect()
        };
        let one = rewritten(&merged([&earlier, &later]), 3, dot(1, 2));
        assert_eq!(values(&one), BTreeSet::from([vec![1], vec![2]]));
        let latest = one.cells().map(|(_, cell)| cell.dot).max();
        let two = rewritten(&one, 4, latest.expect("the entity has cells"));
        assert_eq!(values(&two), values(&one));
    }
}
