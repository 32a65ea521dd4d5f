//! Reads a map in the form of the model.

use grapevine_crdt::raw::{Entity, OrMapView};
use grapevine_model::map::{Map, MapConflicts, has_conflicts};
use serde_json::Value;

use super::Visible;

/// Returns the fields, and each leaf of a conflict that is not visible too.
pub(super) fn visible(entity: &Entity, now_ms: u64) -> Option<Visible> {
    assert_erased(entity);
    let map = Map::read(entity, now_ms);
    let fields = map.as_ref().map_or_default(Map::to_json);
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
        let winner = conflict.winner.map_or_default(|winner| winner.value);
        visible
            .conflicts
            .extend(hidden_leaves(path, &conflict.lost.value, &winner));
    }
    (visible != Visible::default()).then_some(visible)
}

/// Checks that no stored object has the content of a cancelled member. A cancellation becomes a
/// mask only at the clean-up.
fn assert_erased(entity: &Entity) {
    if entity
        .cancelled_fields()
        .is_none_or(|fields| !fields.is_empty())
    {
        return;
    }
    let map = OrMapView::new(entity);
    for entry in map
        .names(0)
        .into_iter()
        .flat_map(|name| map.writes(name, 0))
    {
        for names in map.masked_members(entry) {
            // The first byte is the format. A creation has no bytes.
            let json = entry.bytes.get(1..).unwrap_or_default();
            let stored: Value = serde_json::from_slice(json).unwrap_or_default();
            let member = names.iter().fold(&stored, |json, name| &json[name]);
            assert!(member.is_null(), "{names:?} is still in {stored}");
        }
    }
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
