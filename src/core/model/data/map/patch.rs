//! A JSON merge patch (RFC 7396), and the writes that it makes (rules 9 and 10).

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{OrMapView, OrMapWrite, Path};
use serde_json::{Map as Object, Value};

use super::{
    FieldValue, InvalidMap, check_field,
    tree::Tree,
    value::{BASE64, MAX_DEPTH, MAX_PATHS, MAX_PATHS_BYTES, REPLACE, only_member},
};
use crate::{
    access::share::{MEMBERS, REVOKED},
    data::exact_json::RESERVED_NAME,
};

/// The checked changes of the fields of a map, or of the members of an object.
#[derive(Clone, Debug, Default)]
pub struct Patch(pub(super) BTreeMap<String, Change>);

/// The change at one path.
#[derive(Clone, Debug)]
pub(super) enum Change {
    Remove,
    Replace(FieldValue),
    Merge(Patch),
}

/// The objects that a patch creates.
#[derive(Clone, Debug)]
pub(super) enum Creates {
    /// Those that this node does not show.
    Missing,
    /// Like [`Self::Missing`], but the hidden edits inside them stay, and become visible.
    Removed,
    /// Those that an offline client had not seen. The empty path is the map. An object keeps the
    /// members that it has, because another form on that client may have written them.
    Listed(BTreeSet<Vec<String>>),
    /// All that the patch names. They keep their other members.
    All,
}

/// Replaces each of these fields.
impl<'a> FromIterator<(&'a str, FieldValue)> for Patch {
    fn from_iter<I: IntoIterator<Item = (&'a str, FieldValue)>>(fields: I) -> Self {
        let changes = fields
            .into_iter()
            .map(|(name, value)| (name.to_owned(), Change::Replace(value)));
        Self(changes.collect())
    }
}

impl Patch {
    /// Reads a merge patch.
    pub fn from_json(patch: Object<String, Value>) -> Result<Self, InvalidMap> {
        patch.keys().try_for_each(|name| check_field(name))?;
        let patch = Self::from_members(patch, 0)?;
        if patch.paths_bytes(0) > MAX_PATHS_BYTES {
            return Err(InvalidMap::LongPaths);
        }
        patch.check_path_count()?;
        Ok(patch)
    }

    /// Refuses a patch that would keep the writer for too long.
    pub fn check_path_count(&self) -> Result<(), InvalidMap> {
        if self.path_count() > MAX_PATHS {
            return Err(InvalidMap::ManyPaths);
        }
        Ok(())
    }

    /// Reads fields that each replace the stored one as a whole. A null is a value.
    pub fn from_fields(fields: Object<String, Value>) -> Result<Self, InvalidMap> {
        let changes = fields.into_iter().map(|(name, json)| {
            check_field(&name)?;
            Ok((name, Change::Replace(FieldValue::from_json(json)?)))
        });
        changes.collect::<Result<_, _>>().map(Self)
    }

    /// Returns false if the patch only removes fields.
    #[must_use]
    pub fn has_values(&self) -> bool {
        self.0
            .values()
            .any(|change| !matches!(change, Change::Remove))
    }

    /// Returns the changes of roles, if the patch changes nothing else in the guard of a folder.
    pub(super) fn roles(&self) -> Option<&Self> {
        match self.0.get(MEMBERS)? {
            Change::Merge(roles) if self.0.len() == 1 => Some(roles),
            Change::Merge(_) | Change::Remove | Change::Replace(_) => None,
        }
    }

    /// Returns true if the patch does nothing but end shares, in the guard of a folder.
    #[must_use]
    pub fn is_revocation(&self) -> bool {
        let revokes = |change: &Change| match change {
            Change::Remove => true,
            Change::Replace(role) => role.clone().into_json() == REVOKED,
            Change::Merge(_) => false,
        };
        self.roles()
            .is_some_and(|roles| !roles.0.is_empty() && roles.0.values().all(revokes))
    }

    /// Returns the value by which the patch replaces the field `name` as a whole.
    pub(super) fn replacement(&self, name: &str) -> Option<&FieldValue> {
        match self.0.get(name)? {
            Change::Replace(value) => Some(value),
            Change::Remove | Change::Merge(_) => None,
        }
    }

    /// Returns the paths that a view must have for this patch.
    pub(super) fn paths(&self) -> impl Iterator<Item = Path<'_>> {
        self.0
            .iter()
            .flat_map(|(name, change)| change.paths(Path::from(&**name)))
    }

    /// Returns the patch that replaces the value at `path`.
    pub(super) fn replacing(path: &Path<'_>, value: FieldValue) -> Self {
        let members: Vec<_> = path.names().skip(1).collect();
        let single = |name: &str, change| Self([(name.to_owned(), change)].into());
        let change = members
            .iter()
            .rfold(Change::Replace(value), |change, name| {
                Change::Merge(single(name, change))
            });
        single(path.field(), change)
    }

    fn from_members(members: Object<String, Value>, depth: usize) -> Result<Self, InvalidMap> {
        if members.contains_key(RESERVED_NAME) {
            return Err(InvalidMap::ReservedName);
        }
        let changes = members
            .into_iter()
            .map(|(name, json)| Ok((name, Change::from_json(json, depth)?)));
        changes.collect::<Result<_, _>>().map(Self)
    }

    fn path_count(&self) -> usize {
        let counts = self.0.values().map(|change| match change {
            Change::Merge(members) => 1 + members.path_count(),
            Change::Remove | Change::Replace(_) => 1,
        });
        counts.sum()
    }

    /// Returns the size of all its paths, if each begins with `parent_bytes`.
    fn paths_bytes(&self, parent_bytes: usize) -> usize {
        let sizes = self.0.iter().map(|(name, change)| {
            let bytes = parent_bytes + name.len() + "0:".len();
            match change {
                Change::Merge(members) => members.paths_bytes(bytes).saturating_add(bytes),
                Change::Remove | Change::Replace(_) => bytes,
            }
        });
        sizes.fold(0, usize::saturating_add)
    }
}

impl Change {
    fn paths<'a>(&self, path: Path<'a>) -> Vec<Path<'a>> {
        match self {
            Self::Remove | Self::Replace(_) => vec![path],
            Self::Merge(members) if members.0.is_empty() => vec![only_object(&path)],
            Self::Merge(members) => members
                .0
                .iter()
                .flat_map(|(name, change)| change.paths(path.join(name)))
                .collect(),
        }
    }

    /// Reads the change of a path inside of `depth` objects, not counting the map.
    fn from_json(mut json: Value, depth: usize) -> Result<Self, InvalidMap> {
        if let Some(literal) = only_member(&mut json, REPLACE) {
            return FieldValue::literal(literal.take(), depth).map(Self::Replace);
        }
        if depth == 0 && only_member(&mut json, BASE64).is_some_and(|text| !text.is_null()) {
            return FieldValue::from_json(json).map(Self::Replace);
        }
        match json {
            Value::Null => Ok(Self::Remove),
            Value::Object(_) if depth == MAX_DEPTH => Err(InvalidMap::Deep),
            Value::Object(members) => Patch::from_members(members, depth + 1).map(Self::Merge),
            leaf => FieldValue::literal(leaf, depth).map(Self::Replace),
        }
    }
}

/// Returns a path whose view has the object at `path`, but at most one of its members.
pub(super) fn only_object<'a>(path: &Path<'a>) -> Path<'a> {
    path.join("")
}

/// Adds the changes of a patch to a write. The caller decides whether that creates the map.
pub(super) struct PatchWriter<'w, 'a> {
    pub(super) write: &'w mut OrMapWrite<'a>,
    pub(super) creates: &'w Creates,
    /// The id of the offline edit that has the patch.
    pub(super) edit_id: Option<[u8; 16]>,
}

impl<'a> PatchWriter<'_, 'a> {
    pub(super) fn apply(&mut self, fields: &Patch, now_ms: u64) {
        let map: &OrMapView<'a> = self.write.map();
        let is_created = map.is_created(now_ms);
        for (name, change) in &fields.0 {
            let path = Path::from(&**name);
            if let Change::Merge(_) = change {
                // An expired value is cancelled too, because another node may have renewed it.
                let stored = Tree::new(map, name, 0);
                let visible = Tree::new(map, name, now_ms).object().filter(|_| is_created);
                self.change(&path, change, &stored, visible.as_ref());
            } else {
                self.change(&path, change, &Tree::default(), None);
            }
        }
    }

    /// `stored` has the writes of the field, and `visible` is the value at `path`.
    fn change(
        &mut self,
        path: &Path<'_>,
        change: &Change,
        stored: &Tree<'a>,
        visible: Option<&Value>,
    ) {
        match change {
            Change::Remove => self.write.removing(|write| {
                cancel_in_replacements(write, path, stored);
                write.remove(path.clone());
            }),
            Change::Replace(value) => {
                cancel_in_replacements(self.write, path, stored);
                self.write
                    .name_values(self.edit_id.filter(|_| value.is_object()));
                self.write.set(path.clone(), value.encode());
            }
            Change::Merge(members) if self.is_new_object(visible) => {
                self.change(path, &Change::Remove, stored, None);
                self.write.create_object(path);
                self.change_members(path, members, &Tree::default(), None);
            }
            Change::Merge(members) => {
                if self.is_created_again(path, visible) {
                    self.create_again(path, stored);
                }
                self.change_members(path, members, stored, visible);
            }
        }
    }

    fn change_members(
        &mut self,
        path: &Path<'_>,
        members: &Patch,
        stored: &Tree<'a>,
        visible: Option<&Value>,
    ) {
        for (name, change) in &members.0 {
            let member = visible.and_then(|object| object.get(name));
            self.change(&path.join(name), change, stored, member);
        }
    }

    /// Returns true if the patch creates an object, and keeps the members that it may have.
    fn is_created_again(&self, path: &Path<'_>, visible: Option<&Value>) -> bool {
        match self.creates {
            Creates::All => true,
            Creates::Removed => !visible.is_some_and(Value::is_object),
            Creates::Listed(paths) => {
                paths.contains(&path.names().map(str::to_owned).collect::<Vec<_>>())
            }
            Creates::Missing => false,
        }
    }

    /// Returns true if the patch replaces what it has observed at `path` by an empty object.
    fn is_new_object(&self, visible: Option<&Value>) -> bool {
        matches!(self.creates, Creates::Missing) && !visible.is_some_and(Value::is_object)
    }

    /// Creates an object that may exist. That cancels only the observed values that are no objects.
    fn create_again(&mut self, path: &Path<'_>, stored: &Tree<'a>) {
        let leaves = stored
            .writes_at(path)
            .into_iter()
            .filter(|write| !write.is_object);
        let leaves: Vec<_> = leaves.map(|write| write.entry).collect();
        self.write.cancel(path, &leaves).create_object(path);
        if matches!(self.creates, Creates::Listed(_))
            && path.is_field()
            && self.write.map().increments(path.field(), 0).is_some()
        {
            self.write.cancel_increments(Some(path.field()));
        }
    }
}

/// Cancels the member at `path` in the objects that were stored as a whole above it.
fn cancel_in_replacements<'a>(write: &mut OrMapWrite<'a>, path: &Path<'_>, stored: &Tree<'a>) {
    if path.is_field() {
        return;
    }
    let entries = stored.writes_at(path).into_iter().map(|write| write.entry);
    let above: Vec<_> = entries.filter(|entry| entry.path() != *path).collect();
    if !above.is_empty() {
        write.cancel(path, &above);
    }
}
