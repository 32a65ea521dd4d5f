//! The difference between two values of a record.
//!
//! It names only what the program has changed. So concurrent changes of other members stay, and so
//! do stored members that the type does not know.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{
    declared::Declared,
    merge_paths::MergePaths,
    shape::{Kind, Shape},
};
use crate::Fields;

/// One part of a record in an update. A value that is absent is null.
#[derive(Clone, Copy)]
pub(super) struct Versions<'a> {
    pub(super) stored: &'a Value,
    /// The stored value as the type has read it: with defaults, and without unknown members.
    pub(super) before: &'a Value,
    pub(super) after: &'a Value,
    /// The shape of `after`.
    pub(super) shape: &'a Shape,
}

pub(super) enum Edit {
    Remove,
    Replace(Value),
    Merge(Diff),
}

/// The changes of one object, by the names of its members.
pub(super) struct Diff {
    pub(super) edits: BTreeMap<String, Edit>,
}

impl Diff {
    /// Compares the versions of the object at `path`, which merges member by member.
    pub(super) fn new<T: DeserializeOwned>(
        merge_paths: &MergePaths,
        path: &[&str],
        object: Versions<'_>,
    ) -> Self {
        let mut edits = BTreeMap::new();
        for (name, member) in object.members() {
            if object.before.get(name) != Some(member.after) {
                let path = [path, &[name]].concat();
                edits.insert(name.to_owned(), edit::<T>(merge_paths, &path, member));
            }
        }
        for (name, _) in entries(object.before) {
            if object.shape.skipped.contains(&name.as_str()) {
                edits.insert(name.clone(), Edit::Replace(Value::Null));
            } else if object.after.get(name).is_none() {
                edits.insert(name.clone(), Edit::Remove);
            }
        }
        Self { edits }
    }

    /// Returns what a node stores after these changes.
    pub(super) fn apply(&self, mut stored: Fields) -> Fields {
        for (name, edit) in &self.edits {
            let value = match (edit, stored.remove(name)) {
                (Edit::Remove, _) => continue,
                (Edit::Replace(value), _) => value.clone(),
                (Edit::Merge(diff), Some(Value::Object(inner))) => diff.apply(inner).into(),
                (Edit::Merge(diff), _) => diff.apply(Fields::new()).into(),
            };
            stored.insert(name.clone(), value);
        }
        stored
    }

    /// Returns the body of the put or the merge patch for the map `stored`.
    pub(super) fn into_fields(self, stored: &Value) -> Fields {
        let members = self.edits.into_iter().map(|(name, edit)| {
            let change = match edit {
                Edit::Remove => Value::Null,
                Edit::Replace(value) => json!({ "$replace": value }),
                Edit::Merge(diff) => diff.into_patch(&stored[&name]).into(),
            };
            (name, change)
        });
        members.collect()
    }

    /// Returns the merge patch for the nested object `stored`.
    fn into_patch(self, stored: &Value) -> Fields {
        let mut patch = self.into_fields(stored);
        // These names have a meaning for a node if they stand alone. So the patch also removes a
        // member that does not exist.
        if patch.len() == 1 && (patch.contains_key("$replace") || patch.contains_key("$base64")) {
            let mut unused = "$".to_owned();
            while stored.get(&unused).is_some() {
                unused.push('$');
            }
            patch.insert(unused, Value::Null);
        }
        patch
    }
}

impl<'a> Versions<'a> {
    /// Returns the versions of each member of `after`.
    fn members(self) -> impl Iterator<Item = (&'a str, Self)> {
        entries(self.after).filter_map(move |(name, after)| {
            let member = Self {
                stored: &self.stored[name],
                before: &self.before[name],
                after,
                shape: self.shape.members.get(name)?,
            };
            Some((name.as_str(), member))
        })
    }
}

/// Returns the members of an object, and none for any other value.
pub(super) fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Returns the edit for a member that has changed.
fn edit<T: DeserializeOwned>(
    merge_paths: &MergePaths,
    path: &[&str],
    mut member: Versions<'_>,
) -> Edit {
    if merge_paths.merges(path) && member.after.is_object() {
        if member.stored.is_object() && member.before.is_object() {
            return Edit::Merge(Diff::new::<T>(merge_paths, path, member));
        }
        // A patch creates a map, so that the first entries from two nodes both stay.
        let is_empty = |value| entries(value).next().is_none();
        if member.shape.kind == Kind::Map && is_empty(member.stored) && !is_empty(member.after) {
            member.before = &Value::Null;
            return Edit::Merge(Diff::new::<T>(merge_paths, path, member));
        }
    }
    Edit::Replace(with_unknown_fields::<T>(path, member))
}

/// Returns the new value, with the stored fields of its structs that the type does not know. A
/// changed enum keeps none, because they may belong to another variant.
fn with_unknown_fields<T: DeserializeOwned>(path: &[&str], value: Versions<'_>) -> Value {
    match (value.stored, value.before, value.after) {
        (stored, before, after) if stored.is_null() || stored == before => after.clone(),
        (stored, before, after) if before == after => stored.clone(),
        (Value::Array(stored), Value::Array(before), Value::Array(after)) => {
            with_stored_items(stored, before, after)
        }
        (Value::Object(stored), Value::Object(before), Value::Object(_)) => {
            let declared = Declared::at::<T>(path);
            if declared == Declared::Other || value.shape.kind == Kind::Atom {
                return value.after.clone();
            }
            let mut result = stored.clone();
            result.retain(|name, _| !before.contains_key(name) && !declared.has_field(name));
            for (name, member) in value.members() {
                let path = [path, &[name]].concat();
                result.insert(name.to_owned(), with_unknown_fields::<T>(&path, member));
            }
            result.into()
        }
        (_, _, after) => after.clone(),
    }
}

/// Returns the list `after`, with each unchanged item as it is stored.
fn with_stored_items(stored: &[Value], before: &[Value], after: &[Value]) -> Value {
    let known: HashSet<_> = before.iter().collect();
    let mut stored_items = HashMap::<_, Vec<_>>::new();
    for (item, stored) in before.iter().zip(stored).rev() {
        // A set reads its items in another order, so the index counts only where it is needed.
        let stored = if known.contains(stored) { item } else { stored };
        stored_items.entry(item).or_default().push(stored);
    }
    let items = after.iter().map(|item| {
        let stored = stored_items.get_mut(item).and_then(Vec::pop);
        stored.unwrap_or(item).clone()
    });
    items.collect()
}
