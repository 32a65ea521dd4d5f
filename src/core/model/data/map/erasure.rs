//! Erases members from the text of a stored object, without building its tree.

use std::{collections::BTreeMap, fmt};

use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::value::{JSON_FORMAT, MAX_DEPTH};

/// The [`Eraser`](grapevine_crdt::raw::Eraser) for the values of maps.
///
/// An erased member becomes `null`. Its name stays, because a conflict shows which members its
/// value had.
#[must_use]
pub fn erase_members(encoded: &[u8], members: &[Vec<&str>]) -> Option<Vec<u8>> {
    let [JSON_FORMAT, json @ ..] = encoded else {
        return None;
    };
    // Only a faulty peer sends a deeper path. It must not overflow the stack.
    let members = members.iter().filter(|names| names.len() <= MAX_DEPTH);
    let mut found = Vec::new();
    find(
        str::from_utf8(json).ok()?,
        members.map(Vec::as_slice),
        &mut found,
    );
    found.retain(|text| *text != "null");
    if found.is_empty() {
        return None;
    }
    let mut erased = Vec::with_capacity(encoded.len());
    let mut copied = 0;
    for text in found {
        let range = encoded.subslice_range(text.as_bytes())?;
        erased.extend_from_slice(&encoded[copied..range.start]);
        erased.extend_from_slice(b"null");
        copied = range.end;
    }
    erased.extend_from_slice(&encoded[copied..]);
    Some(erased)
}

/// Adds the texts of the `members` of `json` to `found`, in their order in `json`.
fn find<'j, 'n>(
    json: &'j str,
    members: impl Iterator<Item = &'n [&'n str]>,
    found: &mut Vec<&'j str>,
) {
    let mut by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (name, rest) in members.filter_map(<[_]>::split_first) {
        by_name.entry(*name).or_default().push(rest);
    }
    let selected = serde_json::Deserializer::from_str(json).deserialize_map(Selector(&by_name));
    // A value that is no object has no members.
    for (inner, text) in selected.unwrap_or_default() {
        if inner.iter().any(|names| names.is_empty()) {
            found.push(text);
        } else {
            find(text, inner.iter().copied(), found);
        }
    }
}

/// Reads the text of each member that has an entry, and returns it with that entry.
struct Selector<'s, T>(&'s BTreeMap<&'s str, T>);

impl<'de, 's, T> Visitor<'de> for Selector<'s, T> {
    type Value = Vec<(&'s T, &'de str)>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut selected = Vec::new();
        while let Some(name) = object.next_key::<String>()? {
            if let Some(entry) = self.0.get(name.as_str()) {
                selected.push((entry, object.next_value::<&RawValue>()?.get()));
            } else {
                object.next_value::<IgnoredAny>()?;
            }
        }
        Ok(selected)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{
        collection::{btree_map, vec},
        prelude::*,
    };
    use serde_json::{Value, json};

    use super::*;
    use crate::data::map::FieldValue;

    const NAME: &str = "[a\"é]";

    fn any_json() -> impl Strategy<Value = Value> {
        let leaf = prop::sample::select(vec![json!(null), json!(1), json!("}"), json!([{"a": 1}])]);
        leaf.prop_recursive(3, 24, 3, |inner| {
            btree_map(NAME, inner, 0..4).prop_map(|members| json!(members))
        })
    }

    proptest! {
        #[test]
        fn members_become_null_in_any_order_and_grouping(
            json in any_json(),
            paths in vec(vec(NAME, 0..4), 0..5),
        ) {
            let paths: Vec<Vec<_>> =
                paths.iter().map(|names| names.iter().map(String::as_str).collect()).collect();
            let mut expected = json.clone();
            for names in paths.iter().filter(|names| !names.is_empty()) {
                let member = names.iter().try_fold(&mut expected, |json, name| json.get_mut(name));
                member.map(Value::take);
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
