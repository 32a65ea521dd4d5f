//! Builds the cells that change a counter. Each function gets the dot and the time of its write.

use super::PnCounterView;
use crate::raw::{
    Deadline, Dot, FieldCell, Timestamp, Value,
    or_map::{Content, content},
};

/// The greatest distance from 0 to which a write can move a counter, in either direction.
/// Concurrent counts may add up to more. Then the counter shows the full sum, and can only be moved
/// back.
pub const MAX_COUNT: u64 = u64::MAX;
/// The maximum number of external writers that a replica accepts for one counter, since it was last
/// reset or deleted. Writers that other replicas accept at the same time are added to these.
pub const MAX_TALLIES: usize = 1_024;
/// The number of cancelled external counts at which each unknown writer replaces the oldest. They
/// are remembered, so that a repeated count does not count again.
pub const MAX_DELETED_TALLIES: usize = 8 * MAX_TALLIES;
/// The maximum length of the name of an external writer, in bytes.
pub const MAX_WRITER_BYTES: usize = 128;

/// The reason why a counter could not be changed. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CounterError {
    /// The counter would pass [`MAX_COUNT`] in one direction.
    OutOfRange,
    /// The counter already has [`MAX_TALLIES`] external writers.
    TooManyTallies,
}

impl core::fmt::Display for CounterError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::OutOfRange => write!(
                f,
                "overflow: the counter would leave the range from -{MAX_COUNT} to {MAX_COUNT}"
            ),
            Self::TooManyTallies => write!(
                f,
                "the counter has tallies of {MAX_TALLIES} writers, and takes no further ones"
            ),
        }
    }
}

impl core::error::Error for CounterError {}

impl PnCounterView<'_> {
    /// Adds `by`, which may be negative. With `expires_ms`, it also sets the deadline.
    ///
    /// # Errors
    /// [`CounterError::OutOfRange`] if the counter would overflow.
    pub fn add(
        &self,
        by: i128,
        expires_ms: Option<u64>,
        dot: Dot,
        time: Timestamp,
    ) -> Result<Vec<FieldCell>, CounterError> {
        self.check_range(by)?;
        let mut write = self.map.write(dot, time, self.now_ms);
        if !self.exists() {
            write.reset(expires_ms.into());
        } else if expires_ms.is_some() {
            write.expire(expires_ms.into());
        }
        Ok(write.add("", by).finish())
    }

    /// Raises the external count of `writer` to `count`. Returns no cells if the stored count is
    /// already as high, because a late request says nothing new. `writer` must not be empty.
    ///
    /// # Errors
    /// A [`CounterError`] if the counter would overflow, or would have too many writers.
    pub fn raise_tally(
        &self,
        writer: &str,
        count: u64,
        dot: Dot,
        time: Timestamp,
    ) -> Result<Vec<FieldCell>, CounterError> {
        let stored = self.tally(writer).map(|tally| tally.count);
        if stored >= Some(count) {
            return Ok(Vec::new());
        }
        let (live, mut cancelled): (Vec<_>, Vec<_>) = self
            .external_slots()
            .partition(|stored| stored.slot.sum(self.now_ms).is_some());
        if live.len() >= MAX_TALLIES && live.iter().all(|stored| stored.name != writer) {
            return Err(CounterError::TooManyTallies);
        }
        self.check_range((count - stored.unwrap_or(0)).into())?;
        let mut write = self.map.write(dot, time, self.now_ms);
        write.raise_external(writer, count);
        if cancelled.len() >= MAX_DELETED_TALLIES && stored.is_none() {
            cancelled.sort_by_key(|stored| stored.cell.rank);
            for oldest in &cancelled[..=cancelled.len() - MAX_DELETED_TALLIES] {
                write.replace(oldest.key.clone(), Value::Tombstone);
            }
        }
        Ok(write.finish())
    }

    /// Raises the external counts of many writers to those of a backup, without any limit.
    #[must_use]
    pub fn restore_tallies<'t>(
        &self,
        tallies: impl Iterator<Item = (&'t str, u64)>,
        dot: Dot,
        time: Timestamp,
    ) -> Vec<FieldCell> {
        let mut write = self.map.write(dot, time, self.now_ms);
        for (writer, count) in tallies {
            if self.tally(writer).is_none_or(|stored| stored.count < count) {
                write.raise_external(writer, count);
            }
        }
        write.finish()
    }

    /// Gives unknown writers external counts that a reset has cancelled. The value stays the same.
    #[must_use]
    pub fn restore_cancelled_tallies<'t>(
        &self,
        tallies: impl Iterator<Item = (&'t str, u64)>,
        dot: Dot,
        time: Timestamp,
    ) -> Vec<FieldCell> {
        let mut write = self.map.write(dot, time, self.now_ms);
        for (writer, count) in tallies {
            if count > 0 && self.tally(writer).is_none() {
                write.raise_cancelled(writer, count);
            }
        }
        write.finish()
    }

    /// Cancels all counts that are stored here. A counter that exists keeps its deadline.
    #[must_use]
    pub fn reset(&self, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        if !self.exists() {
            return self.delete(dot, time);
        }
        let mut write = self.map.write(dot, time, self.now_ms);
        // An empty value keeps the counter in existence.
        write.set("", Vec::new()).cancel_increments(None);
        write.finish()
    }

    /// Cancels all that is stored here, so that the counter no longer exists.
    #[must_use]
    pub fn delete(&self, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        let mut write = self.map.write(dot, time, self.now_ms);
        self.keep_deadline(&mut write);
        write.clear().finish()
    }

    /// Sets the deadline of a counter that exists.
    #[must_use]
    pub fn expire(&self, deadline: Deadline, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        let mut write = self.map.write(dot, time, self.now_ms);
        write.expire(deadline).finish()
    }

    /// Returns true if `cells` only add to the slot of their replica.
    #[must_use]
    pub fn is_plain_count(cells: &[FieldCell]) -> bool {
        cells.iter().all(|FieldCell { cell, .. }| {
            matches!(content(cell), Some(Content::Slot(slot)) if slot.owner == cell.dot.replica.into() && !slot.runs.is_empty())
        })
    }

    fn check_range(&self, by: i128) -> Result<(), CounterError> {
        let after = self.value().saturating_add(by);
        if after.signum() == by.signum() && after.unsigned_abs() > u128::from(MAX_COUNT) {
            return Err(CounterError::OutOfRange);
        }
        Ok(())
    }
}
