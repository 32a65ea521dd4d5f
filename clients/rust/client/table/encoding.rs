//! How a record is stored in a map: each field of the record is a field of the map.
//!
//! A field that `skip_serializing_if` omits is stored as null. If it were removed instead, it would
//! lose against any concurrent value, and no conflict would show that.

use serde::{Serialize, de::DeserializeOwned, ser::Error as _};
use serde_json::{Error, Result, Value, to_value};
use serde_path_to_error::{Path, Segment, deserialize};

use super::{
    declared::Declared,
    diff::{Diff, Edit, Versions, entries},
    merge_paths::MergePaths,
    shape::Shape,
};
use crate::Fields;

/// Returns the record in a map. A null counts as absent where the type has no null.
pub(super) fn decode<T: DeserializeOwned>(fields: &Fields) -> Result<T> {
    let mut json = Value::Object(fields.clone());
    loop {
        match deserialize(&json) {
            Ok(record) => return Ok(record),
            Err(error) => {
                remove_null(&mut json, error.path()).ok_or_else(|| Error::custom(error))?;
            }
        }
    }
}

/// Removes the member at `path`. Returns `None` unless it was null.
fn remove_null(json: &mut Value, path: &Path) -> Option<()> {
    let mut names = path.iter().map(|segment| match segment {
        Segment::Map { key } => Some(key),
        _ => None,
    });
    let last = names.next_back()??;
    let parent = names.try_fold(json, |object, name| object.get_mut(name?))?;
    parent.as_object_mut()?.remove(last)?.as_null()
}

/// Returns the body of the `PUT` that stores a record.
pub(super) fn put_body<T: Serialize + DeserializeOwned>(
    merge_paths: &MergePaths,
    record: &T,
) -> Result<Fields> {
    let shape = Shape::new(record)?;
    merge_paths.check::<T>(&shape)?;
    let json = to_value(record)?;
    let skipped = shape.skipped.iter().map(|&name| (name, &Value::Null));
    let edits = entries(&json)
        .map(|(name, value)| (name.as_str(), value))
        .chain(skipped)
        .map(|(name, value)| (name.to_owned(), Edit::Replace(value.clone())))
        .collect();
    let diff = Diff { edits };
    check_read::<T>(Fields::new(), &diff, &json, &shape)?;
    Ok(diff.into_fields(&Value::Null))
}

/// Returns the merge patch that changes the record `before`, read from `fields`, into `record`.
pub(super) fn patch_body<T: Serialize + DeserializeOwned>(
    merge_paths: &MergePaths,
    fields: Fields,
    before: &Value,
    record: &T,
) -> Result<Fields> {
    let shape = Shape::new(record)?;
    merge_paths.check::<T>(&shape)?;
    let versions = Versions {
        stored: &fields.clone().into(),
        before,
        after: &to_value(record)?,
        shape: &shape,
    };
    let diff = Diff::new::<T>(merge_paths, &[], versions);
    check_read::<T>(fields, &diff, versions.after, &shape)?;
    Ok(diff.into_fields(versions.stored))
}

/// Refuses `diff` unless a read after it returns the written fields as they are in `record`.
fn check_read<T: Serialize + DeserializeOwned>(
    stored: Fields,
    diff: &Diff,
    record: &Value,
    shape: &Shape,
) -> Result<()> {
    let fields = diff.apply(stored);
    if fields.is_empty() {
        return Err(Error::custom("it must have at least one field"));
    }
    let read: T = decode(&fields)?;
    if Shape::new(&read)?.wrapped_nulls != shape.wrapped_nulls {
        return Err(Error::custom(
            "JSON has the same null for `None` and `Some(None)`; use an enum",
        ));
    }
    let mut read = to_value(read)?;
    let mut record = record.clone();
    sort_arrays(&mut read);
    sort_arrays(&mut record);
    let mut written = diff.edits.keys();
    match written.find(|name| read.get(name) != record.get(name)) {
        Some(name) => Err(Error::custom(format!("a read would change `{name}`"))),
        None => Ok(()),
    }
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

/// Returns the value of the integer `field`. That is 0 if it is `None` or omitted.
pub(super) fn read_integer<T: Serialize + DeserializeOwned>(
    merge_paths: &MergePaths,
    record: &T,
    field: &str,
) -> Result<i64> {
    merge_paths.check::<T>(&Shape::new(record)?)?;
    let declared = Declared::at::<T>(&[]);
    let value = match &to_value(record)?[field] {
        Value::Null => Some(0),
        value => value.as_i64(),
    };
    value
        .filter(|_| declared == Declared::Map || declared.has_field(field))
        .ok_or_else(|| Error::custom("the record has no such integer field"))
}
