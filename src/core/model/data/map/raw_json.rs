//! Copies stored JSON into a response. To check a text costs far less than to build its tree and
//! to print that again.

use std::fmt;

use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, MapAccess, SeqAccess, Visitor},
};
use serde_json::{Value, value::RawValue};

use super::value::{BYTES_FORMAT, JSON_FORMAT};
use crate::data::exact_json::RESERVED_NAME;

/// The value of a field, for a response.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum FieldJson<'a> {
    /// An array or an object, as it is stored.
    Stored(&'a RawValue),
    /// A text.
    Text(&'a str),
    /// Any other value.
    Built(Value),
}

impl<'a> FieldJson<'a> {
    /// Borrows a stored text, array or object.
    pub(super) fn stored(encoded: &'a [u8]) -> Option<Self> {
        match encoded {
            [BYTES_FORMAT, bytes @ ..] => str::from_utf8(bytes).ok().map(Self::Text),
            _ => checked_json(encoded).map(Self::Stored),
        }
    }
}

/// Returns the text of a stored array or object, if each client can parse it. A faulty peer can
/// store any bytes.
fn checked_json(encoded: &[u8]) -> Option<&RawValue> {
    let [JSON_FORMAT, json @ ..] = encoded else {
        return None;
    };
    // A line break would end an event of a stream.
    if !matches!(json, [b'[' | b'{', ..]) || json.contains(&b'\n') || json.contains(&b'\r') {
        return None;
    }
    let text = str::from_utf8(json).ok()?;
    // `RawValue` checks only the grammar: not the depth, the numbers and the surrogates.
    serde_json::from_str::<Valid>(text).ok()?;
    serde_json::from_str(text).ok()
}

/// Accepts only JSON that a [`Value`] can have, and builds nothing.
struct Valid;

impl<'de> Deserialize<'de> for Valid {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self)
    }
}

impl<'de> Visitor<'de> for Valid {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self, E> {
        if text == RESERVED_NAME {
            return Err(E::custom("a reserved name"));
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self, A::Error> {
        while members.next_entry::<Self, Self>()?.is_some() {}
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_copied(json: &[u8]) -> bool {
        checked_json(&[&[JSON_FORMAT], json].concat()).is_some()
    }

    #[test]
    fn only_json_that_a_client_can_parse_is_copied() {
        assert!(is_copied(br#"[{"a":[1,-2,0.5,null,true,"\n\u00e9"]}]"#));
        let deep = ["[".repeat(200), "]".repeat(200)].concat();
        let reserved = format!(r#"{{"{RESERVED_NAME}":"1"}}"#);
        for json in [
            br#"{"a":"#,
            &br#"[1],"forged":[2]"#[..],
            b"[1,\n2]",
            b"[1e999]",
            br#"["\ud800"]"#,
            b"[\"\xff\"]",
            deep.as_bytes(),
            reserved.as_bytes(),
        ] {
            assert!(!is_copied(json), "{}", json.escape_ascii());
        }
    }
}
