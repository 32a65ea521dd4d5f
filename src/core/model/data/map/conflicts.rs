//! The conflicts of a map: the live writes that are not visible (rule 12). An absent map can have
//! some too.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter,
};

use grapevine_crdt::raw::{
    Cell, Dot, Entity, FieldKey, HiddenValues, LazyOrMap, OrMapView, OrMapWrite, Path,
};
use serde_json::Value;

use super::{
    FieldValue, Patch,
    patch::{Creates, PatchWriter, only_object},
    tree::{HiddenWrite, Tree, field_value},
};
use crate::{
    data::conflict::{Conflict, ConflictPosition, DuplicateFilter, Settlement, Version},
    offline_edit::Duplicates,
};

/// The time at which the index of conflicts reads a map. Nothing has expired at this time, so the
/// index does not depend on the clock.
const BEFORE_ANY_EXPIRY_MS: u64 = 0;

/// The number of stored fields with which [`has_nearby_conflict`] begins.
const FIRST_SEARCH_FIELDS: usize = 8;

/// Returns true if an entity of any collection belongs into the index of conflicts.
#[must_use]
pub fn has_conflicts(entity: &Entity) -> bool {
    entity.has_conflicts() || (entity.may_hide_edits() && has_hidden_edits(entity))
}

/// Returns [`has_conflicts`] of `after`, which differs from `before` only under `keys`. It usually
/// reads only the changed paths. `had_conflicts` is the result for `before`.
#[must_use]
pub fn has_conflicts_after(
    before: &Entity,
    had_conflicts: bool,
    keys: &BTreeSet<FieldKey>,
    after: &Entity,
) -> bool {
    // Only the search for hidden edits is expensive, so the code below shortens only that search.
    if before.has_conflicts() || after.has_conflicts() || !after.may_hide_edits() {
        return has_conflicts(after);
    }
    let [old, new] = [before, after].map(|entity| LazyOrMap::new(entity, BEFORE_ANY_EXPIRY_MS));
    // If the map is absent before or after, or a cancellation applies to all fields, any field can
    // change. The changed paths are not enough then.
    let (Some(_), Some(cancelled_before), Some(cancelled)) = (
        old.deadline().and(new.deadline()),
        before.cancelled_fields(),
        after.cancelled_fields(),
    ) else {
        return has_conflicts(after);
    };
    let changed = keys.iter().filter_map(|key| {
        let path = key.map_path()?;
        // An object that is created again neither hides nor reveals its members.
        let is_created_again = key.is_creation()
            && after.has_creation(&path)
            && (!had_conflicts || before.has_creation(&path));
        Some(if is_created_again {
            only_object(&path)
        } else {
            path
        })
    });
    let paths = cancelled
        .union(&cancelled_before)
        .copied()
        .map(Path::from)
        .chain(changed)
        .collect();
    // Only `paths` have changed. If no old conflict was under `paths`, all of them still exist. If
    // some were under `paths`, we must search for another one.
    has_hidden_writes(&new, &paths)
        || (had_conflicts
            && (!has_hidden_writes(&old, &paths)
                || has_nearby_conflict(after, &new, keys)
                || has_conflicts(after)))
}

/// Searches a growing part of a map: behind the changed `keys`, and at its beginning. Otherwise
/// each write of a batch that settles the conflicts one by one would read the whole map. False
/// means that the rest of the map may still have one.
fn has_nearby_conflict(entity: &Entity, state: &LazyOrMap<'_>, keys: &BTreeSet<FieldKey>) -> bool {
    let changed = keys
        .iter()
        .find(|key| !key.is_creation() && key.map_path().is_some_and(|path| !path.is_field()));
    iter::successors(Some(FIRST_SEARCH_FIELDS), |count| Some(count * 4))
        // A search that finds nothing must cost less than the full check after it.
        .take_while(|count| count * 8 <= entity.field_count())
        .any(|count| {
            let paths = entity
                .nested_paths(changed, count)
                .chain(entity.nested_paths(None, count));
            has_hidden_writes(state, &paths.collect())
        })
}

/// The result does not depend on the time, so expired data counts as live.
fn has_hidden_edits(entity: &Entity) -> bool {
    let state = LazyOrMap::new(entity, BEFORE_ANY_EXPIRY_MS);
    // If the map is absent, each field that still has a write is hidden.
    if state.deadline().is_none() {
        return !state.whole().names(BEFORE_ANY_EXPIRY_MS).is_empty();
    }
    has_hidden_writes(
        &state,
        &entity
            .nested_field_names()
            .into_iter()
            .map(Path::from)
            .collect(),
    )
}

fn has_hidden_writes(state: &LazyOrMap<'_>, paths: &BTreeSet<Path<'_>>) -> bool {
    let map = state.partial(paths.iter().cloned());
    let names: BTreeSet<_> = paths.iter().map(Path::field).collect();
    names.iter().any(|&name| {
        !Tree::is_single_value(&map, name, BEFORE_ANY_EXPIRY_MS)
            && !Tree::new(&map, name, BEFORE_ANY_EXPIRY_MS)
                .hidden(&name.into(), true)
                .is_empty()
    })
}

fn hidden_values<'a>(conflicts: impl Iterator<Item = LostValue<'a>>) -> HiddenValues {
    let mut hidden = HiddenValues::default();
    for lost in conflicts {
        hidden.insert(lost.cell.dot, lost.path.names());
    }
    hidden
}

/// Returns the parts of two values that say whether `path` has changed, and the path of these
/// parts. If `path` leads through something that is no object, that decides: an edit inside a
/// removed object must not show in a new one.
fn deciding_values<'a, 'v>(
    old: &'v Value,
    new: &'v Value,
    path: &Path<'a>,
) -> (Path<'a>, Option<&'v Value>, Option<&'v Value>) {
    let mut reached = Path::from(path.field());
    let mut values = (Some(old), Some(new));
    for name in path.names().skip(1) {
        let (Some(Value::Object(old)), Some(Value::Object(new))) = values else {
            break;
        };
        values = (old.get(name), new.get(name));
        reached = reached.join(name);
    }
    (reached, values.0, values.1)
}

/// The hidden writes of a map at one time.
#[derive(Debug)]
pub struct MapConflicts<'a> {
    /// Sorted by path, then the latest first.
    pub(super) writes: Vec<HiddenWrite<'a>>,
    /// The fields of these writes.
    trees: BTreeMap<&'a str, Tree<'a>>,
    /// Those of the fields that have increments.
    numbers: BTreeMap<&'a str, Number<'a>>,
    is_created: bool,
    now_ms: u64,
}

/// A field with increments.
#[derive(Debug)]
struct Number<'a> {
    /// The latest value, plus the increments.
    total: Value,
    /// The cell of that value, if there is one.
    value: Option<&'a Cell>,
    increments: &'a Cell,
}

/// One conflict of a map.
#[derive(Debug)]
pub struct LostValue<'a> {
    conflicts: &'a MapConflicts<'a>,
    pub(super) path: Path<'a>,
    pub(super) cell: &'a Cell,
    /// `None` for increments without a value.
    write: Option<&'a HiddenWrite<'a>>,
}

impl<'a> LostValue<'a> {
    /// Returns its position among the conflicts of its map.
    #[must_use]
    pub fn position(&self) -> ConflictPosition {
        if self.path.is_field() {
            return ConflictPosition::new(self.path.field(), self.cell);
        }
        // The name of the field comes first, because the list is sorted by it.
        ConflictPosition::new(&format!("{}\0{}", self.path.field(), self.path), self.cell)
    }

    /// Returns the conflict with its id and its values.
    #[must_use]
    pub fn describe(&self) -> Conflict {
        let version = |(cell, value): (&Cell, Value)| Version {
            value,
            deleted: false,
            replica: cell.dot.replica,
            author: None,
            at: cell.rank.time(),
        };
        let (lost, visible) = self.values();
        let winner = visible.map(version);
        Conflict {
            id: self.position().id_beside(winner.as_ref()),
            position: self.position(),
            field: self.path.field().to_owned(),
            members: self.path.names().skip(1).map(str::to_owned).collect(),
            element: None,
            lost: version((self.cell, lost)),
            winner,
        }
    }

    /// Returns the value that lost, and the visible one with its cell, unless a removal has won.
    pub(super) fn values(&self) -> (Value, Option<(&'a Cell, Value)>) {
        let name = self.path.field();
        let values = self
            .write
            .and_then(|write| self.conflicts.trees.get(name)?.values_of(write));
        let (lost, visible) = values.unwrap_or_default();
        let winner = self
            .write
            .and_then(|write| write.winner)
            .map(|entry| entry.cell);
        match self
            .conflicts
            .numbers
            .get(name)
            .filter(|_| self.path.is_field())
        {
            Some(number) if self.conflicts.is_created => {
                (lost, winner.zip(Some(number.total.clone())))
            }
            Some(number)
                if !lost.is_object() && number.value.is_none_or(|cell| cell == self.cell) =>
            {
                (number.total.clone(), None)
            }
            Some(_) | None => (lost, winner.zip(visible)),
        }
    }
}

impl<'a> Number<'a> {
    fn read(map: &OrMapView<'a>, name: &str, now_ms: u64) -> Option<Self> {
        let (_, increments) = map.increments(name, now_ms)?;
        Some(Self {
            total: field_value(map, name, now_ms)?.into_json(),
            value: map.values(name, now_ms).next().map(|entry| entry.cell),
            increments,
        })
    }
}

impl<'a> MapConflicts<'a> {
    /// Finds the conflicts that `entity` has at `now_ms`.
    #[must_use]
    pub fn new(entity: &'a Entity, now_ms: u64) -> Self {
        Self::from_view(&OrMapView::new(entity), now_ms)
    }

    pub(crate) fn from_view(map: &OrMapView<'a>, now_ms: u64) -> Self {
        let is_created = map.is_created(now_ms);
        let mut conflicts = Self {
            writes: Vec::new(),
            trees: BTreeMap::new(),
            numbers: BTreeMap::new(),
            is_created,
            now_ms,
        };
        for name in map.names(now_ms) {
            if is_created && Tree::is_single_value(map, name, now_ms) {
                continue;
            }
            let tree = Tree::new(map, name, now_ms);
            conflicts
                .writes
                .extend(tree.hidden(&name.into(), is_created));
            conflicts.trees.insert(name, tree);
            if let Some(number) = Number::read(map, name, now_ms) {
                conflicts.numbers.insert(name, number);
            }
        }
        conflicts
    }

    /// Returns true if an object that the write `dot` has created is not visible.
    pub(super) fn has_hidden_creation(&self, dot: Dot) -> bool {
        self.writes
            .iter()
            .any(|write| write.entry.is_creation() && write.entry.cell.dot == dot)
    }

    /// Returns the number of conflicts.
    #[must_use]
    pub fn count(&self) -> usize {
        self.distinct().count()
    }

    /// Like [`Self::iter`], as users see the conflicts: an edit that two nodes have applied is one.
    pub fn distinct(&self) -> impl Iterator<Item = LostValue<'_>> {
        let mut filter = DuplicateFilter::default();
        self.iter().filter(move |lost| {
            filter.is_first(lost.position(), || lost.values().0.to_string().into_bytes())
        })
    }

    /// Returns the conflicts, for a version.
    #[must_use]
    pub fn hidden_values(&self) -> HiddenValues {
        hidden_values(self.iter())
    }

    /// Returns the conflicts that stay when the map is stored again with these `fields`: those
    /// whose visible value does not change (rule 14).
    pub(super) fn unchanged_by(&self, map: &OrMapView<'_>, fields: &Patch) -> HiddenValues {
        let mut values = BTreeMap::new();
        // One large value can decide about many conflicts, so it is compared only once.
        let mut results = BTreeMap::new();
        let mut staying = hidden_values(self.iter().filter(|lost| {
            let name = lost.path.field();
            let [old, new] = values.entry(name).or_insert_with(|| {
                let new = fields.replacement(name).cloned();
                [field_value(map, name, self.now_ms), new]
                    .map(|value| value.map(|value| (value.is_object(), value.into_json())))
            });
            let is_same = match (&*old, &*new) {
                (Some((true, old)), Some((true, new))) => {
                    let (path, old, new) = deciding_values(old, new, &lost.path);
                    *results.entry(path).or_insert_with(|| old == new)
                }
                (old, new) => *results
                    .entry(Path::from(name))
                    .or_insert_with(|| old == new),
            };
            is_same && lost.write.is_some_and(|write| !write.entry.is_creation())
        }));
        Duplicates::new(map.entity()).add_to(&mut staying);
        staying
    }

    /// Returns the values that lost, and then the hidden increments. Redundant writes are left out.
    pub fn iter(&self) -> impl Iterator<Item = LostValue<'_>> {
        let values = self
            .writes
            .iter()
            .filter(|write| !write.is_redundant)
            .map(|write| LostValue {
                conflicts: self,
                path: write.path.clone(),
                cell: write.entry.cell,
                write: Some(write),
            });
        let increments = self
            .hidden_numbers()
            .filter(|(_, number)| number.value.is_none());
        values.chain(increments.map(|(name, number)| LostValue {
            conflicts: self,
            path: name.into(),
            cell: number.increments,
            write: None,
        }))
    }

    fn hidden_numbers(&self) -> impl Iterator<Item = (&'a str, &Number<'a>)> {
        self.numbers
            .iter()
            .filter(|_| !self.is_created)
            .map(|(name, number)| (*name, number))
    }

    /// Returns the conflict `id`, and the values that stay when it is settled: all other conflicts.
    /// If the visible value has changed since the person saw it, that stays too.
    pub(super) fn find(
        &self,
        id: &str,
        map: &OrMapView<'_>,
    ) -> Option<(LostValue<'_>, HiddenValues)> {
        let lost = self.iter().find(|lost| lost.position().has_id(id))?;
        let conflict = lost.describe();
        let mut staying =
            hidden_values(self.iter().filter(|other| {
                other.path != lost.path || other.values().0 != conflict.lost.value
            }));
        if conflict.id != id {
            let at_path = self.writes.iter().filter(|write| write.path == lost.path);
            let hidden: BTreeSet<_> = at_path.map(|write| write.entry.cell.dot).collect();
            for entry in map.writes(lost.path.field(), self.now_ms) {
                if !hidden.contains(&entry.cell.dot) {
                    staying.insert(entry.cell.dot, entry.path().names());
                }
            }
        }
        Duplicates::new(map.entity()).add_to(&mut staying);
        Some((lost, staying))
    }

    /// Settles one conflict. `write` keeps the other values of [`Self::find`].
    pub(super) fn settle(
        &self,
        lost: &LostValue<'_>,
        settlement: Settlement,
        write: &mut OrMapWrite<'a>,
    ) -> Option<()> {
        write.edit().keep_hidden_edits();
        match settlement {
            Settlement::Choose => {
                if !self.is_created {
                    write.create_map();
                }
                let value = FieldValue::from_json(FieldValue::escape(lost.values().0)).ok()?;
                let mut writer = PatchWriter {
                    write,
                    creates: &Creates::Removed,
                    edit_id: None,
                };
                writer.apply(&Patch::replacing(&lost.path, value), self.now_ms);
            }
            Settlement::Dismiss => self.dismiss(lost, write),
        }
        Some(())
    }

    /// Cancels a conflict, and the hidden objects that would be empty then.
    ///
    /// A visible object above it can lose a member by that. So its hidden copies are cancelled
    /// too, or they would differ from it and become conflicts.
    fn dismiss(&self, lost: &LostValue<'_>, write: &mut OrMapWrite<'a>) {
        let path = &lost.path;
        let is_emptied = |object: &HiddenWrite<'_>| {
            !self.iter().any(|other| {
                (other.path != *path || other.values().0 != lost.values().0)
                    && other.path != object.path
                    && other.path.starts_with(&object.path)
            })
        };
        self.cancel(write, |hidden| {
            if !path.starts_with(&hidden.path) {
                false
            } else if hidden.entry.is_creation() {
                is_emptied(hidden)
            } else {
                hidden.path == *path || hidden.is_redundant
            }
        });
        if !self.is_created && path.is_field() {
            write.cancel_increments(Some(path.field()));
        }
    }

    /// Cancels the selected writes.
    fn cancel(&self, write: &mut OrMapWrite<'a>, is_selected: impl Fn(&HiddenWrite<'a>) -> bool) {
        let duplicates = Duplicates::new(write.map().entity());
        // To cancel a duplicate of the winner would make the winner stale.
        let is_winner = |hidden: &HiddenWrite<'_>| {
            hidden.winner.is_some_and(|winner| {
                duplicates.is_same_edit(winner.cell.dot, hidden.entry.cell.dot)
            })
        };
        for writes in self.writes.chunk_by(|one, other| one.path == other.path) {
            let selected = writes
                .iter()
                .filter(|hidden| is_selected(hidden) && !is_winner(hidden));
            let entries: Vec<_> = selected.map(|hidden| hidden.entry).collect();
            write.cancel(&writes[0].path, &entries);
        }
    }
}
