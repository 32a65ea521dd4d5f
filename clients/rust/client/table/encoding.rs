//! How a record is stored in a map.
//!
//! The members of a struct or a map are the fields. Concurrent puts mix their fields, so what must
//! not mix shares one field: see [`WHOLE`] and [`GROUP`]. A map that has an enum in plain fields
//! decodes too, and the first change of the enum moves it.

use std::collections::BTreeSet;

use serde::{Serialize, de::DeserializeOwned, ser::Error as _};
use serde_json::{Error, Result, Value, json};
use serde_path_to_error::deserialize;

use super::{
    diff::{Diff, Edit},
    probe::{Object, Probe, duplicate_field},
    shape::Shape,
};
use crate::Fields;

/// The field with a record that is neither a struct nor a map.
const WHOLE: &str = "$whole";
/// The field with the members that must change together. It also lets an empty record exist.
const GROUP: &str = "$group";

/// A serialized record.
pub(super) struct Encoded {
    json: Value,
    shape: Shape,
}

impl Encoded {
    pub(super) fn new(record: &impl Serialize) -> Result<Self> {
        Ok(Self {
            shape: Shape::new(record)?,
            json: serde_json::to_value(record)?,
        })
    }

    fn object(&self) -> Option<Object<'_>> {
        Object::new(&self.json, &self.shape)
    }

    /// Refuses `fields` if a read would not return this record.
    fn check<T: Serialize + DeserializeOwned>(&self, fields: &Fields) -> Result<()> {
        let read = Shape::new(&decode::<T>(fields)?.0)?;
        if read.wrapped_nulls != self.shape.wrapped_nulls {
            return Err(Error::custom(
                "JSON has the same null for `None` and `Some(None)`; use an enum",
            ));
        }
        match self.shape.differing_field(&read) {
            Some(name) => Err(Error::custom(format!("a read would change `{name}`"))),
            None => Ok(()),
        }
    }
}

/// Returns the record in a map, and the JSON that it was decoded from.
pub(super) fn decode<T: DeserializeOwned>(fields: &Fields) -> Result<(T, Value)> {
    if let Some(json) = fields.get(WHOLE) {
        return Ok((deserialize(json).map_err(Error::custom)?, json.clone()));
    }
    let mut members = fields.clone();
    if let Some(Value::Object(group)) = members.remove(GROUP) {
        members.extend(group);
    }
    let mut json = Value::Object(members);
    loop {
        let error = match deserialize(&json) {
            Ok(record) => return Ok((record, json)),
            Err(error) => error,
        };
        // Two versions of a program have written a field and its alias. Both can read the alias.
        duplicate_field(error.inner())
            .filter(|_| error.path().iter().next().is_none())
            .and_then(|name| json.as_object_mut()?.remove(&name))
            .ok_or_else(|| Error::custom(error))?;
    }
}

/// Returns the body of the `PUT` that stores a record.
pub(super) fn put_body<T: Serialize + DeserializeOwned>(record: &T) -> Result<Fields> {
    let encoded = Encoded::new(record)?;
    let probe = Probe::new::<T>();
    let no_fields = Fields::new();
    let diff = if let Some(object) = encoded.object()
        && let Some(group) = probe.group(object)
    {
        let skipped = object.shape.skipped.iter();
        let edits = skipped
            .filter_map(|&name| Some((name.to_owned(), probe.placeholder(object, name)?)))
            .chain(object.members.clone())
            .map(|(name, value)| (name, Edit::Replace(value)))
            .collect();
        store_members(&no_fields, &no_fields, Diff { edits, group })
    } else {
        store_whole(&no_fields, encoded.json.clone())
    };
    encoded.check::<T>(&diff.apply(no_fields))?;
    Ok(diff.into_patch(&Value::Null))
}

/// Returns the merge patch that changes the record `before` into `record`. `stored` is the JSON
/// that [`decode`] has found in `fields`.
pub(super) fn patch_body<T: Serialize + DeserializeOwned>(
    fields: Fields,
    stored: &Value,
    before: &Encoded,
    record: &T,
) -> Result<Fields> {
    let after = Encoded::new(record)?;
    let diff = if before.json == after.json {
        Diff::default()
    } else if let Some(members) = stored.as_object()
        && let Some((old, new)) = before.object().zip(after.object())
        && let Some(diff) = Diff::new(&Probe::new::<T>(), members, old, new)
    {
        store_members(&fields, members, diff)
    } else {
        store_whole(&fields, after.json.clone())
    };
    after.check::<T>(&diff.apply(fields.clone()))?;
    Ok(diff.into_patch(&fields.into()))
}

fn store_whole(fields: &Fields, json: Value) -> Diff {
    let removals = fields.keys().map(|name| (name.clone(), Edit::Remove));
    let mut diff = Diff {
        edits: removals.collect(),
        group: BTreeSet::new(),
    };
    diff.edits.insert(WHOLE.to_owned(), Edit::Replace(json));
    diff
}

/// Turns the changes of a record's `members` into those of the `fields` of its map.
fn store_members(fields: &Fields, members: &Fields, mut diff: Diff) -> Diff {
    let mut result = diff.apply(members.clone());
    if fields.contains_key(WHOLE) {
        return store_whole(fields, result.into());
    }
    diff.group.extend(stored_group(fields));
    if diff.changes_group() || result.is_empty() {
        result.retain(|name, _| diff.group.contains(name));
        diff.edits.retain(|name, _| !diff.group.contains(name));
        let moved = fields.keys().filter(|name| diff.group.contains(*name));
        diff.edits
            .extend(moved.map(|name| (name.clone(), Edit::Remove)));
        diff.edits
            .insert(GROUP.to_owned(), Edit::Replace(result.into()));
    }
    diff
}

/// Returns the names that are in the group, whatever the type of the record says.
fn stored_group(fields: &Fields) -> impl Iterator<Item = String> {
    let group = fields.get(GROUP).and_then(Value::as_object);
    let names = group.into_iter().flat_map(Fields::keys).cloned();
    names.chain([WHOLE, GROUP].map(str::to_owned))
}

/// Returns the stored name of the integer `field`, and its value. The map may lack it: for example,
/// if it has a default.
pub(super) fn find_integer<T: Serialize + DeserializeOwned>(
    fields: &Fields,
    record: &T,
    field: &str,
) -> Result<(String, i64)> {
    let no_integer = || Error::custom("the record has no such integer field");
    let mut encoded = Encoded::new(record)?;
    let value = match &encoded.json[field] {
        Value::Null => 0,
        value => value.as_i64().ok_or_else(no_integer)?,
    };
    if encoded.json[field].is_null() {
        // A field that is skipped or `None` shows its type only when it has a value.
        let mut sample = fields.clone();
        sample.insert(field.to_owned(), json!(1));
        encoded = Encoded::new(&decode::<T>(&sample).map_err(|_| no_integer())?.0)?;
        let is_known = encoded.shape.is_plain_map() || encoded.shape.fields.contains(field);
        if !is_known || encoded.json[field] != json!(1) {
            return Err(no_integer());
        }
    }
    let probe = Probe::new::<T>();
    let object = encoded.object().ok_or_else(no_integer)?;
    if fields.contains_key(WHOLE)
        || stored_group(fields).any(|name| name == field)
        || probe
            .group(object)
            .is_none_or(|group| group.contains(field))
    {
        return Err(Error::custom(
            "it is in a value that is stored whole; use `update`",
        ));
    }
    let alias = probe.aliases(object, fields).remove(field);
    Ok((alias.unwrap_or_else(|| field.to_owned()), value))
}
