//! Decodes only some members of an object that is stored as one value. To skip the others costs far
//! less than to build them. The text is read once, however deep the members are.

use std::{collections::BTreeSet, fmt};

use grapevine_crdt::raw::{Entry, OrMapView, Path};
use memchr::{memchr, memmem};
use serde::de::{
    Deserialize as _, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor,
    value::SeqAccessDeserializer,
};
use serde_json::{Map as Object, Value};

use super::value::{FieldValue, JSON_FORMAT};

/// Each member takes a search of its own. For more of them, it is faster to parse the text once.
const MAX_SEARCHES: usize = 16;

/// Decodes the value of `entry`, without the members that the view `map` leaves out.
pub(super) fn decode_selected(map: &OrMapView<'_>, entry: &Entry<'_>) -> Option<FieldValue> {
    match entry.bytes {
        [JSON_FORMAT, json @ ..] if json.starts_with(b"{") => {
            let filter = MemberFilter::new(map, entry.path());
            if let Some(members) = filter.names.and_then(|names| search_members(json, names)) {
                return Some(FieldValue::Json(members.into()));
            }
            let mut parser = serde_json::Deserializer::from_slice(json);
            let value = filter.deserialize(&mut parser).ok()?;
            parser.end().ok()?;
            Some(FieldValue::Json(value))
        }
        bytes => FieldValue::decode(bytes),
    }
}

/// Finds members by a search for their names, which is far faster than a parser. `json` is an
/// object as [`FieldValue::encode`] writes it. Returns `None` if a match could be something else.
fn search_members(json: &[u8], names: &BTreeSet<String>) -> Option<Object<String, Value>> {
    // An inner object could have the same names.
    if names.len() > MAX_SEARCHES || memchr(b'{', &json[1..]).is_some() {
        return None;
    }
    let mut members = Object::new();
    for name in names {
        // Such a name could match the text between two strings.
        if name.starts_with([',', ':', ']', '}']) {
            return None;
        }
        let key = format!("{}:", Value::from(name.as_str()));
        // A quote inside a string follows a backslash.
        let is_key = |start: &usize| matches!(json[..*start], [.., b'{' | b',']);
        if let Some(start) = memmem::find_iter(json, &key).find(is_key) {
            let mut parser = serde_json::Deserializer::from_slice(&json[start + key.len()..]);
            members.insert(name.clone(), Value::deserialize(&mut parser).ok()?);
        }
    }
    Some(members)
}

/// Builds the value at `path`.
struct MemberFilter<'m, 'a, 'p> {
    map: &'m OrMapView<'a>,
    path: Path<'p>,
    /// `None` stands for all members.
    names: Option<&'m BTreeSet<String>>,
}

impl<'m, 'a, 'p> MemberFilter<'m, 'a, 'p> {
    fn new(map: &'m OrMapView<'a>, path: Path<'p>) -> Self {
        let names = map.selected_members(&path);
        Self { map, path, names }
    }
}

impl<'de> DeserializeSeed<'de> for MemberFilter<'_, '_, '_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        if self.names.is_some() {
            deserializer.deserialize_any(self)
        } else {
            Value::deserialize(deserializer)
        }
    }
}

impl<'de> Visitor<'de> for MemberFilter<'_, '_, '_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut members = Object::new();
        while let Some(name) = object.next_key::<String>()? {
            if self.names.is_none_or(|names| names.contains(&name)) {
                let filter = Self::new(self.map, self.path.join(&name));
                members.insert(name, object.next_value_seed(filter)?);
            } else {
                object.next_value::<IgnoredAny>()?;
            }
        }
        Ok(Value::Object(members))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Value, A::Error> {
        Value::deserialize(SeqAccessDeserializer::new(items))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{
        collection::{btree_map, btree_set, vec},
        prelude::*,
    };
    use serde_json::json;

    use super::*;

    const TEXT: &str = r#"[a,:"\\\]é\n]{0,3}"#;

    proptest! {
        #[test]
        fn a_search_finds_the_members_that_a_parser_finds(
            object in btree_map(TEXT, prop_oneof![
                TEXT.prop_map(Value::from),
                vec(TEXT, 0..3).prop_map(Value::from),
                btree_map(TEXT, 0..2_u8, 0..2).prop_map(|inner| json!(inner)),
            ], 0..4),
            others in btree_set(TEXT, 0..8),
        ) {
            let json = json!(object).to_string();
            for name in object.keys().chain(&others) {
                if let Some(found) = search_members(json.as_bytes(), &[name.clone()].into()) {
                    prop_assert_eq!(found.get(name), object.get(name));
                }
            }
        }
    }

    #[test]
    fn a_part_of_a_name_is_no_member() {
        let json = json!({"x\"bob": "write", "ann": "read"}).to_string();
        let found = search_members(json.as_bytes(), &["ann".into(), "bob".into()].into());
        assert_eq!(json!(found), json!({"ann": "read"}));
    }
}
