//! Decodes only some members of an object that is stored as one value. To skip the others costs far
//! less than to build them. The text is read once, however deep the members are.

use std::{collections::BTreeSet, fmt};

use grapevine_crdt::raw::{Entry, OrMapView, Path};
use serde::de::{
    Deserialize as _, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor,
    value::SeqAccessDeserializer,
};
use serde_json::{Map as Object, Value};

use super::value::{FieldValue, JSON_FORMAT};

/// Decodes the value of `entry`, without the members that the view `map` leaves out.
pub(super) fn decode_selected(map: &OrMapView<'_>, entry: &Entry<'_>) -> Option<FieldValue> {
    match entry.bytes {
        [JSON_FORMAT, json @ ..] if json.starts_with(b"{") => {
            let mut parser = serde_json::Deserializer::from_slice(json);
            let value = MemberFilter::new(map, entry.path())
                .deserialize(&mut parser)
                .ok()?;
            parser.end().ok()?;
            Some(FieldValue::Json(value))
        }
        bytes => FieldValue::decode(bytes),
    }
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
