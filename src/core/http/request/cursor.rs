//! Cursors: the position in a list where the next page starts, as opaque text.
//!
//! A cursor has a version, the kind of list and a position in it, in hexadecimal. A cursor of
//! another list is refused, so that a mix-up cannot skip items.

use grapevine_model::Collection;

const VERSION: u8 = 1;

/// The list that a cursor belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListKind {
    /// The entities of a collection, in the order of their keys.
    Entities(Collection),
    /// The external counts of a counter, in the order of their writers.
    Tallies,
    /// The messages of a topic, the newest first.
    NewestMessages,
    /// The topics, in the order of their names.
    Topics,
    /// The sets that have members, in the order of their keys.
    Sets,
    /// The hints of a node, the oldest first.
    Hints,
    /// The metadata of a collection.
    Metadata,
    /// The conflicts of one item.
    ItemConflicts,
    /// The conflicts of many items.
    Conflicts,
    /// A list of a feature, with a number that no other list has: 0xe0, 0xe3, 0xf4, 0xf5, 0xf7
    /// and 0xf8 are in use.
    Feature(u8),
}

impl ListKind {
    fn tag(self) -> u8 {
        match self {
            Self::Entities(collection) => collection.into(),
            // Above the numbers of collections.
            Self::Tallies => 0xf0,
            Self::ItemConflicts => 0xf1,
            Self::Conflicts => 0xf2,
            Self::Topics => 0xf3,
            Self::NewestMessages => 0xf6,
            Self::Sets => 0xf9,
            Self::Hints => 0xe1,
            Self::Metadata => 0xe2,
            Self::Feature(tag) => tag,
        }
    }
}

/// Encodes the cursor of `position` in a list of `kind`.
#[must_use]
pub fn write(kind: ListKind, position: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    [VERSION, kind.tag()]
        .iter()
        .chain(position)
        .flat_map(|byte| [byte >> 4, byte & 15])
        .map(|digit| char::from(DIGITS[usize::from(digit)]))
        .collect()
}

/// Decodes the position of a cursor. Returns `None` if it belongs to another kind of list or the
/// position does not have 1 to `max_bytes` bytes.
pub(crate) fn read(kind: ListKind, text: &str, max_bytes: usize) -> Option<Vec<u8>> {
    if !text.is_ascii() || !text.len().is_multiple_of(2) || text.len() > 2 * (max_bytes + 2) {
        return None;
    }
    let bytes: Vec<u8> = text
        .as_bytes()
        .chunks(2)
        .map(|pair| {
            let digit = |byte: u8| char::from(byte).to_digit(16);
            u8::try_from(digit(pair[0])? * 16 + digit(pair[1])?).ok()
        })
        .collect::<Option<_>>()?;
    let position = bytes.strip_prefix(&[VERSION, kind.tag()])?;
    (!position.is_empty()).then(|| position.to_vec())
}

/// Same as [`read`], for positions that are text.
pub(crate) fn read_text(kind: ListKind, text: &str, max_bytes: usize) -> Option<String> {
    String::from_utf8(read(kind, text, max_bytes)?).ok()
}

#[cfg(test)]
mod tests {
    use grapevine_model::MAX_KEY_BYTES;

    use super::*;

    const KV: ListKind = ListKind::Entities(Collection::Kv);

    #[test]
    fn a_cursor_of_another_list_is_refused() {
        let cursor = write(KV, "clé/1".as_bytes());
        let read = |kind| read_text(kind, &cursor, MAX_KEY_BYTES);
        assert_eq!(read(KV).as_deref(), Some("clé/1"));
        assert_eq!(read(ListKind::Entities(Collection::Counters)), None);
        assert_eq!(read(ListKind::Tallies), None);
    }

    #[test]
    fn damaged_cursors_are_refused() {
        for text in [
            "", "0", "zz", "0203ff", "010", "0103", "0103ff", "é1", "0203616",
        ] {
            assert_eq!(read_text(KV, text, MAX_KEY_BYTES), None, "{text}");
        }
        let long = write(KV, &[b'x'; MAX_KEY_BYTES + 1]);
        assert_eq!(read(KV, &long, MAX_KEY_BYTES), None);
    }
}
