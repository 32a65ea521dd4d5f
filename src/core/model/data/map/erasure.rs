//! Erases members from the text of a stored object, without building its tree.

use std::{borrow::Cow, collections::BTreeMap, fmt};

use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::value::{JSON_FORMAT, MAX_DEPTH};

/// The [`Eraser`](grapevine_crdt::raw::Eraser) for the values of maps.
///
/// It leaves no placeholder, because a hub can get a leaf's value before the mask of another hub.
#[must_use]
pub fn erase_members(encoded: &[u8], members: &[Vec<&str>]) -> Option<Vec<u8>> {
    let [JSON_FORMAT, json @ ..] = encoded else {
        return None;
    };
    // Only a faulty peer sends a deeper path. It must not overflow the stack.
    let members = members.iter().filter(|names| names.len() <= MAX_DEPTH);
    let rest = without(str::from_utf8(json).ok()?, members.map(Vec::as_slice))?;
    Some([&[JSON_FORMAT], rest.as_bytes()].concat())
}

/// Returns the object `json` without `members`; `None` if it has none of them.
fn without<'n>(json: &str, members: impl Iterator<Item = &'n [&'n str]>) -> Option<String> {
    let mut by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (name, rest) in members.filter_map(<[_]>::split_first) {
        by_name.entry(*name).or_default().push(rest);
    }
    let mut parser = serde_json::Deserializer::from_str(json);
    let mut rest = String::with_capacity(json.len());
    let mut has_changed = false;
    rest.push('{');
    for (key, value) in parser.deserialize_map(Members).ok()? {
        let name: String = serde_json::from_str(key.get()).ok()?;
        let mut value = Cow::Borrowed(value.get());
        if let Some(inner) = by_name.get(name.as_str()) {
            if inner.iter().any(|names| names.is_empty()) {
                has_changed = true;
                continue;
            }
            if let Some(smaller) = without(&value, inner.iter().copied()) {
                has_changed = true;
                value = smaller.into();
            }
        }
        let comma = if rest.len() > 1 { "," } else { "" };
        rest.extend([comma, key.get(), ":", &value]);
    }
    rest.push('}');
    has_changed.then_some(rest)
}

/// Reads the texts of the names and the values of an object, in their order.
struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = Vec<(&'de RawValue, &'de RawValue)>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| object.next_entry().transpose()).collect()
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{Dot, Entity, ReplicaId, Seq, Timestamp};
    use proptest::{
        collection::{btree_map, vec},
        prelude::*,
    };
    use serde_json::{Value, json};

    use super::*;
    use crate::data::map::{FieldValue, Map, MapEdit, Patch, tree::remove_member};

    const NAME: &str = "[a\"é]";

    fn any_json() -> impl Strategy<Value = Value> {
        let leaf = prop::sample::select(vec![json!(null), json!(1), json!("}"), json!([{"a": 1}])]);
        leaf.prop_recursive(3, 24, 3, |inner| {
            btree_map(NAME, inner, 0..4).prop_map(|members| json!(members))
        })
    }

    #[test]
    fn a_mask_that_arrives_before_its_value_survives_a_write_of_its_path() {
        let patch = |entity: &mut Entity, replica, time, json: Value| {
            let json = serde_json::from_value(json).expect("an object");
            let dot = Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(time));
            let edit = MapEdit::new(entity, dot, Timestamp::from_unix_ms(time), time);
            let cells = edit.patch(&Patch::from_json(json).expect("a valid patch"));
            entity.merge_under(None, cells.clone());
            cells
        };
        let mut hub = Entity::default();
        patch(&mut hub, 1, 1, json!({"a": {"$replace": {"pin": 1}}}));
        let mut leaf = hub.clone();
        let late = patch(
            &mut leaf,
            2,
            2,
            json!({"a": {"$replace": {"pin": 2, "b": 2}}}),
        );
        hub.merge_under(None, patch(&mut leaf, 3, 3, json!({"a": {"pin": null}})));
        patch(&mut hub, 1, 4, json!({"a": {"pin": null}}));
        hub.merge_under(None, late);
        let map = Map::read(&hub, 5).expect("the map exists");
        assert_eq!(map.value_at("a"), json!({"b": 2}));
    }

    proptest! {
        #[test]
        fn members_go_in_any_order_and_grouping(
            json in any_json(),
            paths in vec(vec(NAME, 0..4), 0..5),
        ) {
            let paths: Vec<Vec<_>> =
                paths.iter().map(|names| names.iter().map(String::as_str).collect()).collect();
            let mut expected = json.clone();
            for names in &paths {
                remove_member(&mut expected, names);
            }
            let [stored, expected] = [json, expected].map(|json| FieldValue::Json(json).encode());
            let at_once = erase_members(&stored, &paths);
            prop_assert_eq!(at_once, (stored != expected).then(|| expected.clone()));
            let in_turn = paths.chunks(1).fold(stored, |bytes, path| {
                erase_members(&bytes, path).unwrap_or(bytes)
            });
            prop_assert_eq!(in_turn, expected);
        }
    }
}
