//! Splits a value into its bytes and the rest, so that an encoding can store that rest once for
//! all cells of a write.

use super::{
    Content, Generation, Part,
    part::{TaggedValue, ValueId},
};
use crate::raw::Value;

/// A common kind of [`Value`], without its bytes.
///
/// ```
/// use grapevine_crdt::raw::{Value, ValueForm};
///
/// let value = Value::Bytes(b"Captain".to_vec());
/// assert_eq!(value.split(), Some((ValueForm::Bytes, &b"Captain"[..])));
/// assert_eq!(ValueForm::Bytes.join(b"Captain"), value);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueForm {
    /// [`Value::Tombstone`]. It has no bytes.
    Tombstone,
    /// [`Value::Bytes`].
    Bytes,
    /// The creation of a map or of an object. It has no bytes.
    Creation(Generation),
    /// A value that creates its map, and is named by its dot.
    Value(Generation),
    /// Any other value of a map.
    Tagged {
        /// The writes with which it expires.
        generation: Generation,
        /// False if a concurrent delete of the map hides it.
        creates_map: bool,
        /// The name by which masks know it, if that is not the dot of its cell.
        id: Option<ValueId>,
    },
}

impl ValueForm {
    /// Returns the value of this form with `bytes`.
    #[must_use]
    #[inline]
    pub fn join(self, bytes: &[u8]) -> Value {
        Value::Part(Part(match self {
            Self::Tombstone => return Value::Tombstone,
            Self::Bytes => return Value::Bytes(bytes.to_vec()),
            Self::Creation(generation) => Content::Creation(generation),
            Self::Value(generation) => Content::Value(generation, bytes.into()),
            Self::Tagged {
                generation,
                creates_map,
                id,
            } => Content::TaggedValue(Box::new(TaggedValue {
                generation,
                creates_map,
                id,
                bytes: bytes.into(),
            })),
        }))
    }
}

impl Value {
    /// Returns the form and the bytes. `None` for slots, removals and other bookkeeping.
    #[must_use]
    #[inline]
    pub fn split(&self) -> Option<(ValueForm, &[u8])> {
        let form = match self {
            Self::Tombstone => ValueForm::Tombstone,
            Self::Bytes(bytes) => return Some((ValueForm::Bytes, bytes)),
            Self::Part(Part(Content::Creation(generation))) => ValueForm::Creation(*generation),
            Self::Part(Part(Content::Value(generation, bytes))) => {
                return Some((ValueForm::Value(*generation), bytes));
            }
            Self::Part(Part(Content::TaggedValue(value))) => {
                let form = ValueForm::Tagged {
                    generation: value.generation,
                    creates_map: value.creates_map,
                    id: value.id,
                };
                return Some((form, &value.bytes));
            }
            Self::Dots(_) | Self::Part(_) => return None,
        };
        Some((form, &[]))
    }
}
