//! The unit of a delta, and the check of one that came from outside.

use serde::{Deserialize, Serialize};

use crate::raw::{CausalContext, Cell, Dot, FieldKey, Malformed, Rank, Seq, Value};

/// One cell with the field it belongs to: the unit of a delta.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FieldCell {
    /// The key of the field within its entity. A cell does not name its own field.
    pub field: FieldKey,
    /// The write to that field, with the rank and the dot that order it among other writes.
    pub cell: Cell,
}

impl FieldCell {
    /// Returns the cell of the write `dot` in `field`. It replaces the cells in `seen`.
    #[must_use]
    pub fn new(field: FieldKey, rank: Rank, dot: Dot, seen: CausalContext, value: Value) -> Self {
        let cell = Cell {
            rank,
            dot,
            seen,
            value,
        };
        Self { field, cell }
    }

    /// Returns the cell of a removal or a clearing of `dots`.
    pub(crate) fn from_dots(field: FieldKey, dot: Dot, dots: CausalContext) -> Self {
        let rank = Rank::new(dot.seq.get());
        Self::new(
            field,
            rank,
            dot,
            CausalContext::default(),
            Value::Dots(dots),
        )
    }

    /// Checks that an honest writer can have made the cell. A cell that fails came from outside,
    /// and must be refused: it could merge differently on different replicas.
    ///
    /// ```
    /// use grapevine_crdt::raw::{Dot, Entity, LwwMapView, Malformed, ReplicaId, Seq};
    ///
    /// let (a, b) = (ReplicaId::from_bytes([1; 16]), ReplicaId::from_bytes([2; 16]));
    /// let mut removal = LwwMapView::new(&Entity::default()).remove(Dot::new(a, Seq::new(1)));
    /// assert_eq!(removal[0].check(), Ok(()));
    /// removal[0].cell.dot.replica = b;
    /// assert_eq!(removal[0].check(), Err(Malformed::ForeignSlot));
    /// ```
    ///
    /// # Errors
    /// [`Malformed`] says which rule the cell breaks.
    pub fn check(&self) -> Result<(), Malformed> {
        let Self { field, cell } = self;
        if cell.dot.seq == Seq::ZERO {
            return Err(Malformed::ZeroSeq);
        }
        if field
            .only_writer()
            .is_some_and(|writer| writer != cell.dot.replica)
        {
            return Err(Malformed::ForeignSlot);
        }
        // Only attributes have a causal context. The exception is a tombstone that cancels one
        // value of a register: its context names that value.
        let cancels_one_value = matches!(
            (field, &cell.value),
            (FieldKey::Register(_), Value::Tombstone)
        ) && cell.seen.len() == 1;
        if !matches!(field, FieldKey::Attribute(_)) && !cell.seen.is_empty() && !cancels_one_value {
            return Err(Malformed::UnwantedMemory);
        }
        if cell.seen.covers(cell.dot) {
            return Err(Malformed::OwnWriteSeen);
        }
        match (field, &cell.value) {
            (FieldKey::Removal(_) | FieldKey::Clearing(_), Value::Dots(dots))
                if dots.covers(cell.dot) =>
            {
                Err(Malformed::OwnWriteSeen)
            }
            (FieldKey::Removal(_) | FieldKey::Clearing(_), Value::Dots(_))
                if cell.rank.get() != cell.dot.seq.get() =>
            {
                Err(Malformed::ForeignRank)
            }
            (
                FieldKey::Register(_) | FieldKey::Attribute(_),
                Value::Bytes(_) | Value::Part(_) | Value::Tombstone,
            )
            | (FieldKey::Removal(_) | FieldKey::Clearing(_), Value::Dots(_)) => Ok(()),
            (_, Value::Bytes(_) | Value::Tombstone | Value::Dots(_) | Value::Part(_)) => {
                Err(Malformed::ForeignValue)
            }
        }
    }
}
