//! Edits of maps that clients made offline.
//!
//! Without a version, an edit cancels no value, and only the increments of replicas whose last
//! increment is earlier than the edit. A patch that would remove a value is rejected, and new
//! fields have no deadline. A put without a version is a creation: if somebody else has created
//! the map too, the fields of both stay.
//!
//! A patch with a version expires with the map that its client had read. If that map had expired
//! before the edit, and the node knows of no renewal, the patch begins a new map. An edit that is
//! hidden inside a removed object becomes visible if a device creates that object again.

use std::{borrow::Cow, sync::Arc};

use grapevine_crdt::raw::{Cell, FieldKey, LazyOrMap, OfflineWrite, OrMapView, OrMapWrite, Path};
use serde_json::Value;

use super::{
    MapConflicts, Patch,
    patch::{Change, Creates, PatchWriter},
    tree::{Tree, field_value},
};
use crate::{
    EditOutcome, EntityVersion, MergeContext, Mutation, OfflineEdit, OfflineOperation, WinningEdit,
    access::share::MEMBERS, offline_edit::apply_once, rfc3339,
};

/// An offline edit of a map.
#[derive(Debug)]
enum Operation {
    /// Creates the map, and replaces all that the client had read.
    Put(Patch),
    Patch(Patch, Creates),
    Delete,
}

/// Returns the operation that replaces a map by `fields`.
#[must_use]
pub fn offline_put(fields: Patch) -> Arc<dyn OfflineOperation> {
    Arc::new(Operation::Put(fields))
}

/// Returns the operation that applies `patch`. It `creates` the objects at these paths, or else all
/// that it names.
#[must_use]
pub fn offline_patch(patch: Patch, creates: Option<Vec<Vec<String>>>) -> Arc<dyn OfflineOperation> {
    let creates = creates.map_or(Creates::All, |paths| {
        Creates::Listed(paths.into_iter().collect())
    });
    Arc::new(Operation::Patch(patch, creates))
}

/// Returns the operation that deletes a map.
#[must_use]
pub fn offline_deletion() -> Arc<dyn OfflineOperation> {
    Arc::new(Operation::Delete)
}

impl OfflineOperation for Operation {
    fn assumes_absence(&self) -> bool {
        matches!(self, Self::Patch(_, Creates::Listed(paths)) if paths.contains(&Vec::new()))
    }

    fn for_guard(&self) -> Option<Arc<dyn OfflineOperation>> {
        let Self::Patch(patch, creates) = self else {
            return None;
        };
        patch.roles()?;
        let members = vec![MEMBERS.to_owned()];
        let creates = match creates {
            _ if !patch.is_revocation() => creates.clone(),
            Creates::Listed(paths) if !paths.contains(&members) => Creates::Listed([].into()),
            _ => Creates::Listed([members].into()),
        };
        Some(Arc::new(Self::Patch(patch.clone(), creates)))
    }

    fn decide(
        &self,
        edit: &OfflineEdit,
        offline: &OfflineWrite<'_>,
        context: MergeContext<'_>,
    ) -> (Mutation, EditOutcome) {
        let entity = context.entity;
        let dot = context.dot;
        let now_ms = context.time.unix_ms();
        apply_once(
            offline,
            FieldKey::Attribute(edit.marker().into()),
            dot,
            || {
                let before = LazyOrMap::new(entity, now_ms);
                let (cells, ()) = edit.write(&self.view(&before), offline, context, |write| {
                    self.supersede(write, edit);
                    self.write(write, edit, context);
                });
                let cells = Mutation::from(cells);
                let state = LazyOrMap::new(cells.after(entity), now_ms);
                let mut after = self.view(&state);
                let mut conflicts = MapConflicts::from_view(&after, now_ms);
                if conflicts.has_hidden_creation(dot) {
                    // The result for an object depends on all its members.
                    after = state.partial(after.names(now_ms));
                    conflicts = MapConflicts::from_view(&after, now_ms);
                }
                let unremoved = self.unremoved_values(&after, now_ms);
                if !unremoved.is_empty() && self.is_blind_removal(edit, context) {
                    return (Mutation::default(), EditOutcome::without_version());
                }
                let mut later: Vec<_> = conflicts
                    .iter()
                    .filter(|lost| lost.cell.dot == dot)
                    .map(|lost| winning_edit(&lost.path, lost.values().1))
                    .chain(unremoved)
                    .collect();
                if edit.version.lacking(context.vector) > 0 {
                    // An object that seems removed may not have arrived yet.
                    later.retain(|winner| winner.at.is_some());
                }
                if cells.is_empty() && later.is_empty() {
                    return (Mutation::default(), EditOutcome::AlreadyThere);
                }
                let outcome = if later.is_empty() || after.exists(now_ms) {
                    EditOutcome::Applied(later)
                } else {
                    EditOutcome::Hidden(later)
                };
                if cells.is_empty() {
                    // The edit cancels nothing, but it has a result, so it leaves its marker.
                    let touch = after.write(dot, context.time, now_ms).touch().finish();
                    return (touch.into(), outcome);
                }
                drop((conflicts, after));
                drop(state);
                (cells, outcome)
            },
        )
    }
}

impl Operation {
    /// Returns a view with the paths that the operation changes.
    fn view<'m, 'a>(&self, map: &'m LazyOrMap<'a>) -> Cow<'m, OrMapView<'a>> {
        match self {
            Self::Patch(patch, _) => map.partial(patch.paths()),
            Self::Put(_) | Self::Delete => Cow::Borrowed(map.whole()),
        }
    }

    /// Makes the write cancel the client's edits that are on other nodes. The client says so once.
    /// Its later removals see that in the map, until those edits must have arrived.
    fn supersede(&self, write: &mut OrMapWrite<'_>, edit: &OfflineEdit) {
        let is_removal = match self {
            Self::Patch(patch, _) => (patch.0.iter())
                .any(|(name, change)| !removed_paths(name.as_str().into(), change).is_empty()),
            Self::Put(_) | Self::Delete => true,
        };
        if (edit.supersedes || is_removal)
            && let Some(earlier) = edit.earlier_edits()
            && (edit.supersedes || write.map().awaits_edits_of(&earlier.client))
        {
            // Any other edit only avoids a needless conflict, or repeats an earlier cancellation.
            let is_essential = matches!(self, Self::Delete) || (is_removal && edit.supersedes);
            write.supersede(earlier, is_essential);
        }
    }

    fn write(&self, write: &mut OrMapWrite<'_>, edit: &OfflineEdit, context: MergeContext<'_>) {
        let (patch, creates) = match self {
            Self::Delete => {
                write.removing(|write| {
                    write.clear();
                });
                return;
            }
            Self::Put(fields) => {
                write.clear();
                (fields, &Creates::All)
            }
            Self::Patch(patch, _) if write.has_expired() => (patch, &Creates::All),
            Self::Patch(patch, creates) => (patch, creates),
        };
        match creates {
            Creates::Listed(paths) if patch.has_values() && paths.contains(&Vec::new()) => {
                write.assume_absent().create_map()
            }
            Creates::All if patch.has_values() => write.create_map(),
            Creates::Listed(_) | Creates::All | Creates::Missing | Creates::Removed => write.edit(),
        };
        let edit_id = Some(edit.id.into_bytes());
        PatchWriter {
            write,
            creates,
            edit_id,
        }
        .apply(patch, context.time.unix_ms());
        if matches!(self, Self::Put(_)) && !edit.version.hidden.is_empty() {
            remove_other_fields(write, patch, context.protected.unwrap_or_default());
        }
    }

    /// Returns true if the edit does not say which values it removes. A local copy has no version
    /// of a map that it has created, and then means its own writes, even if they are replaced.
    fn is_blind_removal(&self, edit: &OfflineEdit, context: MergeContext<'_>) -> bool {
        match self {
            // Two clients may create the same map.
            Self::Put(_) => false,
            Self::Patch(_, Creates::All) => edit.version == EntityVersion::default(),
            Self::Patch(..) | Self::Delete => !edit.supersedes && !edit.has_observed_any(context),
        }
    }

    /// Returns the values that are still visible where the operation has removed one.
    fn unremoved_values(&self, after: &OrMapView<'_>, now_ms: u64) -> Vec<WinningEdit> {
        let mut later = Vec::new();
        if !after.exists(now_ms) {
            return later;
        }
        for name in after.names(now_ms) {
            let change = match self {
                Self::Patch(patch, _) => patch.0.get(name),
                Self::Put(fields) => fields.0.get(name).or(Some(&Change::Remove)),
                Self::Delete => Some(&Change::Remove),
            };
            let removed = change.map(|change| removed_paths(name.into(), change));
            if let Some(paths) = removed.filter(|paths| !paths.is_empty()) {
                later.extend(remaining_values(after, name, &paths, now_ms).unwrap_or_default());
            }
        }
        later
    }
}

/// Removes the fields that a put does not name, with their conflicts.
fn remove_other_fields(write: &mut OrMapWrite<'_>, fields: &Patch, protected: &[String]) {
    write.removing(|write| {
        for name in write.map().names(0) {
            if !fields.0.contains_key(name) && protected.iter().all(|field| field != name) {
                write.remove(name);
            }
        }
    });
}

/// Returns the paths that the `change` at `path` removes.
fn removed_paths<'a>(path: Path<'a>, change: &Change) -> Vec<Path<'a>> {
    match change {
        Change::Remove => vec![path],
        Change::Replace(_) => Vec::new(),
        Change::Merge(members) => members
            .0
            .iter()
            .flat_map(|(name, change)| removed_paths(path.join(name), change))
            .collect(),
    }
}

/// Returns the values that are visible at some `paths` of the field `name`.
fn remaining_values(
    map: &OrMapView<'_>,
    name: &str,
    paths: &[Path<'_>],
    now_ms: u64,
) -> Option<Vec<WinningEdit>> {
    let field = map.get(name, now_ms)?;
    let json = field_value(map, name, now_ms)?.into_json();
    let tree = Tree::new(map, name, now_ms);
    let values = paths.iter().filter_map(|path| {
        let value = path.names().skip(1).try_fold(&json, Value::get)?;
        let latest = tree
            .writes_at(path)
            .into_iter()
            .min_by_key(|write| write.entry.latest_first());
        let cell = latest.map_or(field.cell, |write| write.entry.cell);
        Some(winning_edit(path, Some((cell, value.clone()))))
    });
    Some(values.collect())
}

fn winning_edit(path: &Path<'_>, visible: Option<(&Cell, Value)>) -> WinningEdit {
    let (cell, value) = visible.unzip();
    WinningEdit {
        field: path.field().to_owned(),
        members: path.names().skip(1).map(str::to_owned).collect(),
        value: value.unwrap_or_default(),
        at: cell.map(|cell| rfc3339(cell.rank.time())),
        by: cell.map(|cell| cell.dot.replica.to_string()),
    }
}
