//! Writes cells again under new dots, for a rejoin or for the repair of a clock.
//!
//! Law: a rewritten cell replaces its old version on every node.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, Field, FieldCell, FieldKey, LwwMapView, MergeRule, Rank,
    ReplicaId, Seq, Timestamp,
};

use crate::StoreError;

/// Issues the next dots of a replica.
#[derive(Debug)]
pub(super) struct DotAllocator {
    /// The last dot that is in use.
    pub(super) last: Dot,
    /// The greatest time of a rewritten cell.
    pub(super) latest: Timestamp,
}

impl DotAllocator {
    /// Starts after the sequence number `last` of `replica`.
    pub(super) const fn new(replica: ReplicaId, last: Seq) -> Self {
        Self {
            last: Dot::new(replica, last),
            latest: Timestamp::ZERO,
        }
    }

    pub(super) fn next_dot(&mut self) -> Result<Dot, StoreError> {
        self.last.seq = self.last.seq.next().ok_or(StoreError::Exhausted)?;
        Ok(self.last)
    }
}

/// The rule for the times of rewritten cells.
#[derive(Clone, Copy, Debug)]
pub(super) enum TimePolicy {
    /// The time stays, unless it is earlier than this one.
    AtLeast(Timestamp),
    /// The time was wrong. The cells get new times from this one on, each one tick later.
    Replaced(Timestamp),
}

impl TimePolicy {
    /// The time stays.
    pub(super) const SAME: Self = Self::AtLeast(Timestamp::ZERO);
}

/// Rewrites the timed cells of `entity` that `chosen` selects, in the order of their ranks, so that
/// the same cell still wins.
///
/// A causal context keeps only the highest write of each replica. So a cell that has seen a
/// rewritten cell also claims to have seen all earlier writes to the field by its old and its new
/// writer. Law: therefore the rewritten cells of a field share one causal context, which includes
/// everything that any of them had seen, and none of the old cells stays beside them.
pub(super) fn rewrite(
    entity: &mut Entity,
    allocator: &mut DotAllocator,
    times: TimePolicy,
    chosen: &dyn Fn(&FieldKey, &Cell) -> bool,
) -> Result<(), StoreError> {
    let mut old: Vec<(FieldKey, Cell, CausalContext)> = Vec::new();
    for (field, cells) in entity.fields().filter(|(field, _)| field.is_timed()) {
        let (cells, seen) = cells_to_rewrite(field, cells, allocator.last.replica, chosen);
        let cells = cells.into_iter();
        old.extend(cells.map(|cell| (field.clone(), cell, seen.clone())));
    }
    old.sort_by(|(a, left, _), (b, right, _)| {
        (left.rank, left.dot, a).cmp(&(right.rank, right.dot, b))
    });
    let replaced: BTreeSet<_> = old
        .iter()
        .map(|(field, cell, _)| (field, cell.dot))
        .collect();
    if !replaced.is_empty() {
        entity.retain(|key, stored| !replaced.contains(&(key, stored.dot)));
    }
    for (field, cell, mut seen) in old {
        // The new cell replaces the old one by its causal context, or in a register by its time.
        let min_time = if field.attribute().is_some() {
            seen.insert(cell.dot);
            cell.rank.time()
        } else {
            tick_after(cell.rank.time())?
        };
        let time = match times {
            TimePolicy::AtLeast(time) => time.max(min_time),
            TimePolicy::Replaced(first) => first.max(tick_after(allocator.latest)?),
        };
        allocator.latest = allocator.latest.max(time);
        let dot = allocator.next_dot()?;
        let value = Entity::rewritten_value(&field, &cell);
        entity.merge_cell(FieldCell::new(field, Rank::at(time), dot, seen, value));
    }
    Ok(())
}

/// Selects the cells of a field that `replica` rewrites, and returns them with their common causal
/// context. If `chosen` selects any, the earlier cells of their writers and of `replica` are
/// rewritten too, and earlier markers go into the causal context.
fn cells_to_rewrite(
    field: &FieldKey,
    stored: &Field,
    replica: ReplicaId,
    chosen: &dyn Fn(&FieldKey, &Cell) -> bool,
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

/// Returns the next time after `time`.
pub(super) fn tick_after(time: Timestamp) -> Result<Timestamp, StoreError> {
    let next = time.as_u64().checked_add(1).ok_or(StoreError::Exhausted)?;
    Ok(Timestamp::from_u64(next))
}

/// Gives the cells with a time outside the bounds new times from `first` on. An entity that was
/// hidden stays hidden.
pub(super) fn replace_wrong_times(
    entity: &mut Entity,
    allocator: &mut DotAllocator,
    (earliest, latest): (Timestamp, Timestamp),
    first: Timestamp,
) -> Result<(), StoreError> {
    let was_visible = entity.is_visible();
    rewrite(
        entity,
        allocator,
        TimePolicy::Replaced(first),
        &|_, cell| cell.rank.time() < earliest || cell.rank.time() > latest,
    )?;
    if !was_visible && entity.is_visible() {
        for cell in LwwMapView::new(entity).remove(allocator.next_dot()?) {
            entity.merge_cell(cell);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use grapevine_crdt::raw::Value;
    use grapevine_model::map::{Map, MapEdit, Patch};

    use super::*;

    fn dot(replica: u8, seq: u64) -> Dot {
        Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(seq))
    }

    fn cell(dot: Dot, rank: u64, seen: &[Dot], value: Value) -> FieldCell {
        FieldCell {
            field: FieldKey::Attribute("note".into()),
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
        let mut allocator = DotAllocator::new(replica, Seq::new(10));
        let is_chosen = |_: &FieldKey, cell: &Cell| cell.dot == chosen;
        rewrite(
            &mut entity,
            &mut allocator,
            TimePolicy::AtLeast(Timestamp::ZERO),
            &is_chosen,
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

    #[test]
    fn a_removed_member_of_a_replaced_object_stays_removed_after_a_rewrite() {
        let patched = |entity: &Entity, seq, patch| {
            let patch = Patch::from_json(serde_json::from_str(patch).expect("JSON"));
            let edit = MapEdit::new(entity, dot(1, seq), Timestamp::from_unix_ms(seq), seq);
            let cells = edit.patch(&patch.expect("a valid patch"));
            let mut entity = entity.clone();
            entity.merge_under(None, cells);
            entity
        };
        let before = patched(&Entity::default(), 1, r#"{"a":{"$replace":{"b":1}}}"#);
        let after = patched(&before, 2, r#"{"a":{"b":null}}"#);
        let fields = |entity: &Entity| Map::read(entity, 0).map(|map| map.to_json());
        // The node that rewrites the value may not have the removal yet.
        for known in [&before, &after] {
            let mut entity = rewritten(known, 2, dot(1, 1));
            entity.merge(&after);
            assert_eq!(fields(&entity), fields(&after));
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
