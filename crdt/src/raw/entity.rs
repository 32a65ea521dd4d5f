//! An entity is what a key names in a collection. It is a map from fields to cells.
//!
//! Entities merge field by field, and fields merge cell by cell: see [`Entity::merge_cell`].
//!
//! Two kinds of cells have a list of dots as their value, and act on the whole entity:
//!
//! - A *removal* hides the cells with these dots: those that the remover had seen
//!   (`entity_removal`).
//! - A *clearing* deletes them. A replica writes one when it creates an entity that it may have
//!   garbage-collected before, so that the old fields do not come back from other replicas. In a
//!   map, a clearing can also replace many tombstones. It leaves the markers of offline edits,
//!   because a client may send its edit again.
//!
//! All cells of an entity were written under the same [`Fence`], or under none.

use core::{iter, ops::Range};

use serde::{Deserialize, Serialize};

use crate::raw::{
    CausalContext, Cell, Dot, EDIT_MARKER_PREFIX, Fence, Field, FieldCell, FieldKey, FieldName,
    LARGE_ENTITY_FIELDS, MergeRule, ReplicaId, Value, VersionVector,
    shared_fields::{Iter, SharedFields},
};

/// The size of the values from which a map is large, also with few fields.
const LARGE_MAP_BYTES: usize = 64 * 1_024;

/// The fields of one entity. A clone shares them until one of the two changes.
///
/// ```
/// use grapevine_crdt::raw::{Dot, Entity, LwwMapView, ReplicaId, Seq, Timestamp, VersionVector};
///
/// let replica = ReplicaId::from_bytes([1; 16]);
/// let mut here = Entity::default();
/// for seq in 1..=2 {
///     let dot = Dot::new(replica, Seq::new(seq));
///     let name = format!("field {seq}");
///     for cell in LwwMapView::new(&here).set(&name, b"", dot, Timestamp::from_unix_ms(seq)) {
///         here.merge_cell(cell);
///     }
/// }
/// // A peer that has received the first write lacks exactly the second.
/// let theirs: VersionVector = [(replica, Seq::new(1))].into_iter().collect();
/// assert_eq!(here.delta(&theirs).len(), 1);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entity {
    fence: Option<Fence>,
    pub(crate) fields: SharedFields,
}

impl Entity {
    /// Returns the entity with these fields, to decode the result of [`Self::fields`].
    #[must_use]
    pub fn from_fields(fence: Option<Fence>, fields: Vec<(FieldKey, Field)>) -> Self {
        let fields = SharedFields::from_unsorted(fields);
        Self { fence, fields }
    }

    /// Merges one cell, which was written under the fence of this entity. For any other cell, use
    /// [`Self::merge_under`]. Returns true if anything changed. A cell that a clearing of the
    /// entity covers is ignored. A new clearing deletes the cells that it covers.
    ///
    /// Law: the same cells give the same result in any order and grouping, and with any repetition.
    /// This also holds for clearings, because the dots that a clearing covers are closed: if it
    /// covers a cell, it covers everything that this cell had seen. If it covers another clearing,
    /// it covers everything that the other one covers. The exception is a cell that
    /// [loses](Self::is_outranked) to one that a clearing of its own write deletes.
    pub fn merge_cell(&mut self, FieldCell { field: key, cell }: FieldCell) -> bool {
        if self.is_cleared(&key, cell.dot) {
            return false;
        }
        let cleared = match (&key, &cell.value) {
            (FieldKey::Clearing(_), Value::Dots(dots)) => Some(dots.clone()),
            _ => None,
        };
        // The `Field` decides which of its cells wins, and which stay as conflicts.
        let changed = self.fields.merge(key, cell);
        if changed && let Some(cleared) = cleared {
            self.retain(|key, cell| !cleared.covers(cell.dot) || key.is_edit_marker());
        }
        changed
    }

    /// Merges cells that were written under `fence`, unless it is lesser than that of the entity:
    /// see [`Self::merge_fence`]. Returns true if anything changed.
    pub fn merge_under(
        &mut self,
        fence: Option<&Fence>,
        cells: impl IntoIterator<Item = FieldCell>,
    ) -> bool {
        let mut changed = false;
        if self.merge_fence(fence) {
            let mut outranked = Vec::new();
            for cell in cells {
                if self.is_outranked(&cell) {
                    outranked.push(cell);
                } else {
                    changed |= self.merge_cell(cell);
                }
            }
            for cell in outranked {
                changed |= self.merge_cell(cell);
            }
        }
        changed
    }

    /// Returns true if a register would drop this cell, because it has a later one. Such a cell
    /// must merge after those that come with it: a clearing among them may delete the later one.
    #[must_use]
    pub fn is_outranked(&self, FieldCell { field, cell }: &FieldCell) -> bool {
        field.rule() == MergeRule::Latest
            && self
                .cells_of(field)
                .any(|stored| stored.register_order() > cell.register_order())
    }

    /// Prepares the entity for cells that were written under `fence`. A greater fence than that of
    /// the entity removes all its cells. Returns false if the fence is lesser: then the cells must
    /// not be merged.
    ///
    /// ```
    /// use grapevine_crdt::raw::{Dot, Entity, Fence, LwwMapView, ReplicaId, Seq, Timestamp};
    ///
    /// let fence = |token| Some(Fence::new("report", token));
    /// let mut entity = Entity::default();
    /// let dot = Dot::new(ReplicaId::from_bytes([7; 16]), Seq::new(1));
    /// let cells = LwwMapView::new(&entity).set("state", b"done", dot, Timestamp::MAX);
    /// entity.merge_under(fence(17).as_ref(), cells);
    /// assert!(!entity.merge_fence(fence(16).as_ref()));
    /// assert!(!entity.is_empty());
    /// assert!(entity.merge_fence(fence(18).as_ref()));
    /// assert!(entity.is_empty());
    /// ```
    pub fn merge_fence(&mut self, fence: Option<&Fence>) -> bool {
        if fence > self.fence() {
            self.fence = fence.cloned();
            self.fields = SharedFields::default();
        }
        fence == self.fence()
    }

    /// Merges all cells of `other`. Returns true if anything changed.
    pub fn merge(&mut self, other: &Self) -> bool {
        let cells = other.delta(&VersionVector::default());
        !other.is_empty() && self.merge_under(other.fence(), cells)
    }

    /// Returns exactly the cells whose dots `vector` does not cover.
    #[must_use]
    pub fn delta(&self, vector: &VersionVector) -> Vec<FieldCell> {
        self.cells()
            .filter(|(_, cell)| !vector.covers(cell.dot))
            .map(|(key, cell)| FieldCell {
                field: key.clone(),
                cell: cell.clone(),
            })
            .collect()
    }

    /// Like [`Self::delta`]. It copies no cell unless a clone of the entity exists.
    #[must_use]
    pub fn into_delta(mut self, vector: &VersionVector) -> Vec<FieldCell> {
        if self.fields.is_shared() {
            return self.delta(vector);
        }
        let mut delta = Vec::with_capacity(self.field_count());
        for (key, field) in self.fields.take() {
            let Some(field) = field.filter(|cell| !vector.covers(cell.dot)) else {
                continue;
            };
            let keys = iter::repeat_n(key, 1 + field.conflicts().len());
            let cells = keys.zip(field.into_cells());
            delta.extend(cells.map(|(field, cell)| FieldCell { field, cell }));
        }
        delta
    }

    /// Returns the fence under which the cells of this entity were written.
    #[must_use]
    pub const fn fence(&self) -> Option<&Fence> {
        self.fence.as_ref()
    }

    /// Returns the fence, if it binds the entity to a lease.
    #[must_use]
    pub fn binding(&self) -> Option<&Fence> {
        self.fence().filter(|fence| !fence.lease.is_empty())
    }

    /// Returns true if the entity is bound to this lease and token, in any epoch.
    #[must_use]
    pub fn is_bound_to(&self, holder: &Fence) -> bool {
        self.fence()
            .is_some_and(|fence| fence.token == holder.token && fence.lease == holder.lease)
    }

    /// Returns the epoch of the fence; 0 without one.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.fence().map_or(0, |fence| fence.epoch)
    }

    /// Returns the field `key`, or `None` if the entity holds no cell of it.
    #[must_use]
    pub fn field(&self, key: &FieldKey) -> Option<&Field> {
        self.fields.get(key).map(|(_, field)| field)
    }

    /// Returns the cells of the field `key`, the winner first.
    pub fn cells_of(&self, key: &FieldKey) -> impl Iterator<Item = &Cell> + use<'_> {
        self.field(key).into_iter().flat_map(Field::cells)
    }

    /// Returns the fields, sorted by key.
    #[inline]
    pub fn fields(&self) -> impl Iterator<Item = (&FieldKey, &Field)> {
        self.fields.iter()
    }

    /// Returns the number of stored fields, including tombstones and bookkeeping.
    #[must_use]
    #[inline]
    pub fn field_count(&self) -> usize {
        self.fields.totals().fields
    }

    /// Returns true if the entity has at least [`LARGE_ENTITY_FIELDS`] fields, or is a long map.
    #[must_use]
    #[inline]
    pub fn is_large(&self) -> bool {
        let totals = self.fields.totals();
        totals.fields >= LARGE_ENTITY_FIELDS
            || (totals.creations > 0 && totals.value_bytes >= LARGE_MAP_BYTES)
    }

    /// Returns the fields that a change of `key` copies if a clone of the entity exists.
    #[must_use]
    pub fn copied_with(&self, key: &FieldKey) -> &[(FieldKey, Field)] {
        self.fields.root().map_or(&[], |root| root.leaf(key))
    }

    /// Returns the approximate encoded size of all slots but one of each number. They come from
    /// the replicas that have counted, so a user cannot avoid them.
    #[must_use]
    pub fn further_slots_bytes(&self) -> usize {
        self.fields.further_slots_bytes()
    }

    /// Returns the fields from the key `first` on. That key must be neither a register nor an
    /// attribute: most entities have only those two kinds of fields, and then need no search.
    #[inline]
    pub(crate) fn untimed_from(&self, first: &FieldKey) -> Iter<'_> {
        match self.fields.totals().untimed {
            0 => Iter::default(),
            _ => self.fields.iter_from(first),
        }
    }

    /// Returns the attributes whose names begin with `prefix`, sorted by name. The others are not
    /// visited.
    pub fn attributes(&self, prefix: &str) -> impl Iterator<Item = (&str, &Field)> + use<'_> {
        self.fields_with_prefix(prefix)
            .filter_map(|(key, field)| Some((key.attribute()?, field)))
    }

    /// Like [`Self::attributes`], for a range of names.
    pub fn attributes_in(&self, names: Range<String>) -> impl Iterator<Item = (&str, &Field)> {
        let Range { start, end } = names;
        self.fields
            .iter_from(&FieldKey::Attribute(start.into()))
            .map_while(|(key, field)| Some((key.attribute()?, field)))
            .take_while(move |(name, _)| **name < *end)
    }

    /// Returns the markers of the offline edits that the write `dot` has applied, with their names.
    /// In a large entity, the others are not visited.
    #[must_use]
    pub fn edit_markers_of(&self, dot: Dot) -> Vec<(&str, &Field)> {
        let Some(index) = self.fields.version_index() else {
            let has_dot = |(_, marker): &(&str, &Field)| marker.cells().any(|cell| cell.dot == dot);
            return self
                .attributes(EDIT_MARKER_PREFIX)
                .filter(has_dot)
                .collect();
        };
        let markers = index.edit_markers(dot).filter_map(|name| {
            let (key, marker) = self.fields.get(&FieldKey::Attribute(name.into()))?;
            Some((key.attribute()?, marker))
        });
        markers.collect()
    }

    /// Like [`Self::attributes`], with their keys.
    pub(crate) fn fields_with_prefix(
        &self,
        prefix: &str,
    ) -> impl Iterator<Item = (&FieldKey, &Field)> + use<'_> {
        let prefix = FieldName::from(prefix);
        self.fields
            .iter_from(&FieldKey::Attribute(prefix.clone()))
            .take_while(move |(key, _)| {
                key.attribute()
                    .is_some_and(|name| name.starts_with(&*prefix))
            })
    }

    /// Returns true if the entity holds no cell.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.fields.root().is_none()
    }

    /// Returns every cell with its field, sorted by field. The winning cell of a field comes first.
    #[inline]
    pub fn cells(&self) -> impl Iterator<Item = (&FieldKey, &Cell)> {
        self.fields
            .iter()
            .flat_map(|(key, field)| field.cells().map(move |cell| (key, cell)))
    }

    /// Returns the dots of all cells, sorted and each once.
    #[must_use]
    pub fn dots(&self) -> Vec<Dot> {
        if let Some(index) = self.fields.dot_index() {
            return index.dots();
        }
        // Neighbours are mostly of one write.
        let mut dots = Vec::new();
        for (_, cell) in self.cells() {
            if dots.last() != Some(&cell.dot) {
                dots.push(cell.dot);
            }
        }
        dots.sort_unstable();
        dots.dedup();
        dots
    }

    /// Returns those of [`Self::dots`] that `vector` does not cover. In a large entity, the others
    /// are not visited.
    #[must_use]
    pub fn uncovered_dots(&self, vector: &VersionVector) -> Vec<Dot> {
        if let Some(index) = self.fields.dot_index() {
            return index.uncovered_dots(vector);
        }
        let mut dots = self.dots();
        dots.retain(|dot| !vector.covers(*dot));
        dots
    }

    /// Returns true if the entity has a cell of the write `dot`.
    #[must_use]
    pub fn has_dot(&self, dot: Dot) -> bool {
        if let Some(index) = self.fields.dot_index() {
            return index.contains(dot);
        }
        self.cells().any(|(_, cell)| cell.dot == dot)
    }

    /// Returns the last dot of `replica`.
    #[must_use]
    pub fn last_dot(&self, replica: ReplicaId) -> Option<Dot> {
        if let Some(index) = self.fields.dot_index() {
            return index.last_dot(replica);
        }
        self.cells()
            .map(|(_, cell)| cell.dot)
            .filter(|dot| dot.replica == replica)
            .max()
    }

    /// Returns the last dot of each replica.
    #[must_use]
    pub fn last_dots(&self) -> CausalContext {
        if let Some(index) = self.fields.dot_index() {
            return index.last_dots();
        }
        self.cells().map(|(_, cell)| cell.dot).collect()
    }

    /// Returns the approximate size of all values in bytes: see [`Value::size`].
    #[must_use]
    pub fn value_bytes(&self) -> usize {
        self.fields.totals().value_bytes
    }

    /// Returns the approximate size of the values and increments, with their names. No deletion
    /// raises it.
    #[must_use]
    pub fn data_bytes(&self) -> usize {
        self.fields.totals().data_bytes
    }

    /// Returns the approximate encoded size of all cells, with their names. It visits no cell.
    #[must_use]
    pub fn encoded_bytes(&self) -> usize {
        self.fields.totals().encoded_bytes()
    }

    /// Returns the approximate encoded size of the tombstones, with their names.
    #[must_use]
    pub fn tombstone_bytes(&self) -> usize {
        self.fields.totals().tombstone_bytes
    }

    /// Returns the part of [`Self::tombstone_bytes`] that the markers of offline edits take.
    #[must_use]
    pub fn edit_marker_bytes(&self) -> usize {
        self.fields.totals().edit_marker_bytes
    }

    /// Returns false if this map or counter has nothing to clean up, at any time.
    #[must_use]
    pub fn may_need_clean_up(&self) -> bool {
        self.fields.totals().temporary > 0 || self.is_emptied_map()
    }

    /// Returns true for a map of which only creations are left, because its fields were removed.
    #[must_use]
    pub fn is_emptied_map(&self) -> bool {
        let totals = self.fields.totals();
        totals.creations > 0 && totals.creations == totals.contents
    }

    /// Returns false if no removal hides an edit of this map. It visits no cell.
    #[must_use]
    pub fn may_hide_edits(&self) -> bool {
        let totals = self.fields.totals();
        totals.nested > 0 || (totals.edits > 0 && (totals.creations == 0 || totals.temporary > 0))
    }

    /// Keeps only the cells for which `keep` returns true.
    pub fn retain(&mut self, mut keep: impl FnMut(&FieldKey, &Cell) -> bool) {
        let fields = self.fields.take().filter_map(|(key, field)| {
            let field = field.filter(|cell| keep(&key, cell))?;
            Some((key, field))
        });
        self.fields = SharedFields::new(fields.collect());
    }

    /// Returns true if a clearing has deleted the cell that the write `dot` made in the field
    /// `key`.
    fn is_cleared(&self, key: &FieldKey, dot: Dot) -> bool {
        self.clearings().any(|dots| dots.covers(dot)) && !key.is_edit_marker()
    }

    /// Returns the dots that each clearing covers.
    pub fn clearings(&self) -> impl Iterator<Item = &CausalContext> {
        let first = FieldKey::Clearing(ReplicaId::from_bytes([0; 16]));
        self.untimed_from(&first)
            .filter_map(|(key, field)| match (key, &field.winner().value) {
                (FieldKey::Clearing(_), Value::Dots(dots)) => Some(dots),
                _ => None,
            })
    }

    /// Returns true if the entity holds something that can be garbage-collected later: a removal, a
    /// clearing or a tombstone, or all cells of a hidden entity. The last cell of an entity with a
    /// fence stays for ever.
    #[must_use]
    pub fn is_garbage(&self) -> bool {
        if self.fence.is_some() && self.cells().nth(1).is_none() {
            return false;
        }
        self.fields.totals().deletions > 0 || (!self.is_empty() && !self.is_visible())
    }

    /// Returns true if an attribute has a value among its conflicts. Tombstones among the conflicts
    /// do not count, because each replica garbage-collects them at a different time.
    ///
    /// Concurrent values of one field can be stored in separate attributes. Such a value counts
    /// too, even if the others are gone.
    #[must_use]
    pub fn has_conflicts(&self) -> bool {
        self.fields.totals().conflicts > 0
    }
}
