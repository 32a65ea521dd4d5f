//! The LWW map: named fields that show the latest edit, keep concurrent edits as conflicts, and are
//! removed causally.
//!
//! It is a view of an [`Entity`]. Every edit returns the cells of one write, so that the caller
//! stores and sends exactly what it merged.

use crate::raw::{
    CausalContext, Cell, Dot, Entity, Field, FieldCell, FieldKey, Rank, Timestamp, Value,
    VersionVector,
};

/// A view of an entity as a map from names to bytes.
///
/// ```
/// use grapevine_crdt::raw::{Dot, Entity, LwwMapView, ReplicaId, Seq, Timestamp};
///
/// let (a, b) = (ReplicaId::from_bytes([1; 16]), ReplicaId::from_bytes([2; 16]));
/// let at = Timestamp::from_unix_ms;
/// let mut here = Entity::default();
/// let mut there = Entity::default();
/// // Two people edit offline, neither having seen the other.
/// for cell in LwwMapView::new(&here).set("title", b"Captain", Dot::new(a, Seq::new(1)), at(10)) {
///     here.merge_cell(cell);
/// }
/// for cell in LwwMapView::new(&there).set("title", b"Admiral", Dot::new(b, Seq::new(1)), at(20)) {
///     there.merge_cell(cell);
/// }
/// here.merge(&there);
/// let map = LwwMapView::new(&here);
/// assert_eq!(map.get("title"), Some(&b"Admiral"[..]));
/// assert_eq!(map.conflicts("title")[0].bytes(), Some(&b"Captain"[..]));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct LwwMapView<'a> {
    entity: &'a Entity,
}

impl<'a> LwwMapView<'a> {
    /// Creates a view of `entity`.
    #[must_use]
    pub const fn new(entity: &'a Entity) -> Self {
        Self { entity }
    }

    /// Returns the value of `name`, or `None` if it was never set, was deleted, or the map is
    /// removed.
    #[must_use]
    pub fn get(self, name: &str) -> Option<&'a [u8]> {
        let bytes = self.field(name)?.winner().bytes()?;
        self.entity.is_visible().then_some(bytes)
    }

    /// Returns the values of `name` that lost a merge and that the winner's writer had not seen,
    /// greatest rank first.
    #[must_use]
    pub fn conflicts(self, name: &str) -> &'a [Cell] {
        self.field(name).map_or_default(Field::conflicts)
    }

    /// Returns the visible names and values, sorted by name. Returns nothing if the map is removed.
    pub fn iter(self) -> impl Iterator<Item = (&'a str, &'a [u8])> {
        let visible = self.entity.is_visible();
        self.entity
            .fields()
            .filter(move |_| visible)
            .filter_map(|(key, field)| Some((key.attribute()?, field.winner().bytes()?)))
    }

    /// Returns the cells of the write `dot` that sets `name` to `value` at `time`.
    #[must_use]
    pub fn set(self, name: &str, value: &[u8], dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        vec![self.edit(name, Value::Bytes(value.to_vec()), dot, time)]
    }

    /// Returns the cells of the write `dot` that deletes the field `name` at `time`.
    #[must_use]
    pub fn unset(self, name: &str, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        vec![self.edit(name, Value::Tombstone, dot, time)]
    }

    /// Returns the cells of the write `dot` that removes the whole map as it is seen here. The map
    /// must be visible. A replica that has garbage-collected a removed map no longer knows its own
    /// earlier removal. A second removal would replace the earlier one, and cover less.
    #[must_use]
    pub fn remove(self, dot: Dot) -> Vec<FieldCell> {
        let field = FieldKey::Removal(dot.replica);
        vec![FieldCell::from_dots(field, dot, self.entity.removal())]
    }

    /// Like [`Self::remove`], and replaces the values by tombstones. A removal alone only hides
    /// them, so they take space until garbage collection.
    #[must_use]
    pub fn erase(self, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        let mut cells = self.remove(dot);
        for (key, field) in self.entity.fields() {
            if field.cells().any(|cell| cell.bytes().is_some()) {
                let seen = key.attribute().map_or_default(|_| field.seen());
                let rank = Rank::at(time);
                cells.push(FieldCell::new(
                    key.clone(),
                    rank,
                    dot,
                    seen,
                    Value::Tombstone,
                ));
            }
        }
        cells
    }

    /// Returns the cells that prevent everything that `collected` covers from coming back. They
    /// belong to the write `dot`, with its other cells. Returns none if nothing was collected, or
    /// if the map is visible, because then its edits say what they have seen.
    ///
    /// A replica that has collected a removed map knows none of its fields. Another replica that
    /// has not collected it still holds them, and would show them beside the new fields. A removal
    /// that arrives after the collection changes nothing, because it has no fields to hide.
    #[must_use]
    pub fn clear(self, collected: &VersionVector, dot: Dot) -> Vec<FieldCell> {
        if self.entity.is_visible() || collected.is_empty() {
            return Vec::new();
        }
        vec![self.clearing(collected, dot)]
    }

    /// Returns the cell of the write `dot` that prevents everything that `collected` covers from
    /// coming back. `collected` must be closed: if it covers a cell, it covers everything that this
    /// cell had seen, removed or cleared.
    ///
    /// The new cell replaces the earlier clearing of the same replica. So it also covers what the
    /// earlier clearings cover, for replicas that never received them.
    #[must_use]
    pub fn clearing(self, collected: &VersionVector, dot: Dot) -> FieldCell {
        let mut dots: CausalContext = collected
            .iter()
            .map(|(replica, seq)| Dot::new(replica, seq))
            .collect();
        for cleared in self.entity.clearings() {
            dots.merge(cleared);
        }
        FieldCell::from_dots(FieldKey::Clearing(dot.replica), dot, dots)
    }

    fn field(self, name: &str) -> Option<&'a Field> {
        self.entity.field(&FieldKey::Attribute(name.into()))
    }

    fn edit(self, name: &str, value: Value, dot: Dot, time: Timestamp) -> FieldCell {
        let field = FieldKey::Attribute(name.into());
        let seen = self.entity.seen(&field);
        FieldCell::new(field, Rank::at(time), dot, seen, value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raw::{ReplicaId, Seq};

    fn dot(replica: u8, seq: u64) -> Dot {
        Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(seq))
    }

    fn merge(entity: &mut Entity, cells: Vec<FieldCell>) {
        for cell in cells {
            entity.merge_cell(cell);
        }
    }

    /// A later clearing replaces the earlier one of its replica, so it must also cover what that
    /// one covered.
    #[test]
    fn a_later_clearing_also_covers_what_an_earlier_one_covered() {
        let at = Timestamp::from_unix_ms;
        let old = LwwMapView::new(&Entity::default()).set("old", b"1", dot(2, 1), at(1));
        let mut here = Entity::default();
        for (collected, seq) in [(dot(2, 1), 1), (dot(3, 1), 3)] {
            let frontier = [(collected.replica, collected.seq)].into_iter().collect();
            let mut cells = LwwMapView::new(&here).set("new", b"2", dot(1, seq), at(seq));
            cells.extend(LwwMapView::new(&here).clear(&frontier, dot(1, seq)));
            merge(&mut here, cells);
            let removal = LwwMapView::new(&here).remove(dot(1, seq + 1));
            merge(&mut here, removal);
        }
        let mut there = Entity::default();
        merge(&mut there, old.clone());
        there.merge(&here);
        merge(&mut here, old);
        assert_eq!(there, here);
        assert_eq!(there.field(&FieldKey::Attribute("old".into())), None);
    }
}
