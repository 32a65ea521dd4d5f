//! Asks `Deserialize` what a part of a record is.
//!
//! To a `Serializer`, an untagged enum looks like a struct. But the two refuse wrong input with
//! different errors. A part merges only if its error is that of a struct or a map. So an unknown
//! error is safe: the part is then replaced as a whole.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Error, Result, Value, json};

use super::shape::{Kind, Shape};
use crate::Fields;

/// An object of a serialized record.
#[derive(Clone, Copy)]
pub(super) struct Object<'a> {
    pub(super) members: &'a Fields,
    pub(super) shape: &'a Shape,
}

impl<'a> Object<'a> {
    pub(super) fn new(json: &'a Value, shape: &'a Shape) -> Option<Self> {
        json.as_object().map(|members| Self { members, shape })
    }

    pub(super) fn child(self, name: &str) -> Option<Self> {
        Self::new(self.members.get(name)?, self.shape.members.get(name)?)
    }

    /// Returns the start of the JSON text: all fields but `omitted`, each with a comma. It has no
    /// entries of a map, because they can be many and none is required.
    fn open_text(self, omitted: Option<&str>) -> String {
        let names = self.shape.fields.iter();
        let fields = names
            .filter(|name| Some(name.as_str()) != omitted)
            .filter_map(|name| Some(format!("{}:{},", json!(name), self.members.get(name)?)));
        format!("{{{}", fields.collect::<String>())
    }
}

/// The JSON text of a record, with a gap for one value.
pub(super) struct Probe {
    prefix: String,
    depth: usize,
    round_trip: fn(&str) -> Result<Value>,
}

impl Probe {
    /// Returns the probe whose gap is the whole record.
    pub(super) fn new<T: Serialize + DeserializeOwned>() -> Self {
        Self {
            prefix: String::new(),
            depth: 0,
            round_trip: |text| serde_json::to_value(serde_json::from_str::<T>(text)?),
        }
    }

    /// Returns the probe for a member of `object`, which is in the gap of this one.
    pub(super) fn child(&self, object: Object<'_>, name: &str) -> Self {
        let siblings = object.open_text(Some(name));
        Self {
            prefix: format!("{}{siblings}{}:", self.prefix, json!(name)),
            depth: self.depth + 1,
            round_trip: self.round_trip,
        }
    }

    /// Returns the members that must change together, such as those of a flattened enum. The others
    /// merge one by one. Returns `None` if `object` is neither a struct nor a map.
    pub(super) fn group(&self, object: Object<'_>) -> Option<BTreeSet<String>> {
        let shape = object.shape;
        match shape.kind {
            Kind::Null | Kind::Atom => return None,
            Kind::Json => return Some(BTreeSet::new()),
            Kind::Struct | Kind::Map => {}
        }
        let error = self.read("true").err()?.to_string();
        let expected = error.strip_prefix("invalid type: boolean `true`, expected ")?;
        if shape.has_tag && !expected.starts_with("struct ") {
            return None;
        }
        if shape.kind == Kind::Struct {
            return Some(BTreeSet::new());
        }
        // A struct refuses a repeated field of its own at once. A flattened struct does so at the
        // end of the object, but so does a flattened enum with a tag.
        let start = object.open_text(None);
        let end = if shape.has_tag { "," } else { "}" };
        let group = object.members.iter().filter(|(name, value)| {
            if !shape.fields.contains(*name) {
                return shape.has_tag;
            }
            let result = self.read(&format!("{start}{}:{value}{end}", json!(name)));
            result.err().as_ref().and_then(duplicate_field).is_none()
        });
        Some(group.map(|(name, _)| name.clone()).collect())
    }

    /// Returns the stored name of each field that is stored under a `#[serde(alias)]`.
    pub(super) fn aliases(&self, object: Object<'_>, stored: &Fields) -> BTreeMap<String, String> {
        let start = object.open_text(None);
        let unknown = stored.iter();
        let unknown = unknown.filter(|(name, _)| !object.members.contains_key(*name));
        let aliases = unknown.filter_map(|(name, value)| {
            let result = self.read(&format!("{start}{}:{value}}}", json!(name)));
            Some((duplicate_field(&result.err()?)?, name.clone()))
        });
        aliases.collect()
    }

    /// Returns a value that means the same as the absence of a skipped field, such as null for
    /// `None`. Unlike a removal, it can win against a concurrent value.
    pub(super) fn placeholder(&self, object: Object<'_>, name: &str) -> Option<Value> {
        let start = object.open_text(None);
        let absent = self
            .read(&format!("{}}}", start.trim_end_matches(',')))
            .ok()?;
        let field = self.child(object, name);
        [
            json!(null),
            json!(false),
            json!(0),
            json!(""),
            json!({}),
            json!([]),
        ]
        .into_iter()
        .find(|value| {
            field
                .read(&value.to_string())
                .is_ok_and(|read| read == absent)
        })
    }

    /// Returns true if both values decode, and give the same record.
    pub(super) fn is_equivalent<V: Serialize>(&self, one: &V, other: &V) -> bool {
        let [one, other] = [one, other].map(|value| self.read(&json!(value).to_string()).ok());
        one.is_some() && one == other
    }

    /// Decodes the record with `text` in the gap, and encodes it for a comparison.
    fn read(&self, text: &str) -> Result<Value> {
        let end = "}".repeat(self.depth);
        let mut record = (self.round_trip)(&format!("{}{text}{end}", self.prefix))?;
        sort_arrays(&mut record);
        Ok(record)
    }
}

/// Returns the field that an error reports as repeated.
pub(super) fn duplicate_field(error: &Error) -> Option<String> {
    let text = error.to_string();
    let (name, _) = text.strip_prefix("duplicate field `")?.rsplit_once('`')?;
    Some(name.to_owned())
}

/// Removes the random order of each `HashSet`.
fn sort_arrays(json: &mut Value) {
    match json {
        Value::Array(items) => {
            items.iter_mut().for_each(sort_arrays);
            items.sort_by_cached_key(Value::to_string);
        }
        Value::Object(members) => members.values_mut().for_each(sort_arrays),
        _ => {}
    }
}
