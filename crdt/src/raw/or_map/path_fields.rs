//! Finds the fields of an entity that belong to the paths of a map, without a view of the map.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    keys::{PATH_PREFIX, content, is_map_creation, is_nested, split_key},
    path::{self, Path},
};
use crate::raw::{Entity, Field, FieldKey};

impl Entity {
    /// Returns the fields of a map that have nested values, creations or masks.
    #[must_use]
    pub fn nested_field_names(&self) -> BTreeSet<&str> {
        if self.fields.totals().nested == 0 {
            return BTreeSet::new();
        }
        self.fields_with_prefix(PATH_PREFIX.to_owned())
            .filter(|(key, field)| {
                is_nested(key) && field.cells().any(|cell| content(cell).is_some())
            })
            .map(|(key, _)| split_key(key).0)
            .collect()
    }

    /// Returns the nested values, creations and masks of the field `name`.
    pub(super) fn nested_fields(
        &self,
        name: &str,
    ) -> impl Iterator<Item = (&FieldKey, &Field)> + use<'_> {
        self.fields_with_prefix(format!("{PATH_PREFIX}{}", Path::from(name)))
    }

    /// Returns the fields of a map in groups. A group has the values at one path, or the creations
    /// there, and the tombstones that have cancelled some of them.
    #[must_use]
    pub fn fields_by_path(&self) -> Vec<Vec<(&FieldKey, &Field)>> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (key, field) in self.fields() {
            let name = key.attribute().unwrap_or_default();
            let suffix = name.strip_prefix(PATH_PREFIX).map_or(name, path::skip);
            if suffix.starts_with(['=', '~', '{']) {
                let group = (
                    split_key(key),
                    suffix.starts_with('{'),
                    is_map_creation(key),
                );
                groups.entry(group).or_default().push((key, field));
            }
        }
        groups.into_values().collect()
    }
}
