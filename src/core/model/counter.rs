//! Counters: their values, and the cells of their edits.

use grapevine_crdt::{
    CounterError, Dot, Entity, FieldCell, KeyedCount, LwwMap, MAX_WRITER_BYTES, OfflineWrite,
    PnCounter, RequestKey, TallyCount, Timestamp,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use uuid::Uuid;

use super::{
    EditOutcome, MergeContext, OfflineEdit, OfflineOperation, ReadOperation, offline_edit::text,
};

pub use grapevine_crdt::Direction;

/// The idempotency key of a request that counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountKey {
    /// A digest of the key.
    pub name: [u8; 14],
    /// See [`KeyedCount::until`].
    pub until: Timestamp,
}

/// Returns the value of a counter. A counter that was never changed has the value 0.
#[must_use]
pub fn value(entity: &Entity) -> i128 {
    PnCounter::new(entity).value()
}

/// Returns the value of a counter after `cells` are merged.
#[must_use]
pub fn value_after(entity: &Entity, cells: &[FieldCell]) -> i128 {
    let mut entity = entity.clone();
    for cell in cells {
        entity.merge_cell(cell.clone());
    }
    value(&entity)
}

/// Returns the cells that count `by` up or down.
pub fn count(
    entity: &Entity,
    direction: Direction,
    by: u64,
    dot: Dot,
) -> Result<Vec<FieldCell>, CounterError> {
    let cell = PnCounter::new(entity).count(direction, by, dot)?;
    Ok(vec![cell])
}

/// Returns the cells that reset all counts that are stored here.
#[must_use]
pub fn reset(entity: &Entity, dot: Dot) -> Vec<FieldCell> {
    PnCounter::new(entity).reset(dot)
}

/// Returns the cells that reset and hide the counter; none if it is not visible.
#[must_use]
pub fn delete(entity: &Entity, dot: Dot) -> Vec<FieldCell> {
    if !entity.is_visible() {
        return Vec::new();
    }
    let mut cells = reset(entity, dot);
    cells.extend(LwwMap::new(entity).remove(dot));
    cells
}

/// Returns true if a writer may have this name: 1 to [`MAX_WRITER_BYTES`] bytes without control
/// characters.
#[must_use]
pub fn is_writer(name: &str) -> bool {
    (1..=MAX_WRITER_BYTES).contains(&name.len()) && !name.chars().any(char::is_control)
}

/// Returns the cells that raise the external count of `writer` to `value`, and the new count.
/// Returns no cells if the stored count is already as high, because the request is late or
/// repeated.
pub fn raise_tally<'a>(
    entity: &'a Entity,
    writer: &'a str,
    value: u64,
    dot: Dot,
) -> Result<(Vec<FieldCell>, TallyCount<'a>), CounterError> {
    let counter = PnCounter::new(entity);
    let cell = counter.raise_tally(writer, value, dot)?;
    let stored = counter.tally(writer).unwrap_or(TallyCount {
        writer,
        count: 0,
        baseline: 0,
    });
    let after = TallyCount {
        count: stored.count.max(value),
        ..stored
    };
    Ok((cell.into_iter().collect(), after))
}

/// An offline edit of a counter.
#[derive(Debug)]
struct OfflineCount {
    direction: Direction,
    by: u64,
}

pub(crate) fn read_operation(
    op: &str,
    edit: &Map<String, Value>,
    _id: Uuid,
) -> Result<Option<ReadOperation>, String> {
    let direction = match op {
        "increment" => Direction::Increment,
        "decrement" => Direction::Decrement,
        _ => return Ok(None),
    };
    let by = edit.get("by").map_or(Some(1), Value::as_u64);
    let by = by.filter(|by| *by > 0);
    let by = by.ok_or_else(|| format!("by must be a whole number from 1 to {}", u64::MAX))?;
    let (operation, key) = (OfflineCount { direction, by }, text(edit, "key")?);
    Ok(Some(ReadOperation::new(operation, key, &["by"])))
}

impl OfflineOperation for OfflineCount {
    fn decide(
        &self,
        edit: &OfflineEdit,
        offline: &OfflineWrite<'_>,
        context: MergeContext<'_>,
    ) -> (Vec<FieldCell>, EditOutcome) {
        let hash = blake3::derive_key("grapevine 2025 offline count", edit.id.as_bytes());
        let (name, _) = hash.split_first_chunk().expect("a key has 32 bytes");
        // These keys stay for days, so they do not use the share that the writer has for its other
        // requests.
        let request = RequestKey::new(*name, context.writer.map(|byte| !byte));
        let count = KeyedCount {
            direction: self.direction,
            by: self.by,
            until: context.until,
        };
        let counter = PnCounter::new(offline.entity);
        match counter.count_once(request, count, context.dot, context.time) {
            Ok(cells) if cells.is_empty() => (cells, EditOutcome::AlreadyThere),
            Ok(cells) => (cells, EditOutcome::Applied(Vec::new())),
            Err(CounterError::ForgottenRequest) => (Vec::new(), EditOutcome::TooOld),
            Err(error) => (Vec::new(), EditOutcome::Rejected(error.to_string())),
        }
    }
}
