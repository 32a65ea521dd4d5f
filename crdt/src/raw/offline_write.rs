//! Offline edits. A client, which is not a replica, makes the edit. The edit has its own time, and
//! a causal context that names what the client had seen. The replica that receives the edit creates
//! the dot.
//!
//! Law: the edit merges as if a replica had written it at that time. Its rank is above every cell
//! of its field that the writer had seen, but not above the latest time allowed. The edit does not
//! claim to have seen a cell that the writer had not seen. So an attribute shows one of the two and
//! keeps the other as a conflict. A register keeps no conflicts, so an edit of a register that
//! would lose is not written.
//!
//! The edit's *mark*, a hash of its name, is in the counter bits of its rank where there is room.
//! With the mark, a replica recognizes an edit that arrives twice, although two clocks never agree
//! on its time to the millisecond.

use crate::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, MergeRule, Rank, Timestamp, Value,
};

/// The greatest difference between the times that two replicas give to one edit. It covers clock
/// skew and network delay.
const SAME_EDIT_WITHIN_MS: u64 = 5 * 60 * 1_000;

/// An offline edit, and the entity that it changes.
///
/// ```
/// use grapevine_crdt::raw::{
///     CausalContext, Dot, Entity, FieldKey, OfflineWrite, Rank, ReplicaId, Seq, Timestamp, Value,
///     FieldOutcome,
/// };
///
/// let edit = OfflineWrite {
///     entity: &Entity::default(),
///     seen: &CausalContext::default(),
///     observed: Rank::default(),
///     edit_time: Timestamp::from_unix_ms(1_000),
///     latest: Timestamp::from_unix_ms(2_000),
///     mark: 7,
/// };
/// let dot = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1));
/// let title = FieldKey::Attribute("title".into());
/// let outcome = edit.decide(title, Value::Bytes(b"Captain".to_vec()), dot);
/// let FieldOutcome::Written(cell) = outcome else { panic!("no other cell competes") };
/// assert_eq!(cell.cell.rank.time().unix_ms(), 1_000);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct OfflineWrite<'a> {
    /// The entity as this replica holds it.
    pub entity: &'a Entity,
    /// The writes to the entity that the writer had seen.
    pub seen: &'a CausalContext,
    /// The greatest rank that the writer had seen in cells that `seen` does not cover.
    pub observed: Rank,
    /// The time of the edit, by the clock of this replica.
    pub edit_time: Timestamp,
    /// The upper limit of every rank: the time of the write that stores the edit.
    pub latest: Timestamp,
    /// A hash of the edit's name.
    pub mark: u16,
}

/// The result of an edit of one field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FieldOutcome<'a> {
    /// The edit is written as this cell, and it is shown.
    Written(FieldCell),
    /// The edit is written as the first cell, but the second, which the writer had not seen, is
    /// shown. The two are a conflict.
    Beaten(FieldCell, &'a Cell),
    /// The edit is already stored, or the field already has the same value.
    Unchanged,
    /// Nothing is written: this cell, which the writer had not seen, is later, and a register keeps
    /// no conflicts.
    Lost(&'a Cell),
}

impl<'a> OfflineWrite<'a> {
    /// Returns the rank of an edit of `field`.
    #[must_use]
    pub fn rank(&self, field: &FieldKey) -> Rank {
        let stored = self.entity.cells_of(field);
        let greatest = stored
            .filter(|cell| self.seen.covers(cell.dot))
            .map(|cell| cell.rank)
            .fold(self.observed, Rank::max);
        let least = greatest
            .get()
            .saturating_add(u64::from(greatest > Rank::default()));
        let latest = self.latest.as_u64();
        let marked = |ms: u64| Timestamp::from_unix_ms(ms).as_u64() | u64::from(self.mark);
        let edit_time = marked(self.edit_time.unix_ms());
        // The rank is later than the edit's time if the writer had seen something later, and
        // earlier if that time is in the future.
        let least_ms = Timestamp::from_u64(least).unix_ms();
        let first = if edit_time > latest {
            marked(self.latest.unix_ms().saturating_sub(1))
        } else {
            edit_time
        };
        let candidates = [first, marked(least_ms), marked(least_ms.saturating_add(1))];
        let fits = |rank: &u64| *rank >= least && *rank <= latest;
        let rank = candidates.into_iter().find(fits);
        Rank::new(rank.unwrap_or_else(|| edit_time.max(least).min(latest)))
    }

    /// Decides how the write `dot` sets `field`, a register or an attribute, to `value`. A
    /// tombstone deletes the field.
    #[must_use]
    pub fn decide(&self, field: FieldKey, value: Value, dot: Dot) -> FieldOutcome<'a> {
        let rank = self.rank(&field);
        // In a register, a delete also counts against an earlier value that has not arrived yet.
        let is_idempotent = value == Value::Tombstone && field.rule() != MergeRule::Latest;
        let stored = self.entity.field(&field);
        let Some(stored) = stored else {
            return if is_idempotent {
                FieldOutcome::Unchanged
            } else {
                FieldOutcome::Written(self.cell(field, rank, value, dot))
            };
        };
        if stored.cells().any(|cell| self.is_this(cell, &value)) {
            return FieldOutcome::Unchanged;
        }
        let winner = stored.winner();
        let removed = self.entity.removed().covers(winner.dot);
        if winner.value == value && (is_idempotent || (winner.rank >= rank && !removed)) {
            return FieldOutcome::Unchanged;
        }
        let written = self.cell(field, rank, value, dot);
        match (winner.beats(&written.cell), written.field.rule()) {
            (false, _) => FieldOutcome::Written(written),
            (true, MergeRule::LatestWithMemory) => FieldOutcome::Beaten(written, winner),
            (true, MergeRule::Latest | MergeRule::SingleWriterSlot) => FieldOutcome::Lost(winner),
        }
    }

    /// Removes the entity as the writer had seen it, by the write `dot`. Returns `None` if the
    /// writer had seen nothing of it. If no cell that the writer had seen is left, others have
    /// edited every field since, and the entity stays visible.
    #[must_use]
    pub fn remove(&self, dot: Dot) -> Option<FieldCell> {
        let cells = self
            .entity
            .cells()
            .filter(|(key, cell)| key.is_content() && self.seen.covers(cell.dot));
        let mut dots: CausalContext = cells.map(|(_, cell)| cell.dot).collect();
        if dots.is_empty() {
            dots.clone_from(self.seen);
        }
        let is_none = dots.is_empty();
        // The new removal replaces the earlier one of this replica, so it must cover everything
        // that the earlier one covered.
        dots.merge(&self.entity.removed());
        (!is_none).then(|| FieldCell::from_dots(FieldKey::Removal(dot.replica), dot, dots))
    }

    /// Returns true if the entity has a removal and the writer had seen every removal of it.
    #[must_use]
    pub fn knew_of_removal(&self) -> bool {
        let mut removals = self.removals().peekable();
        removals.peek().is_some() && removals.all(|dot| self.seen.covers(dot))
    }

    /// Returns true if `cell` is this edit from an earlier delivery.
    fn is_this(&self, cell: &Cell, value: &Value) -> bool {
        let counter = cell.rank.get() & u64::from(u16::MAX);
        let ms = cell.rank.time().unix_ms();
        // An edit can be ranked later than its own time, because of a cell that its writer had
        // seen.
        cell.value == *value
            && counter == u64::from(self.mark)
            && ms.saturating_add(SAME_EDIT_WITHIN_MS) >= self.edit_time.unix_ms()
    }

    fn cell(&self, field: FieldKey, rank: Rank, value: Value, dot: Dot) -> FieldCell {
        let mut seen = CausalContext::default();
        if matches!(field, FieldKey::Attribute(_)) {
            for cell in self.entity.cells_of(&field) {
                if self.seen.covers(cell.dot) {
                    seen.merge(&cell.seen);
                    seen.insert(cell.dot);
                }
            }
            for removal in self.removals().filter(|dot| self.seen.covers(*dot)) {
                seen.insert(removal);
            }
        }
        FieldCell::new(field, rank, dot, seen, value)
    }

    fn removals(&self) -> impl Iterator<Item = Dot> + use<'a> {
        self.entity.removals().map(|(cell, _)| cell.dot)
    }
}
