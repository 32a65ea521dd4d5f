//! Finds the fields of an entity that belong to the paths of a map, without a view of the map.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    OrMapView,
    keys::{MAP_CREATION_PREFIX, PATH_PREFIX, content, is_map_creation, is_nested, split_key},
    path::{self, Path},
    selection::Selection,
    summary::Chunk,
};
use crate::raw::{Cell, Dot, EDIT_MARKER_PREFIX, Entity, Field, FieldKey};

impl FieldKey {
    /// Returns the path in a map to which the values, creations or masks under this key belong.
    #[must_use]
    pub fn map_path(&self) -> Option<Path<'_>> {
        let has_values = self.attribute()?.starts_with(['=', '~']) || is_nested(self);
        let (field, members) = has_values.then(|| split_key(self))?;
        Some(Path::new(field, members))
    }

    /// Returns true for the key of a mask, which cancels a member of a value of a map.
    #[must_use]
    pub fn is_mask(&self) -> bool {
        is_nested(self) && self.attribute().is_some_and(|key| key.ends_with('-'))
    }

    /// Returns true for the key of a creation of a map or of an object.
    #[must_use]
    pub fn is_creation(&self) -> bool {
        let text = self
            .attribute()
            .and_then(|name| name.strip_prefix(PATH_PREFIX));
        text.is_some_and(|text| path::skip(text).starts_with('{'))
    }
}

impl<'a> OrMapView<'a> {
    /// Returns the fields of this view whose increments the write `dot` has changed.
    pub fn counted_by(&self, dot: Dot) -> impl Iterator<Item = &'a str> {
        self.single_slots(None)
            .filter(move |stored| self.entity.cells_of(stored.key).any(|cell| cell.dot == dot))
            .map(|stored| stored.name)
    }
}

impl Entity {
    /// Returns true if a creation of the object at `path` is stored.
    #[must_use]
    pub fn has_creation(&self, path: &Path<'_>) -> bool {
        self.fields_with_prefix(&format!("{PATH_PREFIX}{path}{{"))
            .any(|(_, field)| field.cells().any(|cell| content(cell).is_some()))
    }

    /// Returns the fields of a map that have nested values, creations or masks.
    #[must_use]
    pub fn nested_field_names(&self) -> BTreeSet<&str> {
        if self.fields.totals().nested == 0 {
            return BTreeSet::new();
        }
        self.fields_with_prefix(PATH_PREFIX)
            .filter(|(key, field)| {
                is_nested(key) && field.cells().any(|cell| content(cell).is_some())
            })
            .map(|(key, _)| split_key(key).0)
            .collect()
    }

    /// Returns the paths of the nested values and masks among `count` fields. These begin at
    /// `first`, or else at the first nested one.
    pub fn nested_paths(
        &self,
        first: Option<&FieldKey>,
        count: usize,
    ) -> impl Iterator<Item = Path<'_>> + use<'_> {
        let start = FieldKey::Attribute(PATH_PREFIX.into());
        self.fields
            .iter_from(first.unwrap_or(&start))
            .take(count)
            .filter(|(key, field)| {
                is_nested(key)
                    && !key.is_creation()
                    && field.cells().any(|cell| content(cell).is_some())
            })
            .filter_map(|(key, _)| key.map_path())
    }

    /// Returns the nested values, creations and masks at `path` and below it.
    pub(super) fn nested_fields(
        &self,
        path: &Path<'_>,
    ) -> impl Iterator<Item = (&FieldKey, &Field)> + use<'_> {
        self.fields_with_prefix(&format!("{PATH_PREFIX}{path}"))
    }

    /// Returns the fields that have several cells. In a large entity, it visits few others.
    #[must_use]
    pub fn concurrent_fields(&self) -> Vec<(&FieldKey, &Field)> {
        self.find_fields(
            |chunk| chunk.summary().has_concurrent_cells,
            |_, field| !field.conflicts().is_empty(),
        )
    }

    /// Returns the markers of the offline edits that several nodes have applied. In a large entity,
    /// it visits few other fields, however many conflicts they have.
    pub fn duplicated_edit_markers(&self) -> impl Iterator<Item = &Field> {
        let first = FieldKey::Attribute(EDIT_MARKER_PREFIX.into());
        let may_have_markers = |chunk: &Chunk| {
            let least = &chunk.first().0;
            least.is_edit_marker() || (*least <= first && first <= chunk.last().0)
        };
        let fields = self.find_fields(
            |chunk| may_have_markers(chunk) && chunk.summary().has_concurrent_cells,
            |key, field| !field.conflicts().is_empty() && key.is_edit_marker(),
        );
        fields.into_iter().map(|(_, field)| field)
    }

    /// Returns the dots in the causal contexts of all cells. In a large entity, it visits few cells
    /// that have none, such as edit markers.
    pub fn replaced_dots(&self) -> impl Iterator<Item = Dot> {
        let has_context =
            |_: &FieldKey, field: &Field| field.cells().any(|cell| !cell.seen.is_empty());
        let fields = self.find_fields(|chunk| chunk.summary().has_contexts, has_context);
        let cells = fields.into_iter().flat_map(|(_, field)| field.cells());
        cells.flat_map(|cell| cell.seen.iter())
    }

    /// Returns the fields that match. `has_match` says whether a chunk may have such a field.
    fn find_fields(
        &self,
        has_match: impl Fn(&Chunk) -> bool,
        matches: impl Fn(&FieldKey, &Field) -> bool,
    ) -> Vec<(&FieldKey, &Field)> {
        let is_match = |(key, field): &(&FieldKey, &Field)| matches(key, field);
        if !self.is_large() {
            return self.fields().filter(is_match).collect();
        }
        let mut fields = Vec::new();
        let mut chunks: Vec<&Chunk> = self.fields.root().into_iter().collect();
        while let Some(chunk) = chunks.pop() {
            if has_match(chunk) {
                let entries = chunk.entries().iter().map(|(key, field)| (key, field));
                fields.extend(entries.filter(is_match));
                chunks.extend(chunk.children().iter().rev());
            }
        }
        fields
    }

    /// Returns fields of a map in buckets. A bucket has the values at one path, or the creations
    /// there, and the tombstones that have cancelled some of them. Buckets without a selected cell
    /// may be missing.
    pub fn fields_by_path(
        &self,
        is_selected: impl Fn(&Cell) -> bool,
    ) -> Vec<Vec<(&FieldKey, &Field)>> {
        let paths: BTreeSet<_> = self
            .cells()
            .filter(|(_, cell)| is_selected(cell))
            .filter_map(|(key, _)| key.map_path())
            .collect();
        let mut selection = Selection::new(None);
        selection
            .fields
            .extend(self.fields_with_prefix(MAP_CREATION_PREFIX));
        selection.add_paths(self, &paths);
        let mut buckets: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (key, field) in selection.fields {
            let name = key.attribute().unwrap_or_default();
            let suffix = name.strip_prefix(PATH_PREFIX).map_or(name, path::skip);
            if suffix.starts_with(['=', '~', '{']) {
                let bucket = (
                    split_key(key),
                    suffix.starts_with('{'),
                    is_map_creation(key),
                );
                buckets.entry(bucket).or_default().push((key, field));
            }
        }
        buckets.into_values().collect()
    }
}
