//! The fields of an entity. Clones share them until one changes, so a clone costs no copy.
//!
//! A large entity also remembers the results that need all its cells. So a request for one field
//! of a cached entity visits no others.

use core::{fmt, ops::Deref};
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{CausalContext, Field, FieldKey, entity::CellSummary, or_map::MapSummary};

/// The number of fields from which an entity is *large*.
pub const LARGE_ENTITY_FIELDS: usize = 256;

type Fields = BTreeMap<FieldKey, Field>;

/// A copy-on-write map of fields. An empty one needs no allocation.
#[derive(Clone, Default)]
pub(crate) struct SharedFields(Option<Arc<Shared>>);

#[derive(Clone, Default)]
struct Shared {
    fields: Fields,
    memo: OnceLock<Box<Memo>>,
}

/// The remembered results.
#[derive(Clone, Default)]
pub(crate) struct Memo {
    pub(crate) cells: OnceLock<CellSummary>,
    pub(crate) last_dots: OnceLock<CausalContext>,
    pub(crate) map: OnceLock<MapSummary>,
}

impl SharedFields {
    /// Returns the fields for a change. It copies them if a clone exists.
    pub(crate) fn make_mut(&mut self) -> &mut Fields {
        let shared = Arc::make_mut(self.0.get_or_insert_default());
        shared.memo.take();
        &mut shared.fields
    }

    /// Returns the result of `compute`, which must depend only on the fields. A large entity
    /// remembers it in `slot`.
    pub(crate) fn memoize<T: Clone>(
        &self,
        slot: impl FnOnce(&Memo) -> &OnceLock<T>,
        compute: impl FnOnce() -> T,
    ) -> T {
        match &self.0 {
            Some(shared) if shared.fields.len() >= LARGE_ENTITY_FIELDS => {
                let memo = shared.memo.get_or_init(Box::default);
                slot(memo).get_or_init(compute).clone()
            }
            Some(_) | None => compute(),
        }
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
        let (fields, memo) = (Fields::deserialize(deserializer)?, OnceLock::new());
        Ok(Self(Some(Arc::new(Shared { fields, memo }))))
    }
}
