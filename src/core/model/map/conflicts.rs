//! The conflicts of a map: the live writes that are not visible (rule 12). An absent map can have
//! some too.

use grapevine_crdt::raw::{Cell, Entity, LazyOrMap, OrMap, OrMapWrite, Path, Timestamp};
use serde_json::Value;

use super::{
    FieldValue, Patch,
    patch::{Creates, PatchWriter},
    tree::{HiddenWrite, Tree},
    view::field_value,
};
use crate::{
    MAX_CONFLICT_AGE_MS, MAX_CONFLICTS_PER_FIELD,
    conflict::{Conflict, ConflictPosition, Settlement, Version},
    offline_edit::Duplicates,
};

/// Returns true if an entity of any collection belongs into the index of conflicts.
#[must_use]
pub fn has_conflicts(entity: &Entity) -> bool {
    entity.has_conflicts() || (entity.may_hide_edits() && has_hidden_edits(entity))
}

/// The result does not depend on the time, so expired data counts as live.
fn has_hidden_edits(entity: &Entity) -> bool {
    let state = LazyOrMap::new(entity, 0);
    if state.deadline().is_none() {
        return !state.whole().names(0).is_empty();
    }
    let names = entity.nested_field_names();
    let map = state.partial(names.iter().copied());
    names.into_iter().any(|name| {
        !Tree::new(&map, name, 0)
            .hidden(&name.into(), true)
            .is_empty()
    })
}

/// The hidden writes of a map at one time.
#[derive(Debug)]
pub struct MapConflicts<'a> {
    /// Sorted by path, then the latest first.
    writes: Vec<HiddenWrite<'a>>,
    increments: Vec<HiddenIncrements<'a>>,
    now_ms: u64,
}

/// The increments of one field of a deleted map.
#[derive(Debug)]
struct HiddenIncrements<'a> {
    path: Path<'a>,
    sum: Value,
    cell: &'a Cell,
}

/// One conflict.
#[derive(Debug)]
pub(super) struct LostValue<'a> {
    pub(super) path: &'a Path<'a>,
    pub(super) cell: &'a Cell,
    value: &'a Value,
    /// `None` if a removal hides the value.
    pub(super) visible: Option<(&'a Cell, &'a Value)>,
}

impl LostValue<'_> {
    fn position(&self) -> ConflictPosition {
        if self.path.is_field() {
            return ConflictPosition::new(self.path.field(), self.cell);
        }
        // The name of the field comes first, because the list is sorted by it.
        ConflictPosition::new(&format!("{}\0{}", self.path.field(), self.path), self.cell)
    }
}

impl<'a> MapConflicts<'a> {
    /// Finds the conflicts that `entity` has at `now_ms`.
    #[must_use]
    pub fn new(entity: &'a Entity, now_ms: u64) -> Self {
        Self::from_view(&OrMap::new(entity), now_ms)
    }

    pub(super) fn from_view(map: &OrMap<'a>, now_ms: u64) -> Self {
        let is_created = map.is_created(now_ms);
        let mut writes = Vec::new();
        let mut increments = Vec::new();
        for name in map.names(now_ms) {
            if is_created && Tree::is_single_value(map, name, now_ms) {
                continue;
            }
            let path = Path::from(name);
            let mut hidden = Tree::new(map, name, now_ms).hidden(&path, is_created);
            match map.increments(name, now_ms) {
                Some((sum, cell)) if !is_created => {
                    let sum = FieldValue::from_number(sum).into_json();
                    increments.push(HiddenIncrements { path, sum, cell });
                }
                // The visible value includes them.
                Some(_) => {
                    let total = field_value(map, name, now_ms).map(FieldValue::into_json);
                    for write in hidden.iter_mut().filter(|write| write.path == path) {
                        write.visible = write
                            .visible
                            .take()
                            .map(|(entry, _)| entry)
                            .zip(total.clone());
                    }
                }
                None => {}
            }
            writes.append(&mut hidden);
        }
        Self {
            writes,
            increments,
            now_ms,
        }
    }

    /// Returns the number of conflicts.
    #[must_use]
    pub fn count(&self) -> usize {
        self.iter().count()
    }

    /// Returns the conflicts with their ids and the values that are visible in their place.
    #[must_use]
    pub fn describe(&self) -> Vec<Conflict> {
        let version = |(cell, value): (&Cell, &Value)| Version {
            value: value.clone(),
            deleted: false,
            replica: cell.dot.replica,
            author: None,
            at: cell.rank.time(),
        };
        let conflicts = self.iter().map(|lost| Conflict {
            id: lost.position().id(),
            position: lost.position(),
            field: lost.path.field().to_owned(),
            members: lost.path.names().skip(1).map(str::to_owned).collect(),
            element: None,
            lost: version((lost.cell, lost.value)),
            winner: lost.visible.map(version),
        });
        conflicts.collect()
    }

    /// Returns the times of the hidden writes, by which they are trimmed.
    pub fn times(&self) -> impl Iterator<Item = Timestamp> {
        let increments = self.increments.iter().map(|increments| increments.cell);
        let cells = self
            .writes
            .iter()
            .map(|write| write.entry.cell)
            .chain(increments);
        cells.map(|cell| cell.rank.time())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = LostValue<'_>> {
        let values = self.writes.iter().filter_map(|write| {
            Some(LostValue {
                path: &write.path,
                cell: write.entry.cell,
                value: write.value.as_ref()?,
                visible: write
                    .visible
                    .as_ref()
                    .map(|(entry, json)| (entry.cell, json)),
            })
        });
        values.chain(self.increments.iter().map(|increments| LostValue {
            path: &increments.path,
            cell: increments.cell,
            value: &increments.sum,
            visible: None,
        }))
    }

    /// Settles the conflicts at the path of the conflict `id`; `None` if there is no such conflict.
    pub(super) fn settle(
        &self,
        id: &str,
        settlement: Settlement,
        write: &mut OrMapWrite<'a>,
    ) -> Option<()> {
        let lost = self.iter().find(|lost| lost.position().id() == id)?;
        write.edit().keep_hidden_edits();
        match settlement {
            Settlement::Choose => {
                if !write.map().is_created(self.now_ms) {
                    write.create_map();
                }
                let value = FieldValue::from_json(FieldValue::escape(lost.value.clone())).ok()?;
                let creates = if lost.visible.is_some() {
                    &Creates::Missing
                } else {
                    &Creates::All
                };
                let mut writer = PatchWriter {
                    write,
                    creates,
                    edit_id: None,
                };
                writer.apply(&Patch::replacing(lost.path, value), self.now_ms);
            }
            Settlement::Dismiss => self.dismiss(lost.path, write),
        }
        Some(())
    }

    /// Cancels the hidden writes at `path`, and the hidden objects that would be empty then.
    fn dismiss(&self, path: &Path<'_>, write: &mut OrMapWrite<'a>) {
        let is_emptied = |object: &HiddenWrite<'_>| {
            object.entry.is_creation()
                && path.starts_with(&object.path)
                && !self.iter().any(|other| {
                    other.path != path
                        && *other.path != object.path
                        && other.path.starts_with(&object.path)
                })
        };
        self.cancel(write, |_, hidden| {
            is_emptied(hidden) || (hidden.path == *path && !hidden.entry.is_creation())
        });
        if self
            .increments
            .iter()
            .any(|increments| increments.path == *path)
        {
            write.cancel_increments(Some(path.field()));
        }
    }

    /// Cancels the hidden writes that are too many or too old. One stays if it becomes visible when
    /// the winner expires.
    pub(super) fn trim(&self, write: &mut OrMapWrite<'a>) {
        let is_old = |cell: &Cell| {
            self.now_ms.saturating_sub(cell.rank.time().unix_ms()) > MAX_CONFLICT_AGE_MS
        };
        self.cancel(write.edit(), |index, hidden| {
            let outlives_winner = hidden
                .visible
                .as_ref()
                .is_some_and(|(winner, _)| winner.deadline() < hidden.entry.deadline());
            !outlives_winner && (index >= MAX_CONFLICTS_PER_FIELD || is_old(hidden.entry.cell))
        });
        for increments in self
            .increments
            .iter()
            .filter(|increments| is_old(increments.cell))
        {
            write.cancel_increments(Some(increments.path.field()));
        }
    }

    /// Cancels the selected writes. `is_selected` also gets the index among those of one path.
    fn cancel(
        &self,
        write: &mut OrMapWrite<'a>,
        is_selected: impl Fn(usize, &HiddenWrite<'a>) -> bool,
    ) {
        let duplicates = Duplicates::new(write.map().entity());
        // To cancel a duplicate of the winner would make the winner stale.
        let is_winner = |hidden: &HiddenWrite<'_>| {
            let mut winner = hidden.visible.iter();
            winner
                .any(|(winner, _)| duplicates.is_same_edit(winner.cell.dot, hidden.entry.cell.dot))
        };
        for writes in self.writes.chunk_by(|one, other| one.path == other.path) {
            let selected = writes
                .iter()
                .enumerate()
                .filter(|(index, hidden)| is_selected(*index, hidden) && !is_winner(hidden));
            let entries: Vec<_> = selected.map(|(_, hidden)| hidden.entry).collect();
            write.cancel(&writes[0].path, &entries);
        }
    }
}
