//! A field: the cells of one key of an entity, and the three rules by which they merge.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, de};

use crate::{
    primitives::Register,
    raw::{CausalContext, Cell, Dot, Malformed, ReplicaId, Value},
};

/// The start of the name of an *edit marker*: an attribute which records that an offline edit was
/// applied.
pub const EDIT_MARKER_PREFIX: &str = "edit/";

/// The start of the name of an attribute with one of the concurrent values of another attribute.
/// Stored alone, that value can be cancelled without the other values of its replica.
pub const SINGLE_VALUE_PREFIX: &str = "~";

/// Maximum number of other values that a write leaves beside its own. The latest ones stay.
pub const MAX_CONFLICTS: usize = 100;

/// The text in a [`FieldKey`]. Up to 24 bytes need no allocation.
pub type FieldName = compact_str::CompactString;

/// How the cells of a field merge. Each rule is commutative, associative and idempotent.
///
/// ```
/// use grapevine_crdt::raw::{FieldKey, MergeRule};
///
/// assert_eq!(FieldKey::Register("ttl".into()).rule(), MergeRule::Latest);
/// assert_eq!(FieldKey::Attribute("name".into()).rule(), MergeRule::LatestWithMemory);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MergeRule {
    /// The greatest `(rank, dot)` stays; `rank` is the hybrid logical time of the edit.
    Latest,
    /// A cell stays unless another cell had seen it. The cell with the greatest `(rank, dot)` is
    /// shown, and the others are the conflicts.
    LatestWithMemory,
    /// The greatest `(rank, dot)` stays. Only one replica writes the field. `rank` is a `seq`.
    SingleWriterSlot,
}

/// The name of a field within its entity. The variant decides the merge rule, so that two replicas
/// can never merge one field by different rules. The order of the variants is part of the stored
/// encoding.
///
/// ```
/// use grapevine_crdt::raw::{FieldKey, ReplicaId};
///
/// let replica = ReplicaId::from_bytes([7; 16]);
/// assert_eq!(FieldKey::Removal(replica).only_writer(), Some(replica));
/// assert_eq!(FieldKey::Register("ttl".into()).only_writer(), None);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum FieldKey {
    /// A value that keeps only its latest write (key-values, settings).
    Register(FieldName),
    /// A value that keeps its conflicts (fields of contacts and maps, slots of counters).
    Attribute(FieldName),
    /// The removal of the entity by one replica, with the dots that the replica held then.
    Removal(ReplicaId),
    /// The dots whose cells one replica has dropped, for example by garbage collection. Every
    /// replica drops them too, so that they do not come back.
    Clearing(ReplicaId),
}

impl FieldKey {
    /// The rule by which the cells of this field merge.
    #[must_use]
    pub const fn rule(&self) -> MergeRule {
        match self {
            Self::Register(_) => MergeRule::Latest,
            Self::Attribute(_) => MergeRule::LatestWithMemory,
            Self::Removal(_) | Self::Clearing(_) => MergeRule::SingleWriterSlot,
        }
    }

    /// Whether the ranks of this field are hybrid logical times.
    #[must_use]
    pub const fn is_timed(&self) -> bool {
        matches!(self.rule(), MergeRule::Latest | MergeRule::LatestWithMemory)
    }

    /// Returns true if the cells of this field are content that a user wrote, and not bookkeeping.
    pub(crate) const fn is_content(&self) -> bool {
        match self {
            Self::Register(_) | Self::Attribute(_) => true,
            Self::Removal(_) | Self::Clearing(_) => false,
        }
    }

    /// Returns true for the key of a marker which says that an offline edit was applied.
    #[must_use]
    pub fn is_edit_marker(&self) -> bool {
        self.attribute()
            .is_some_and(|name| name.starts_with(EDIT_MARKER_PREFIX))
    }

    /// The one replica that may write this field, if it is a single-writer slot.
    #[must_use]
    pub const fn only_writer(&self) -> Option<ReplicaId> {
        match self {
            Self::Removal(replica) | Self::Clearing(replica) => Some(*replica),
            Self::Register(_) | Self::Attribute(_) => None,
        }
    }

    /// The name of the attribute, if it is one.
    #[must_use]
    pub fn attribute(&self) -> Option<&str> {
        match self {
            Self::Attribute(name) => Some(name),
            Self::Register(_) | Self::Removal(_) | Self::Clearing(_) => None,
        }
    }
}

/// The cells of one field: the winning cell, and the conflicts in descending order of
/// `(rank, dot)`.
///
/// ```
/// use grapevine_crdt::raw::{
///     CausalContext, Cell, Dot, Field, MergeRule, Rank, ReplicaId, Seq, Value,
/// };
///
/// let cell = |replica, rank, seen| Cell {
///     rank: Rank::new(rank),
///     dot: Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(1)),
///     seen,
///     value: Value::Tombstone,
/// };
/// let mut field = Field::new(cell(1, 10, CausalContext::default()));
/// field.merge(MergeRule::LatestWithMemory, cell(2, 20, CausalContext::default()));
/// assert_eq!(field.conflicts().len(), 1);
/// // A writer that has seen both settles the conflict.
/// let settled = cell(3, 30, field.seen());
/// field.merge(MergeRule::LatestWithMemory, settled);
/// assert!(field.conflicts().is_empty());
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Field(Register<Cell>);

impl<'de> Deserialize<'de> for Field {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let field = Self(Register::deserialize(deserializer)?);
        if field
            .cells()
            .is_sorted_by(|first, second| first.beats(second))
        {
            Ok(field)
        } else {
            Err(de::Error::custom(Malformed::UnorderedField))
        }
    }
}

impl Field {
    /// A field that holds one cell.
    #[must_use]
    pub const fn new(cell: Cell) -> Self {
        Self(Register::new(cell))
    }

    /// Appends a conflict without merging it, to decode the cells of [`Self::cells`].
    ///
    /// # Errors
    /// [`Malformed::UnorderedField`] unless all cells so far beat it.
    pub fn push_conflict(&mut self, cell: Cell) -> Result<(), Malformed> {
        let last = self.conflicts().last().unwrap_or(self.winner());
        if !last.beats(&cell) {
            return Err(Malformed::UnorderedField);
        }
        self.0.push(cell);
        Ok(())
    }

    /// The cell that is shown: the greatest `(rank, dot)`.
    #[must_use]
    pub const fn winner(&self) -> &Cell {
        self.0.winner()
    }

    /// Returns the conflicts, greatest first: the cells that lost, and that the winning cell had
    /// not seen.
    #[must_use]
    pub fn conflicts(&self) -> &[Cell] {
        self.0.conflicts()
    }

    /// All cells, the shown one first.
    #[inline]
    pub fn cells(&self) -> impl Iterator<Item = &Cell> {
        self.0.iter()
    }

    pub(crate) fn into_cells(self) -> impl Iterator<Item = Cell> {
        self.0.into_writes()
    }

    /// Returns true if the digest of a visible entity covers `cell`, which is in this field.
    pub(crate) fn is_digested(&self, key: &FieldKey, cell: &Cell) -> bool {
        match (key, &cell.value) {
            (FieldKey::Removal(_) | FieldKey::Clearing(_), _) => false,
            (_, Value::Tombstone) => core::ptr::eq(cell, self.winner()) && self.hides_a_value(),
            _ => true,
        }
    }

    /// Returns true if the field shows a tombstone, but has a value among its conflicts.
    pub(crate) fn hides_a_value(&self) -> bool {
        let is_value = |cell: &Cell| cell.value != Value::Tombstone;
        !is_value(self.winner()) && self.conflicts().iter().any(is_value)
    }

    /// Returns what a writer that holds this field has seen of it. An edit records
    /// [`Entity::seen`](crate::raw::Entity::seen) instead, which also has the removals that the
    /// writer knew.
    #[must_use]
    pub fn seen(&self) -> CausalContext {
        self.seen_except([])
    }

    /// Like [`Self::seen`], without the cells that must stay. A causal context cannot leave out an
    /// earlier write of a replica, so the later cells of their replicas stay too.
    #[must_use]
    pub fn seen_except(&self, staying: impl IntoIterator<Item = Dot>) -> CausalContext {
        let mut earliest = BTreeMap::new();
        for dot in staying {
            let seq = earliest.entry(dot.replica).or_insert(dot.seq);
            *seq = dot.seq.min(*seq);
        }
        let stays = |dot: Dot| {
            earliest
                .get(&dot.replica)
                .is_some_and(|seq| *seq <= dot.seq)
        };
        let mut seen = CausalContext::default();
        for cell in self.cells().filter(|cell| !stays(cell.dot)) {
            seen.merge(&cell.seen);
            seen.insert(cell.dot);
        }
        seen
    }

    /// Returns the field with only the cells for which `keep` returns true; `None` if there are
    /// none.
    pub(crate) fn filter(self, keep: impl FnMut(&Cell) -> bool) -> Option<Self> {
        self.0.filter(keep).map(Self)
    }

    /// Replaces the cell that has the dot of `cell`. Both must have the same rank.
    pub(crate) fn overwrite(&mut self, cell: Cell) {
        if let Some(stored) = self.0.get_mut(cell.dot) {
            *stored = cell;
        }
    }

    /// Merges `cell` by `rule`. Returns true if the field changed.
    pub fn merge(&mut self, rule: MergeRule, cell: Cell) -> bool {
        match rule {
            MergeRule::Latest | MergeRule::SingleWriterSlot => {
                let wins = cell.register_order() > self.winner().register_order();
                if wins {
                    *self = Self::new(cell);
                }
                wins
            }
            MergeRule::LatestWithMemory => self.0.merge(cell),
        }
    }
}
