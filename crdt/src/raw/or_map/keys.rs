//! How an observed-remove map is laid out in an entity: the keys of its fields, and their cells.

use super::part::{Content, Part};
use crate::raw::{Cell, Dot, FieldKey, Origin, Value};

/// The length of an [`Origin`] as text.
const ORIGIN_CHARS: usize = 12;

/// The length of [`dot_text`].
const DOT_CHARS: usize = ORIGIN_CHARS + 16;

impl From<Content> for Value {
    fn from(content: Content) -> Self {
        Self::Part(Part(content))
    }
}

pub(crate) const fn content(cell: &Cell) -> Option<&Content> {
    if let Value::Part(Part(content)) = &cell.value {
        Some(content)
    } else {
        None
    }
}

pub(super) fn register_key() -> FieldKey {
    FieldKey::Register("value".to_owned())
}

pub(super) fn value_key(name: &str) -> FieldKey {
    FieldKey::Attribute(["=", name].concat())
}

/// Returns true for a result of [`value_key`].
pub(super) fn is_value_key(key: &FieldKey) -> bool {
    key.attribute().is_some_and(|key| key.starts_with('='))
}

/// Returns the key for a value that must be cancellable without the earlier values of its replica.
pub(super) fn single_value_key(name: &str, dot: Dot) -> FieldKey {
    FieldKey::Attribute(format!("~{name}{}", dot_text(dot)))
}

/// Returns true for a value under a [`single_value_key`].
pub(crate) fn is_single_value(key: &FieldKey, cell: &Cell) -> bool {
    matches!(content(cell), Some(Content::Value(..)))
        && key.attribute().is_some_and(|key| key.starts_with('~'))
}

pub(crate) fn slot_key(name: &str, owner: Origin) -> FieldKey {
    FieldKey::Attribute(format!("+{name}{owner}"))
}

/// Returns the name in the key of a value or a slot.
pub(super) fn field_name(key: &FieldKey) -> &str {
    let key = key.attribute().unwrap_or_default();
    let suffix = match key.as_bytes().first() {
        Some(b'+') => ORIGIN_CHARS,
        Some(b'~') => DOT_CHARS,
        Some(_) | None => 0,
    };
    key.get(1..key.len().saturating_sub(suffix))
        .unwrap_or_default()
}

pub(super) fn lifetimes_key() -> FieldKey {
    FieldKey::Attribute("lifetimes".to_owned())
}

/// Returns the key of the tombstone by which a client's next edit knows that it has cleared the
/// map.
pub(super) fn cleared_key() -> FieldKey {
    FieldKey::Attribute("cleared".to_owned())
}

pub(super) fn cancellation_key(dot: Dot) -> FieldKey {
    FieldKey::Attribute(format!("-{}", dot_text(dot)))
}

fn dot_text(dot: Dot) -> String {
    format!("{}{:016x}", Origin::from(dot.replica), dot.seq.get())
}
