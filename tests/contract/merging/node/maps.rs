//! Reads a map in the form of the model, and writes one as version 0.3.0 does.

use std::convert::Infallible;

use grapevine_crdt::raw::{Deadline, Entity, OrMapView, ReplicaId};
use grapevine_model::map::{Map, MapConflicts, has_conflicts};
use serde_json::Value;

use super::{Node, Operation, Visible};

/// Returns the fields, and each leaf of a conflict that is not visible too.
pub(super) fn visible(entity: &Entity, now_ms: u64) -> Option<Visible> {
    let map = Map::read(entity, now_ms);
    let fields = map.as_ref().map(Map::to_json).unwrap_or_default();
    assert_eq!(map.as_ref().map_or(0, Map::len), fields.len());
    assert!(has_conflicts(entity) || MapConflicts::new(entity, 0).count() == 0);
    let mut visible = Visible {
        values: fields
            .iter()
            .map(|(name, value)| (name.clone(), text(value)))
            .collect(),
        deadline: map.and_then(|map| map.expires_ms),
        ..Visible::default()
    };
    for lost in MapConflicts::new(entity, now_ms).iter() {
        let conflict = lost.describe();
        let path = [vec![conflict.field], conflict.members].concat().join("/");
        let winner = conflict
            .winner
            .map(|winner| winner.value)
            .unwrap_or_default();
        visible
            .conflicts
            .extend(hidden_leaves(path, &conflict.lost.value, &winner));
    }
    (visible != Visible::default()).then_some(visible)
}

fn hidden_leaves(path: String, lost: &Value, winner: &Value) -> Vec<(String, String)> {
    let Value::Object(members) = lost else {
        return vec![(path, text(lost))];
    };
    members
        .iter()
        .filter(|(name, member)| winner[name] != **member)
        .flat_map(|(name, member)| hidden_leaves(format!("{path}/{name}"), member, &winner[name]))
        .collect()
}

fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

impl Node {
    /// That version has one cell for each field, and no other.
    pub(super) fn write_as_old_version(&mut self, operation: &Operation, now_ms: u64) {
        let encode = |value: &Value| {
            let format = if value.is_string() { 1 } else { 2 };
            [&[format], text(value).as_bytes()].concat()
        };
        let replica = ReplicaId::from_bytes([self.replica; 16]);
        let written = self.batch.write(&self.id(""), replica, now_ms, |edit| {
            let map = OrMapView::new(edit.entity);
            let mut write = map.write(edit.dot, edit.time, now_ms);
            match operation {
                Operation::PutRecord(Value::Object(fields)) => fields
                    .iter()
                    .fold(write.reset(Deadline::Never), |write, (name, value)| {
                        write.set(&**name, encode(value))
                    }),
                Operation::Set(name, value) => write.set(*name, encode(&value.as_str().into())),
                Operation::Remove(name) => write.remove(*name),
                Operation::Delete => write.clear(),
                other => panic!("the old version does not run {other:?}"),
            };
            Ok::<_, Infallible>(write.finish())
        });
        assert!(written.is_ok());
    }
}
