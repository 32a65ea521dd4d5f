//! Reads a map.

use std::{borrow::Cow, collections::BTreeMap};

use grapevine_crdt::raw::{Dot, Entity, LazyOrMap, Timestamp};
use serde_json::{Map as Object, Value};

use super::{
    Excerpt, FieldJson, FieldValue, MapConflicts,
    tree::{Tree, field_value},
    value::is_stamp,
};

/// A map that exists.
#[derive(Clone, Debug)]
pub struct Map<'a> {
    state: Box<LazyOrMap<'a>>,
    now_ms: u64,
    /// The time at which the map expires, in milliseconds since 1970-01-01T00:00:00Z.
    pub expires_ms: Option<u64>,
}

impl<'a> Map<'a> {
    /// Reads what `entity` shows at `now_ms`. Returns `None` if the map is absent.
    #[must_use]
    pub fn read(entity: &'a Entity, now_ms: u64) -> Option<Self> {
        let state = (!entity.is_empty()).then(|| LazyOrMap::new(entity, now_ms))?;
        let expires_ms = state.deadline()?.unix_ms();
        Some(Self {
            state: Box::new(state),
            now_ms,
            expires_ms,
        })
    }

    /// Hides the values that have expired at the later time `now_ms`.
    pub(super) const fn expire_values(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
    }

    /// Returns the value of a field.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<FieldValue> {
        field_value(&self.state.partial([name]), name, self.now_ms)
    }

    /// Returns the value at a path such as `site.floor`, or null. Dots lead only into objects.
    #[must_use]
    pub fn value_at(&self, path: &str) -> Value {
        let mut names = path.split('.');
        let field = names.next().and_then(|name| self.get(name));
        let field = field.map_or(Value::Null, FieldValue::into_json);
        names.fold(field, |mut value, name| {
            value.get_mut(name).map_or(Value::Null, Value::take)
        })
    }

    /// Returns the value of a field, or null, and at least the conflicts in it. With `members`,
    /// both are right only for these members of the field, and few others are read.
    pub(crate) fn with_conflicts(
        &self,
        name: &str,
        members: Option<&[String]>,
    ) -> (Value, MapConflicts<'a>) {
        let map = match members {
            Some(members) => Cow::Owned(self.state.members(name, members)),
            None => self.state.partial([name]),
        };
        let value = field_value(&map, name, self.now_ms).map_or_default(FieldValue::into_json);
        (value, MapConflicts::from_view(&map, self.now_ms))
    }

    /// Returns the fields, sorted by name.
    pub fn fields(&self) -> impl Iterator<Item = (&'a str, FieldValue)> {
        let names = self.state.whole().names(self.now_ms).into_iter();
        names.filter_map(|name| Some((name, self.get(name)?)))
    }

    /// Returns the number of fields.
    #[must_use]
    #[allow(
        clippy::len_without_is_empty,
        reason = "a map without fields does not exist"
    )]
    pub fn len(&self) -> usize {
        let map = self.state.whole();
        let names = map.names(self.now_ms).into_iter();
        names
            .filter(|name| map.get(name, self.now_ms).is_some())
            .count()
    }

    /// Returns the fields as a JSON object.
    #[must_use]
    pub fn to_json(&self) -> Object<String, Value> {
        self.fields()
            .map(|(name, value)| (name.to_owned(), value.into_json()))
            .collect()
    }

    /// Returns a part of the map as a JSON object.
    #[must_use]
    pub fn excerpt(&self, excerpt: &Excerpt) -> Value {
        let fields = self.fields_in(excerpt).into_iter();
        fields
            .map(|(name, value)| (name, value.into_json()))
            .collect()
    }

    /// Like [`Self::fields`], for a part of the map.
    #[must_use]
    pub fn fields_in(&self, excerpt: &Excerpt) -> Vec<(&'a str, FieldValue)> {
        let map = excerpt.view(&self.state);
        let names = map.names(self.now_ms).into_iter();
        names
            .filter(|name| excerpt.has_field(name))
            .filter_map(|name| {
                let mut value = field_value(&map, name, self.now_ms)?;
                if let FieldValue::Json(json) = &mut value {
                    excerpt.trim(json);
                }
                Some((name, value))
            })
            .collect()
    }

    /// Like [`Self::to_json`], for a response: it parses no value that has nothing to merge.
    #[must_use]
    pub fn to_response(&self) -> BTreeMap<&'a str, FieldJson<'a>> {
        let map = self.state.whole();
        let stored = |name| {
            let json = FieldJson::stored(
                map.get(name, self.now_ms)
                    .filter(|field| field.sum == 0)?
                    .bytes?,
            )?;
            Tree::is_single_value(map, name, self.now_ms).then_some(json)
        };
        let built = |name| Some(FieldJson::Built(self.get(name)?.into_json()));
        let names = map.names(self.now_ms).into_iter();
        names
            .filter_map(|name| Some((name, stored(name).or_else(|| built(name))?)))
            .collect()
    }

    /// Returns true if each value of the write `dot` is the whole visible value of its field. So
    /// none is hidden, has expired, or merges with another write. `excerpt` is that of the write.
    #[must_use]
    pub fn shows_plainly(&self, dot: Dot, excerpt: &Excerpt) -> bool {
        let map = &*excerpt.view(&self.state);
        // At the time 0, nothing has expired yet.
        let is_written = |name: &&str| map.writes(name, 0).any(|entry| entry.cell.dot == dot);
        map.names(0).into_iter().filter(is_written).all(|name| {
            let field = map.get(name, self.now_ms);
            Tree::is_single_value(map, name, 0)
                && field.is_some_and(|field| field.bytes.is_some() && field.sum == 0)
        })
    }

    /// Returns the time of the newest value or increment.
    #[must_use]
    pub fn updated(&self) -> Timestamp {
        self.state.whole().updated(self.now_ms)
    }

    /// Like [`Self::updated`], without stamps. A stamp has the time at which its edit reached a
    /// node, so that a backdated edit cannot leave the name of an earlier editor.
    ///
    /// A creation counts too, because the values of a recovery keep their old times.
    #[must_use]
    pub fn edited(&self) -> Timestamp {
        let map = self.state.whole();
        let edited = map.updated_among(self.now_ms, |entry| !is_stamp(entry.bytes));
        edited
            .max(map.created(self.now_ms))
            .unwrap_or_else(|| self.updated())
    }

    /// Returns the values that lost a conflict, as of the time at which the map was read.
    #[must_use]
    pub fn conflicts(&self) -> MapConflicts<'a> {
        MapConflicts::from_view(self.state.whole(), self.now_ms)
    }
}
