//! Deadlines that many entities share, such as the members of a set.
//!
//! Each value names only its generation. One further entity has the deadlines, so a change of a
//! lifetime writes no value.
//!
//! | attribute of that entity | content |
//! |---|---|
//! | `lifetimes` | the deadlines. A generation without one does not expire |
//! | `vacated` | a writer has removed the last value, so the deadlines may be unused |
//! | `unused` | a clean-up has found no value with a deadline |
//!
//! Invariant: the deadlines are removed only after `unused` is causally stable. Then every replica
//! has the removals of the values, and joins none of their generations any more.

use std::collections::BTreeSet;

use super::{
    Deadline, Generation, GenerationId, OrMapView,
    keys::{content, lifetimes_key},
    lifetimes::Lifetimes,
    part::Content,
};
use crate::raw::{Cell, Dot, Entity, FieldCell, FieldKey, Timestamp, Value, VersionVector};

const VACATED: &str = "vacated";
const UNUSED: &str = "unused";
/// The deadline of a generation whose values a clean-up has removed.
const CLEANED: Deadline = Deadline::At(0);

impl GenerationId {
    /// Returns the generation that the write `dot` begins at `time`.
    #[must_use]
    pub fn new(dot: Dot, time: Timestamp) -> Self {
        let origin = dot.replica.into();
        Self { time, origin }
    }

    /// Returns the generation of a cell; `None` if the cell has no value.
    #[must_use]
    pub const fn from_cell(cell: &Cell) -> Option<Self> {
        let Some(Content::Value(generation, _)) = content(cell) else {
            return None;
        };
        Some(generation.id)
    }

    /// Returns a value that belongs to this generation. [`SharedLifetimes`] has its deadline.
    #[must_use]
    pub fn value(self, bytes: Vec<u8>) -> Value {
        Content::Value(self.without_deadline(), bytes.into()).into()
    }

    const fn without_deadline(self) -> Generation {
        Generation {
            deadline: Deadline::Never,
            id: self,
        }
    }
}

/// The deadlines of generations whose values are in other entities.
#[derive(Clone, Debug, Default)]
pub struct SharedLifetimes {
    entity: Entity,
    lifetimes: Lifetimes,
}

impl SharedLifetimes {
    /// Reads the deadlines in `entity`.
    #[must_use]
    pub fn new(entity: Entity) -> Self {
        let mut lifetimes = Lifetimes::default();
        for cell in entity.cells_of(&lifetimes_key()) {
            if let Some(Content::Lifetimes(more)) = content(cell) {
                lifetimes.merge(more);
            }
        }
        Self { entity, lifetimes }
    }

    /// Returns the deadline of a generation.
    #[must_use]
    pub fn deadline(&self, generation: GenerationId) -> Deadline {
        let generation = generation.without_deadline();
        self.lifetimes.resolve(generation).deadline
    }

    /// Returns true if a generation has not expired at `now_ms`.
    #[must_use]
    pub fn is_live(&self, generation: GenerationId, now_ms: u64) -> bool {
        self.deadline(generation) > Deadline::At(now_ms)
    }

    /// Returns true if nobody can renew a generation any more. [`OrMapView::clean_up`] explains
    /// `stable` and `before_ms`.
    #[must_use]
    pub fn has_ended(&self, id: GenerationId, stable: &VersionVector, before_ms: u64) -> bool {
        !self.is_live(id, before_ms) && self.lifetimes.is_stable(id, stable)
    }

    /// Returns the cells of a write that sets the deadline of the generations that have values
    /// (`in_use`) and are live at `now_ms`.
    #[must_use]
    pub fn expire(
        &self,
        in_use: &BTreeSet<GenerationId>,
        deadline: Deadline,
        now_ms: u64,
        (dot, time): (Dot, Timestamp),
    ) -> Vec<FieldCell> {
        let mut lifetimes = self.lifetimes.clone();
        for id in in_use.iter().filter(|id| self.is_live(**id, now_ms)) {
            lifetimes.set(*id, deadline.max(Deadline::At(1)), dot);
        }
        lifetimes.compact(in_use);
        self.write(Some(lifetimes), None, (dot, time))
    }

    /// Returns the cells of a write that follows the removal of the last value. Without it, the
    /// deadlines would stay until they have passed.
    #[must_use]
    pub fn vacate(&self, (dot, time): (Dot, Timestamp)) -> Vec<FieldCell> {
        if !self.has(&lifetimes_key()) {
            return Vec::new();
        }
        self.write(None, Some(VACATED), (dot, time))
    }

    /// Returns the times from which there is something to clean up (milliseconds since 1970).
    #[must_use]
    pub fn clean_up_times(&self) -> BTreeSet<u64> {
        let deadlines = self.lifetimes.deadlines().into_values();
        let deadlines = deadlines.filter(|deadline| *deadline != CLEANED);
        let mut times: BTreeSet<u64> = deadlines.filter_map(Deadline::unix_ms).collect();
        let needs_check = times.is_empty() || self.has(&flag(VACATED)) || self.has(&flag(UNUSED));
        if needs_check && self.entity.is_visible() {
            let written = self.entity.cells().map(|(_, cell)| cell.rank.time());
            times.extend(written.max().map(Timestamp::unix_ms));
        }
        times
    }

    /// Returns the cells of the next step of a clean-up. It follows the removal of the values whose
    /// generations [have ended](Self::has_ended). `in_use` are the generations of the other values.
    #[must_use]
    pub fn clean_up(
        &self,
        in_use: &BTreeSet<GenerationId>,
        (stable, before_ms): (&VersionVector, u64),
        (dot, time): (Dot, Timestamp),
    ) -> Vec<FieldCell> {
        if in_use
            .iter()
            .all(|id| self.deadline(*id) == Deadline::Never)
        {
            return self.remove_unused(stable, (dot, time));
        }
        let mut lifetimes = self.lifetimes.clone();
        let deadlines = self.lifetimes.deadlines();
        for (id, deadline) in &deadlines {
            let has_ended = self.has_ended(*id, stable, before_ms) && !in_use.contains(id);
            if has_ended && *deadline != CLEANED {
                lifetimes.set(*id, CLEANED, dot);
            }
        }
        // A deadline that only a summary has is not among the times of the clean-up.
        for id in in_use.iter().filter(|id| !deadlines.contains_key(id)) {
            if let deadline @ Deadline::At(_) = self.deadline(*id) {
                lifetimes.set(*id, deadline, dot);
            }
        }
        let changed = (lifetimes != self.lifetimes).then_some(lifetimes);
        self.write(changed, None, (dot, time))
    }

    fn remove_unused(
        &self,
        stable: &VersionVector,
        (dot, time): (Dot, Timestamp),
    ) -> Vec<FieldCell> {
        let is_stable = self.entity.cells().all(|(_, cell)| stable.covers(cell.dot));
        if !is_stable || !self.entity.is_visible() {
            return Vec::new();
        }
        if self.has(&flag(VACATED)) || !self.has(&flag(UNUSED)) {
            return self.write(None, Some(UNUSED), (dot, time));
        }
        let map = OrMapView::new(&self.entity);
        let mut write = map.write(dot, time, 0);
        write.replace(lifetimes_key(), Value::Tombstone);
        write.replace(flag(UNUSED), Value::Tombstone);
        write.finish()
    }

    /// Stores `lifetimes` if they are given, sets the flag `raised`, and removes the other flags.
    fn write(
        &self,
        lifetimes: Option<Lifetimes>,
        raised: Option<&str>,
        (dot, time): (Dot, Timestamp),
    ) -> Vec<FieldCell> {
        let map = OrMapView::new(&self.entity);
        let mut write = map.write(dot, time, 0);
        if let Some(lifetimes) = lifetimes {
            let value = Content::Lifetimes(Box::new(lifetimes)).into();
            write.replace(lifetimes_key(), value);
        }
        for name in [VACATED, UNUSED] {
            if raised == Some(name) {
                write.replace(flag(name), Value::Bytes(Vec::new()));
            } else if self.has(&flag(name)) {
                write.replace(flag(name), Value::Tombstone);
            }
        }
        write.finish()
    }

    fn has(&self, key: &FieldKey) -> bool {
        let mut cells = self.entity.cells_of(key);
        cells.any(|cell| cell.value != Value::Tombstone)
    }
}

fn flag(name: &str) -> FieldKey {
    FieldKey::Attribute(name.into())
}
