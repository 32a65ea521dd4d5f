//! A revision: the value of an entry in one cell, and which write last changed each of its parts.
//!
//! The provenance has its own dots and causal context, and no times. So it stays true when a rejoin
//! or a clock repair writes the cell again.

use grapevine_crdt::raw::{CausalContext, Cell, Dot};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use super::{
    framing::{join, split},
    parts::{CONTENT, Parts},
};

/// Says whether the writer of a number or an address knew another entry with the same content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Uniqueness {
    /// The cell is in a view, so it has no provenance. It must not be combined a second time.
    #[default]
    Unknown,
    Unique,
    /// The writer wanted it twice, for example as `home` and as `fax`.
    Duplicate,
}

type TextHash = [u8; 8];

/// The last change of one part.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct PartWrite {
    dot: Dot,
    /// False if the write added the entry.
    is_edit: bool,
    /// The text that the first edit of this part replaced, if its writer had seen that text.
    original: Option<TextHash>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Provenance {
    uniqueness: Uniqueness,
    /// One for each part. A new entry stores none, because its cell has written all parts.
    writes: Vec<PartWrite>,
    /// The writes that the writer had seen.
    seen: CausalContext,
}

/// Returns the bytes of the cell that adds an entry with `value`.
pub(super) fn encode_new(value: &[u8], uniqueness: Uniqueness) -> Option<Vec<u8>> {
    let provenance = Provenance {
        uniqueness,
        ..Provenance::default()
    };
    join(value, &provenance)
}

/// Returns the writes that last changed the parts of `cell`; none if it has no entry.
pub(crate) fn part_writes(attribute: &str, cell: &Cell) -> Vec<Dot> {
    let revision = Revision::from_cell(attribute, cell);
    let writes = revision.iter().flat_map(|found| &found.provenance.writes);
    writes.map(|write| write.dot).collect()
}

/// The content of one cell, or of several merged ones.
#[derive(Clone, Debug)]
pub(super) struct Revision {
    pub(super) parts: Parts,
    provenance: Provenance,
}

impl Revision {
    pub(super) fn from_cell(attribute: &str, cell: &Cell) -> Option<Self> {
        let bytes = cell.bytes()?;
        let parts = Parts::decode(attribute, bytes)?;
        let stored = split(bytes).and_then(|(_, provenance)| codec::decode(provenance).ok());
        let mut provenance: Provenance = stored.unwrap_or_default();
        if provenance.writes.len() != parts.texts.len() {
            let write = PartWrite {
                dot: cell.dot,
                is_edit: false,
                original: None,
            };
            provenance.writes = vec![write; parts.texts.len()];
            provenance.seen = cell.seen.clone();
        }
        Some(Self { parts, provenance })
    }

    pub(super) const fn uniqueness(&self) -> Uniqueness {
        self.provenance.uniqueness
    }

    pub(super) fn has_seen(&self, dot: Dot) -> bool {
        self.provenance.seen.covers(dot)
    }

    /// Returns the last writes of the parts that are different in `parts`.
    pub(super) fn differing_writes(&self, parts: &Parts) -> impl Iterator<Item = Dot> {
        let writes = self.provenance.writes.iter().enumerate();
        writes
            .filter(|(index, _)| self.parts.texts[*index] != parts.texts[*index])
            .map(|(_, write)| write.dot)
    }

    /// Returns true if `seen` covers the writes of the number or the address.
    pub(super) fn is_content_seen(&self, seen: &CausalContext) -> bool {
        let mut writes = self.provenance.writes[CONTENT..].iter();
        writes.all(|write| seen.covers(write.dot))
    }

    /// Returns the bytes of the cell `dot` that changes this revision to `parts`. Its writer had
    /// `seen` these writes.
    pub(super) fn encode_edit(
        &self,
        parts: &Parts,
        uniqueness: Uniqueness,
        dot: Dot,
        seen: CausalContext,
    ) -> Option<Vec<u8>> {
        let mut writes = self.provenance.writes.clone();
        for (index, write) in writes.iter_mut().enumerate() {
            if parts.texts[index] != self.parts.texts[index] {
                let first = (!write.is_edit).then(|| self.hash(index));
                *write = PartWrite {
                    dot,
                    is_edit: true,
                    original: write.original.or(first).filter(|_| seen.covers(write.dot)),
                };
            }
        }
        let provenance = Provenance {
            uniqueness,
            writes,
            seen,
        };
        join(&parts.encode()?, &provenance)
    }

    /// Adds the changes of a concurrent revision. Returns `None` if both have changed the same
    /// part, or if no part would be left.
    pub(super) fn merge(&self, earlier: &Self) -> Option<Self> {
        let mut merged = self.clone();
        merged.provenance.uniqueness = self.uniqueness().max(earlier.uniqueness());
        merged.provenance.seen.merge(&earlier.provenance.seen);
        for index in 0..self.parts.texts.len() {
            let order = (self.replaces(earlier, index), earlier.replaces(self, index));
            let takes_earlier = match order {
                (true, false) => false,
                (false, true) => true,
                _ if self.is_equivalent(earlier, index) => false,
                (false, false) if earlier.was_never_set(index) => false,
                (false, false) if self.was_never_set(index) => true,
                _ => return None,
            };
            if takes_earlier {
                merged.parts.copy_part(&earlier.parts, index);
                merged.provenance.writes[index] = earlier.provenance.writes[index];
            }
        }
        merged.parts.encode().map(|_| merged)
    }

    /// Returns true if our writer had seen the part `index` of `other`.
    ///
    /// Two nodes can import the same card. So a part that nobody has edited counts as seen if it
    /// has the text that our edits began with.
    fn replaces(&self, other: &Self, index: usize) -> bool {
        let theirs = other.provenance.writes[index];
        let original = self.provenance.writes[index].original;
        self.provenance.seen.covers(theirs.dot)
            || (!theirs.is_edit && original.is_some_and(|hash| hash == other.hash(index)))
    }

    /// Returns true if nothing is lost without the part `index` of `other`.
    fn is_equivalent(&self, other: &Self, index: usize) -> bool {
        let is_view = self.uniqueness().max(other.uniqueness()) == Uniqueness::Unknown;
        self.parts.texts[index] == other.parts.texts[index]
            || self.parts.is_position(index)
            || (index >= CONTENT && !is_view && self.parts.has_same_content(&other.parts))
    }

    fn was_never_set(&self, index: usize) -> bool {
        self.parts.texts[index].is_none()
            && !self.provenance.writes[index].is_edit
            && self.uniqueness() != Uniqueness::Unknown
    }

    fn hash(&self, index: usize) -> TextHash {
        let text = self.parts.texts[index].as_deref().unwrap_or_default();
        let hash = blake3::hash(text.as_bytes());
        core::array::from_fn(|byte| hash.as_bytes()[byte])
    }
}
