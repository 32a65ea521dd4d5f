//! Edits of maps that clients made offline.

use grapevine_crdt::raw::{FieldCell, FieldKey, OfflineWrite};
use serde_json::{Map as Object, Value};
use uuid::Uuid;

use super::{Map, MapEdit, apply, check_field};
use crate::{
    EditOutcome, MergeContext, OfflineEdit, OfflineOperation, ReadOperation, WinningEdit, merged,
    offline_edit::{text, traced},
    rfc3339,
};

/// An offline edit of a map.
#[derive(Debug)]
enum Operation {
    /// Changes fields, as a JSON merge patch (RFC 7396) says. A map that the client had not seen
    /// begins with them.
    Patch(Object<String, Value>),
    Remove,
}

pub(crate) fn read_operation(
    op: &str,
    edit: &Object<String, Value>,
    _id: Uuid,
) -> Result<Option<ReadOperation>, String> {
    let (operation, members): (Operation, &[&str]) = match op {
        "patch" => {
            let patch = edit.get("patch").and_then(Value::as_object);
            let patch = patch.ok_or("patch must be a JSON object")?;
            for name in patch.keys() {
                check_field(name).map_err(|error| error.to_string())?;
            }
            (Operation::Patch(patch.clone()), &["patch"])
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
        if matches!(self, Self::Remove) && entity.field(&trace(edit)).is_some() {
            return (Vec::new(), EditOutcome::AlreadyThere);
        }
        traced(offline, trace(edit), dot, || {
            let current = MapEdit::new(entity, dot, context.time, now_ms);
            let (mut cells, ()) = match self {
                Self::Remove if current.exists() && edit.observation(context.own).is_empty() => {
                    return (Vec::new(), EditOutcome::without_version());
                }
                Self::Remove => edit.write(offline, context, |write| _ = write.clear()),
                Self::Patch(patch) => match current.changes(patch.clone()) {
                    Ok(changes) => edit.write(offline, context, |write| apply(&changes, write)),
                    Err(error) => return (Vec::new(), EditOutcome::Rejected(error.to_string())),
                },
            };
            let after = merged(entity, &cells);
            let map = Map::read(&after, now_ms);
            let later = map
                .as_ref()
                .map(|map| self.unobserved(map, context))
                .unwrap_or_default();
            if cells.is_empty() {
                if later.is_empty() {
                    return (cells, EditOutcome::AlreadyThere);
                }
                // The edit cancels nothing, but it has a result, so it leaves its trace.
                cells = current.write().touch().finish();
            }
            (cells, EditOutcome::Applied(later))
        })
    }
}

fn trace(edit: &OfflineEdit) -> FieldKey {
    FieldKey::Attribute(edit.trace())
}

impl Operation {
    /// Returns the values of others that stay visible in the fields that the edit has changed.
    fn unobserved(&self, after: &Map<'_>, context: MergeContext<'_>) -> Vec<WinningEdit> {
        let names = match self {
            Self::Patch(patch) => patch.keys().map(String::as_str).collect(),
            Self::Remove => after.state.whole().names(after.now_ms),
        };
        let later = names.into_iter().filter_map(|name| {
            let field = after.state.whole().get(name, after.now_ms)?;
            let is_own = field.cell.dot == context.dot && field.bytes.is_some();
            let value = after.get(name).filter(|_| !is_own)?;
            Some(WinningEdit {
                field: name.to_owned(),
                value: value.to_json(),
                at: rfc3339(field.cell.rank.time()),
                by: field.cell.dot.replica.to_string(),
            })
        });
        later.collect()
    }
}
