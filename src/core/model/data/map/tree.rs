//! Merges the writes at a field and below it into one JSON value (rules 9 to 11).
//!
//! At each path the latest write decides whether there is an object. An object has the members of
//! its latest replacement, and those that patches have written. All other writes are hidden.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{Entry, OrMapView, Path};
use serde_json::{Map as Object, Value};

use super::{
    FieldValue,
    partial_json::decode_selected,
    value::{MAX_DEPTH, is_stamp},
};
use crate::data::number::read_number;

/// The live writes at one path and below it.
#[derive(Debug, Default)]
pub(super) struct Tree<'a> {
    values: Vec<StoredValue<'a>>,
    members: BTreeMap<String, Self>,
}

/// A decoded entry, without its cancelled members. A creation is an empty object.
#[derive(Debug)]
struct StoredValue<'a> {
    entry: Entry<'a>,
    json: Value,
    /// The value with the names of those members, if it has any.
    original: Option<Value>,
    /// Bytes are no object, although their JSON can be one.
    is_object: bool,
}

/// The write of one entry at a path: its whole value, or a member of it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Write<'t, 'a> {
    pub(super) entry: Entry<'a>,
    pub(super) json: &'t Value,
    original: &'t Value,
    pub(super) is_object: bool,
}

/// A live write that is not visible.
#[derive(Debug)]
pub(super) struct HiddenWrite<'a> {
    pub(super) path: Path<'a>,
    pub(super) entry: Entry<'a>,
    /// True if it is no conflict: it is a stamp, the winner has the same value, or its members
    /// stand for it.
    pub(super) is_redundant: bool,
    /// The write that is visible at the path.
    pub(super) winner: Option<Entry<'a>>,
}

impl Write<'_, '_> {
    fn member(self, name: &str) -> Option<Self> {
        let json = self.json.get(name).filter(|_| self.is_object)?;
        Some(Self {
            json,
            original: self.original.get(name)?,
            is_object: json.is_object(),
            ..self
        })
    }

    /// Returns the value, with `members` in place of its own if it is an object. The replaced ones
    /// are not copied, or each level of nesting would have a copy of all levels below it.
    fn with_members(self, members: impl Iterator<Item = (String, Value)>) -> Value {
        let Some(own) = self.json.as_object().filter(|_| self.is_object) else {
            return self.json.clone();
        };
        let mut object: Object<String, Value> = members.collect();
        for (name, value) in own {
            object.entry(name.as_str()).or_insert_with(|| value.clone());
        }
        Value::Object(object)
    }

    fn is_stamp(&self) -> bool {
        is_stamp(self.entry.bytes)
    }

    fn is_replacement(&self) -> bool {
        self.is_object && !self.entry.is_creation()
    }
}

impl<'a> Tree<'a> {
    /// Returns true if the field has nothing to merge, so that a tree is not needed.
    pub(super) fn is_single_value(map: &OrMapView<'a>, name: &str, now_ms: u64) -> bool {
        let mut writes = map.writes(name, now_ms);
        writes
            .next()
            .is_none_or(|entry| entry.path().is_field() && !entry.is_creation())
            && writes.next().is_none()
            && !map.has_masks(name)
    }

    /// Decodes the writes of the field `name`.
    pub(super) fn new(map: &OrMapView<'a>, name: &str, now_ms: u64) -> Self {
        let mut root = Self::default();
        for entry in map.writes(name, now_ms) {
            let path = entry.path();
            // Only a faulty peer sends such a path. It must not overflow the stack.
            if path.names().nth(MAX_DEPTH + 1).is_some() {
                continue;
            }
            let tree = path.names().skip(1).fold(&mut root, |tree, name| {
                tree.members.entry(name.to_owned()).or_default()
            });
            tree.values.extend(StoredValue::decode(map, *entry));
        }
        root
    }

    /// Returns the visible value, if it is an object.
    pub(super) fn object(&self) -> Option<Value> {
        let winner = self.winner(None).filter(|winner| winner.is_object)?;
        Some(self.merge(winner))
    }

    /// Returns all writes at `path`, visible or not. This must be the tree of its field.
    pub(super) fn writes_at(&self, path: &Path<'_>) -> Vec<Write<'_, 'a>> {
        let mut tree = Some(self);
        let mut writes = self.writes(None);
        for name in path.names().skip(1) {
            tree = tree.and_then(|tree| tree.members.get(name));
            writes = writes
                .iter()
                .filter_map(|write| write.member(name))
                .collect();
            writes.extend(tree.into_iter().flat_map(|tree| tree.writes(None)));
        }
        writes
    }

    /// Returns the value of a hidden write of this field, and the value that is visible in its
    /// place. Both can be large, so they are built only when somebody asks for them.
    pub(super) fn values_of(&self, hidden: &HiddenWrite<'a>) -> Option<(Value, Option<Value>)> {
        let tree = hidden
            .path
            .names()
            .skip(1)
            .try_fold(self, |tree, name| tree.members.get(name))?;
        let writes = self.writes_at(&hidden.path);
        let find = |entry| writes.iter().copied().find(|write| write.entry == entry);
        let visible = hidden
            .winner
            .and_then(find)
            .map(|winner| tree.merge(winner));
        Some((tree.complete(find(hidden.entry)?), visible))
    }

    /// Returns the hidden writes of the field at `path`: by path, then the latest first.
    pub(super) fn hidden(&self, path: &Path<'a>, map_is_created: bool) -> Vec<HiddenWrite<'a>> {
        let mut hidden = Vec::new();
        self.find_hidden(path, None, map_is_created, &mut hidden);
        hidden
    }

    /// Returns the writes at this path, the latest first. `inherited` is the member of a
    /// replacement above.
    fn writes<'t>(&'t self, inherited: Option<Write<'t, 'a>>) -> Vec<Write<'t, 'a>> {
        let own = self.values.iter().map(|value| Write {
            entry: value.entry,
            json: &value.json,
            original: value.original.as_ref().unwrap_or(&value.json),
            is_object: value.is_object,
        });
        let mut writes: Vec<_> = own.chain(inherited).collect();
        writes.sort_by_key(|write| write.entry.latest_first());
        writes
    }

    /// Returns the latest write. If that is an object, the latest replacement stands for it.
    fn winner<'t>(&'t self, inherited: Option<Write<'t, 'a>>) -> Option<Write<'t, 'a>> {
        let writes = self.writes(inherited);
        let latest = *writes.first()?;
        let replacement = writes.into_iter().find(Write::is_replacement);
        match replacement {
            Some(replacement) if latest.is_object => Some(replacement),
            _ => Some(latest),
        }
    }

    /// Returns the value of `winner` after the patches inside it.
    fn merge(&self, winner: Write<'_, 'a>) -> Value {
        winner.with_members(self.members.iter().filter_map(|(name, tree)| {
            let member = tree.winner(winner.member(name))?;
            Some((name.clone(), tree.merge(member)))
        }))
    }

    /// Returns the value of a hidden write. Patches fill in the members that they have cancelled in
    /// it, so that a person who chooses it gets no fragment.
    fn complete(&self, hidden: Write<'_, 'a>) -> Value {
        hidden.with_members(self.members.iter().filter_map(|(name, tree)| {
            let value = match hidden.member(name) {
                Some(member) => tree.complete(member),
                None if hidden.original.get(name).is_some() => tree.merge(tree.winner(None)?),
                None => return None,
            };
            Some((name.clone(), value))
        }))
    }

    fn find_hidden(
        &self,
        path: &Path<'a>,
        inherited: Option<Write<'_, 'a>>,
        has_parent: bool,
        hidden: &mut Vec<HiddenWrite<'a>>,
    ) {
        // A member is visible only inside a visible object. Without such a parent, no write wins,
        // and all writes at this path are hidden.
        let winner = self.winner(inherited).filter(|_| has_parent);
        let is_object = winner.is_some_and(|winner| winner.is_object);
        for write in self.writes(inherited) {
            let is_creation = write.entry.is_creation();
            let is_winner = winner.is_some_and(|winner| winner.entry == write.entry);
            // A creation only says that an object exists, so a visible object does not hide it.
            if (is_creation && is_object) || is_winner {
                continue;
            }
            let is_redundant = (is_creation && !self.members.is_empty())
                || write.is_stamp()
                || winner.is_some_and(|winner| winner.json == write.json || winner.is_stamp());
            hidden.push(HiddenWrite {
                path: path.clone(),
                entry: write.entry,
                is_redundant,
                winner: winner.map(|winner| winner.entry),
            });
        }
        for (name, tree) in &self.members {
            let inherited = winner.and_then(|winner| winner.member(name));
            tree.find_hidden(&path.join(name), inherited, is_object, hidden);
        }
    }
}

impl<'a> StoredValue<'a> {
    fn decode(map: &OrMapView<'a>, entry: Entry<'a>) -> Option<Self> {
        if entry.is_creation() {
            return Some(Self {
                entry,
                json: Object::new().into(),
                original: None,
                is_object: true,
            });
        }
        let value = decode_selected(map, &entry)?;
        let is_object = value.is_object();
        let mut json = value.into_json();
        let mut original = None;
        for names in map.masked_members(&entry).filter(|_| is_object) {
            // The store has usually erased the member, so only the mask still has its name.
            let original = original.get_or_insert_with(|| json.clone());
            if let Some((object, name)) = parent(original, &names) {
                object.insert(name.to_owned(), Value::Null);
            }
            remove_member(&mut json, &names);
        }
        Some(Self {
            entry,
            json,
            original,
            is_object,
        })
    }
}

/// Returns the value of a field. That of a number includes its increments.
pub(super) fn field_value(map: &OrMapView<'_>, name: &str, now_ms: u64) -> Option<FieldValue> {
    let field = map.get(name, now_ms)?;
    // A tree decodes only the selected members.
    let needs_tree = map.selected_members(&name.into()).is_some()
        || (!map.is_flat() && !Tree::is_single_value(map, name, now_ms));
    if needs_tree && let Some(object) = Tree::new(map, name, now_ms).object() {
        return Some(FieldValue::Json(object));
    }
    let value = field
        .bytes
        .map_or(Some(FieldValue::from_number(0)), FieldValue::decode)?;
    let number = (field.sum != 0)
        .then(|| read_number(&value.clone().into_bytes()))
        .flatten();
    Some(number.map_or(value, |number| {
        FieldValue::from_number(number.saturating_add(field.sum))
    }))
}

pub(super) fn remove_member(json: &mut Value, names: &[&str]) -> Option<Value> {
    let (object, name) = parent(json, names)?;
    object.remove(name)
}

/// Returns the object in `json` that the last of `names` belongs to, and that name.
fn parent<'j, 'n>(
    json: &'j mut Value,
    names: &[&'n str],
) -> Option<(&'j mut Object<String, Value>, &'n str)> {
    let (last, parents) = names.split_last()?;
    let parent = parents
        .iter()
        .try_fold(json, |json, name| json.get_mut(name))?;
    Some((parent.as_object_mut()?, last))
}

/// Returns the value of each write to a map, whether it is visible, hidden or expired.
pub(crate) fn stored_values(map: &OrMapView<'_>) -> Vec<Value> {
    let mut values = Vec::new();
    for name in map.names(0) {
        let stored = map
            .writes(name, 0)
            .filter_map(|entry| StoredValue::decode(map, *entry));
        values.extend(stored.map(|value| value.json));
    }
    values
}
