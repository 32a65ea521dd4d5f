//! Decodes only some members of an object that is stored as one value. To skip the others costs far
//! less than to build them.

use std::{collections::BTreeSet, fmt};

use grapevine_crdt::raw::{Entry, OrMapView, Path};
use serde::de::{Deserializer as _, IgnoredAny, MapAccess, Visitor};
use serde_json::{Deserializer, Value, value::RawValue};

use super::value::{FieldValue, JSON_FORMAT};

/// Decodes the value of `entry`, without the members that the view `map` leaves out.
pub(super) fn decode_selected(map: &OrMapView<'_>, entry: &Entry<'_>) -> Option<FieldValue> {
    match entry.bytes {
        [JSON_FORMAT, json @ ..] if json.starts_with(b"{") => {
            parse(map, &entry.path(), json).map(FieldValue::Json)
        }
        bytes => FieldValue::decode(bytes),
    }
}

fn parse(map: &OrMapView<'_>, path: &Path<'_>, json: &[u8]) -> Option<Value> {
    let Some(names) = map
        .selected_members(path)
        .filter(|_| json.starts_with(b"{"))
    else {
        return serde_json::from_slice(json).ok();
    };
    let members = Deserializer::from_slice(json)
        .deserialize_map(MemberFilter(names))
        .ok()?;
    members
        .into_iter()
        .map(|(name, raw)| {
            let value = parse(map, &path.join(&name), raw.get().as_bytes())?;
            Some((name, value))
        })
        .collect()
}

/// Finds the texts of the members with these names.
struct MemberFilter<'a>(&'a BTreeSet<String>);

impl<'de> Visitor<'de> for MemberFilter<'_> {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some(name) = object.next_key::<String>()? {
            if self.0.contains(&name) {
                members.push((name, object.next_value()?));
            } else {
                object.next_value::<IgnoredAny>()?;
            }
        }
        Ok(members)
    }
}
