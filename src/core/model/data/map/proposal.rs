//! A record as it would be if one write won everywhere.
//!
//! An offline edit can lose, or can arrive before its record. Its values are then hidden, but a
//! later merge can show them. So a schema must judge them too.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{Dot, Entity, Entry, LazyOrMap};
use serde_json::{Map as Object, Value};

use super::{Excerpt, FieldValue, Map};

/// The visible record after a write, with the values of that write on top.
#[derive(Debug)]
pub struct ProposedRecord {
    /// The fields, as a JSON object.
    pub json: Value,
    /// The fields in which the write stores a value or an increment.
    pub fields: BTreeSet<String>,
    /// The JSON pointers of those values.
    values: BTreeSet<String>,
    /// The JSON pointers at which the write needs an object, but none is visible.
    objects: BTreeSet<String>,
}

impl ProposedRecord {
    /// Reads the write `dot` from the entity `after` it. The record has only the `excerpt`.
    #[must_use]
    pub fn new(after: &Entity, dot: Dot, excerpt: &Excerpt, now_ms: u64) -> Self {
        let visible = Map::read(after, now_ms).map(|map| map.excerpt(excerpt));
        let mut record = Self {
            json: visible.unwrap_or_else(|| Object::new().into()),
            fields: BTreeSet::new(),
            values: BTreeSet::new(),
            objects: BTreeSet::new(),
        };
        let state = LazyOrMap::new(after, now_ms);
        let map = excerpt.view(&state);
        // Expired values count too, because another node may have renewed them.
        for name in map
            .names(0)
            .into_iter()
            .filter(|name| excerpt.has_field(name))
        {
            for entry in map.writes(name, 0).filter(|entry| entry.cell.dot == dot) {
                record.insert(entry);
            }
        }
        for name in map.counted_by(dot) {
            if map.increments(name, now_ms).is_some() {
                record.fields.insert(name.to_owned());
                record.values.insert(pointer(name));
            }
        }
        record
    }

    /// Returns true if the JSON pointer `path` leads into a value of the write.
    #[must_use]
    pub fn names(&self, path: &str) -> bool {
        let parents = path.match_indices('/').map(|(end, _)| &path[..end]);
        self.objects.contains(path) || parents.chain([path]).any(|path| self.values.contains(path))
    }

    fn insert(&mut self, entry: &Entry<'_>) {
        self.fields.insert(entry.name.to_owned());
        let mut require_object = |json: &mut Value, path: &str| {
            if !json.is_object() {
                *json = Object::new().into();
                self.objects.insert(path.to_owned());
            }
        };
        let mut json = &mut self.json;
        let mut path = String::new();
        for name in entry.path().names() {
            require_object(json, &path);
            json = &mut json[name];
            path += &pointer(name);
        }
        if entry.is_creation() {
            require_object(json, &path);
        } else if let Some(value) = FieldValue::decode(entry.bytes) {
            *json = value.into_json();
            self.values.insert(path);
        }
    }
}

/// Returns the JSON pointer of a field (RFC 6901).
#[must_use]
pub fn pointer(name: &str) -> String {
    format!("/{}", name.replace('~', "~0").replace('/', "~1"))
}
