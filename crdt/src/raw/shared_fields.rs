//! The fields of an entity. Clones share them until one changes, so a clone costs no copy.
//!
//! A large entity also remembers the results that need all its cells. So a request for one field
//! of a cached entity visits no others, and neither does a merge of one cell.

use core::{fmt, ops::Deref};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::{Arc, OnceLock},
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::raw::{
    Cell, Field, FieldKey,
    cell_index::{CellIndex, CellTotals, Sign},
    or_map::MapSummary,
};

/// The number of fields from which an entity is *large*.
pub const LARGE_ENTITY_FIELDS: usize = 256;

type Fields = BTreeMap<FieldKey, Field>;

/// A copy-on-write map of fields. An empty one needs no allocation.
#[derive(Clone, Default)]
pub(crate) struct SharedFields(Option<Arc<Shared>>);

#[derive(Clone, Default)]
struct Shared {
    fields: Fields,
    totals: CellTotals,
    memo: OnceLock<Box<Memo>>,
}

/// The remembered results of a large entity.
#[derive(Clone)]
struct Memo {
    index: CellIndex,
    map: OnceLock<MapSummary>,
}

impl SharedFields {
    /// Visits each cell once, for the totals.
    pub(crate) fn new(fields: Fields) -> Self {
        Self(Some(Arc::new(Shared {
            totals: CellTotals::new(&fields),
            fields,
            memo: OnceLock::new(),
        })))
    }

    /// Removes all fields and returns them. It copies them if a clone exists.
    pub(crate) fn take(&mut self) -> Fields {
        let shared = self.0.take().map(Arc::unwrap_or_clone);
        shared.unwrap_or_default().fields
    }

    #[inline]
    pub(crate) fn totals(&self) -> CellTotals {
        self.0.as_ref().map(|it| it.totals).unwrap_or_default()
    }

    /// Merges a cell into its field. Returns true if the field changed.
    pub(crate) fn merge(&mut self, key: FieldKey, cell: Cell) -> bool {
        let Shared {
            fields,
            totals,
            memo,
        } = Arc::make_mut(self.0.get_or_insert_default());
        let mut count = |key: &FieldKey, field: &Field, sign| {
            totals.count(key, field, sign);
            if let Some(memo) = memo.get_mut() {
                memo.index.count(key, field, sign);
                memo.map.take();
            }
        };
        match fields.entry(key) {
            Entry::Vacant(entry) => {
                let field = Field::new(cell);
                count(entry.key(), &field, Sign::Plus);
                entry.insert(field);
                true
            }
            Entry::Occupied(mut entry) => {
                let rule = entry.key().rule();
                count(entry.key(), entry.get(), Sign::Minus);
                let changed = entry.get_mut().merge(rule, cell);
                count(entry.key(), entry.get(), Sign::Plus);
                changed
            }
        }
    }

    /// Returns the index of a large entity.
    #[inline]
    pub(crate) fn index(&self) -> Option<&CellIndex> {
        self.memo().map(|memo| &memo.index)
    }

    /// Returns the summary of a large entity as a map. `compute` must depend only on the fields.
    pub(crate) fn map_summary(
        &self,
        compute: impl FnOnce(&CellIndex) -> MapSummary,
    ) -> Option<&MapSummary> {
        let memo = self.memo()?;
        Some(memo.map.get_or_init(|| compute(&memo.index)))
    }

    #[inline]
    fn memo(&self) -> Option<&Memo> {
        let Shared { fields, memo, .. } = self.0.as_deref()?;
        let new = || {
            let (index, map) = (CellIndex::new(fields), OnceLock::new());
            Box::new(Memo { index, map })
        };
        (fields.len() >= LARGE_ENTITY_FIELDS).then(|| &**memo.get_or_init(new))
    }
}

impl Deref for SharedFields {
    type Target = Fields;

    #[inline]
    fn deref(&self) -> &Fields {
        static EMPTY: Fields = Fields::new();
        self.0.as_ref().map_or(&EMPTY, |shared| &shared.fields)
    }
}

impl PartialEq for SharedFields {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for SharedFields {}

impl fmt::Debug for SharedFields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl Serialize for SharedFields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for SharedFields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Fields::deserialize(deserializer).map(Self::new)
    }
}
