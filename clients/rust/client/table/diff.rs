//! The difference between two values of a record.
//!
//! It names only what the program has changed. So concurrent changes of other members stay, and so
//! do stored members that the type does not know.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{
    probe::{Object, Probe},
    shape::Shape,
};
use crate::Fields;

pub(super) enum Edit {
    Remove,
    Replace(Value),
    Merge(Diff),
}

/// The changes of one object, by the stored names of its members.
#[derive(Default)]
pub(super) struct Diff {
    pub(super) edits: BTreeMap<String, Edit>,
    /// See [`Probe::group`].
    pub(super) group: BTreeSet<String>,
}

impl Diff {
    /// Compares two objects. `before` was decoded from `stored`. Returns `None` if they cannot merge.
    pub(super) fn new(
        probe: &Probe,
        stored: &Fields,
        before: Object<'_>,
        after: Object<'_>,
    ) -> Option<Self> {
        let group = &probe.group(before)? | &probe.group(after)?;
        let mut aliases = probe.aliases(before, stored);
        aliases.extend(probe.aliases(after, stored));
        let stored_name = |name| aliases.get(name).unwrap_or(name).clone();
        let is_changed = |name: &String| before.members.get(name) != after.members.get(name);
        let is_group_changed = group.iter().any(is_changed);

        let names: BTreeSet<_> = before.members.keys().chain(after.members.keys()).collect();
        let mut edits = BTreeMap::new();
        for name in names {
            let value = after.members.get(name);
            let edit = if is_group_changed && group.contains(name) {
                value.cloned().map(Edit::Replace)
            } else if !is_changed(name) {
                continue;
            } else if let Some(value) = value {
                let stored = stored.get(&stored_name(name));
                merge_member(probe, name, stored, before, after)
                    .or_else(|| replace_list(probe, name, stored?, before, after))
                    .or_else(|| Some(Edit::Replace(value.clone())))
            } else if before.shape.fields.contains(name) {
                probe.placeholder(after, name).map(Edit::Replace)
            } else {
                None
            };
            edits.insert(stored_name(name), edit.unwrap_or(Edit::Remove));
        }
        let group = group.iter().map(stored_name).collect();
        Some(Self { edits, group })
    }

    pub(super) fn changes_group(&self) -> bool {
        self.group.iter().any(|name| self.edits.contains_key(name))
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

    /// Returns the merge patch for `stored`.
    pub(super) fn into_patch(self, stored: &Value) -> Fields {
        let members = self.edits.into_iter().map(|(name, edit)| {
            let change = match edit {
                Edit::Remove => Value::Null,
                Edit::Replace(value) => json!({ "$replace": value }),
                Edit::Merge(diff) => diff.into_patch(&stored[&name]).into(),
            };
            (name, change)
        });
        let mut patch: Fields = members.collect();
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

/// Returns the edit inside of the changed member `name`; `None` if its new value must replace it.
fn merge_member(
    probe: &Probe,
    name: &str,
    stored: Option<&Value>,
    before: Object<'_>,
    after: Object<'_>,
) -> Option<Edit> {
    let new = after.child(name)?;
    let no_members = Fields::new();
    let no_shape = Shape::default().with_kind(new.shape.kind);
    let was_skipped = !before.members.contains_key(name) && after.shape.fields.contains(name);
    let old = if was_skipped && (stored.is_some() || new.shape.is_plain_map()) {
        Object {
            members: &no_members,
            shape: &no_shape,
        }
    } else {
        before.child(name)?
    };
    let members = stored.map_or(Some(&no_members), Value::as_object)?;
    let probe = probe.child(after, name);
    let diff = Diff::new(&probe, members, old, new)?;
    let result = diff.apply(members.clone());
    // The old value may be a default that is not stored. Then the changes alone can be too little.
    if (was_skipped || stored.is_none()) && !probe.is_equivalent(&result, new.members) {
        return None;
    }
    Some(if diff.changes_group() {
        Edit::Replace(result.into())
    } else {
        Edit::Merge(diff)
    })
}

/// Replaces the changed list `name`. Its unchanged items keep the members that the type does not know.
fn replace_list(
    probe: &Probe,
    name: &str,
    stored: &Value,
    before: Object<'_>,
    after: Object<'_>,
) -> Option<Edit> {
    let old = before
        .members
        .get(name)
        .filter(|old| *old != stored)?
        .as_array()?;
    let new = after.members.get(name)?.as_array()?;
    let mut stored_items = BTreeMap::<_, Vec<_>>::new();
    for (item, stored) in old.iter().zip(stored.as_array()?).rev() {
        stored_items
            .entry(item.to_string())
            .or_default()
            .push(stored);
    }
    let items = new.iter().map(|item| {
        let stored = stored_items.get_mut(&item.to_string()).and_then(Vec::pop);
        stored.unwrap_or(item).clone()
    });
    let items: Vec<_> = items.collect();
    // A set may have read its items in another order.
    let is_equivalent = probe.child(after, name).is_equivalent(&items, new);
    is_equivalent.then(|| Edit::Replace(items.into()))
}
