//! Edits of maps that clients made offline.

use std::borrow::Cow;

use grapevine_crdt::raw::{
    Cell, Dot, FieldCell, FieldKey, LazyOrMap, OfflineWrite, OrMapView, OrMapWrite, Path,
};
use serde::Deserialize;
use serde_json::{Map as Object, Value};
use uuid::Uuid;

use super::{
    MapConflicts, Patch,
    patch::{Change, Creates, PatchWriter},
    tree::{Tree, field_value},
};
use crate::{
    EditOutcome, MergeContext, OfflineEdit, OfflineOperation, ReadOperation, WinningEdit, merged,
    offline_edit::{text, traced},
    rfc3339,
};

/// An offline edit of a map.
#[derive(Debug)]
enum Operation {
    /// Creates the map, and replaces all that the client had read.
    Put(Patch),
    Patch(Patch, Creates),
    Remove,
}

pub(crate) fn read_operation(
    op: &str,
    edit: &Object<String, Value>,
    _id: Uuid,
) -> Result<Option<ReadOperation>, String> {
    let object = |name| {
        let object = edit.get(name).and_then(Value::as_object).cloned();
        object.ok_or_else(|| format!("{name} must be a JSON object"))
    };
    let (operation, members): (Operation, &[&str]) = match op {
        "put" => {
            let fields =
                Patch::from_fields(object("fields")?).map_err(|error| error.to_string())?;
            fields
                .check_path_count()
                .map_err(|error| error.to_string())?;
            if !fields.has_values() {
                return Err("a map has at least one field; to remove it, send remove".to_owned());
            }
            (Operation::Put(fields), &["fields"])
        }
        "patch" => {
            let patch = Patch::from_json(object("patch")?).map_err(|error| error.to_string())?;
            let paths = Option::deserialize(edit.get("creates").unwrap_or(&Value::Null))
                .map_err(|_| r#"creates must be a list of paths, such as [[], ["checks"]]"#)?;
            let creates = paths.map_or(Creates::All, Creates::Listed);
            (Operation::Patch(patch, creates), &["patch", "creates"])
        }
        "remove" => (Operation::Remove, &[]),
        _ => return Ok(None),
    };
    let key = text(edit, "key")?;
    Ok(Some(ReadOperation::new(operation, key, members)))
}

impl OfflineOperation for Operation {
    fn decide(
        &self,
        edit: &OfflineEdit,
        offline: &OfflineWrite<'_>,
        context: MergeContext<'_>,
    ) -> (Vec<FieldCell>, EditOutcome) {
        let entity = context.entity;
        let dot = context.dot;
        let now_ms = context.time.unix_ms();
        traced(offline, FieldKey::Attribute(edit.trace()), dot, || {
            let before = LazyOrMap::new(entity, now_ms);
            if matches!(self, Self::Remove)
                && edit.observation(context.own).is_empty()
                && before.deadline().is_some()
            {
                return (Vec::new(), EditOutcome::without_version());
            }
            let (mut cells, ()) = edit.write(&self.view(&before), offline, context, |write| {
                self.write(write, edit.id, now_ms);
            });
            let after = merged(entity, &cells);
            let state = LazyOrMap::new(&after, now_ms);
            let mut after = self.view(&state);
            let mut conflicts = MapConflicts::from_view(&after, now_ms);
            if conflicts.has_hidden_creation(dot) {
                // The result for an object depends on all its members.
                after = state.partial(after.names(now_ms));
                conflicts = MapConflicts::from_view(&after, now_ms);
            }
            let mut later = self.winning_edits(&after, &conflicts, dot, now_ms);
            if edit.version.lacking(context.vector) > 0 {
                // An object that seems removed may not have arrived yet.
                later.retain(|winner| winner.at.is_some());
            }
            if cells.is_empty() {
                if later.is_empty() {
                    return (cells, EditOutcome::AlreadyThere);
                }
                // The edit cancels nothing, but it has a result, so it leaves its trace.
                cells = after.write(dot, context.time, now_ms).touch().finish();
            }
            if later.is_empty() || after.exists(now_ms) {
                (cells, EditOutcome::Applied(later))
            } else {
                (cells, EditOutcome::Hidden(later))
            }
        })
    }
}

impl Operation {
    /// Returns a view with the paths that the operation changes.
    fn view<'m, 'a>(&self, map: &'m LazyOrMap<'a>) -> Cow<'m, OrMapView<'a>> {
        match self {
            Self::Patch(patch, _) => map.partial(patch.paths()),
            Self::Put(_) | Self::Remove => Cow::Borrowed(map.whole()),
        }
    }

    fn write(&self, write: &mut OrMapWrite<'_>, id: Uuid, now_ms: u64) {
        let (patch, creates) = match self {
            Self::Remove => {
                write.clear();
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
        let edit_id = Some(id.into_bytes());
        PatchWriter {
            write,
            creates,
            edit_id,
        }
        .apply(patch, now_ms);
    }

    /// Returns what is visible where the write `dot` has stored a hidden value, or removed one.
    fn winning_edits(
        &self,
        after: &OrMapView<'_>,
        conflicts: &MapConflicts<'_>,
        dot: Dot,
        now_ms: u64,
    ) -> Vec<WinningEdit> {
        let mut later: Vec<_> = conflicts
            .iter()
            .filter(|lost| lost.cell.dot == dot)
            .map(|lost| winning_edit(&lost.path, lost.values().1))
            .collect();
        if !after.exists(now_ms) {
            return later;
        }
        for name in after.names(now_ms) {
            let change = match self {
                Self::Patch(patch, _) => patch.0.get(name),
                Self::Put(fields) => fields.0.get(name).or(Some(&Change::Remove)),
                Self::Remove => Some(&Change::Remove),
            };
            let removed = change.map(|change| removed_paths(name.into(), change));
            if let Some(paths) = removed.filter(|paths| !paths.is_empty()) {
                later.extend(remaining_values(after, name, &paths, now_ms).unwrap_or_default());
            }
        }
        later
    }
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
