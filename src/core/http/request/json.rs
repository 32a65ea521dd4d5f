//! Parses JSON and refuses objects that have the same field twice.
//!
//! Programs disagree on the meaning of such an object (RFC 8259, section 4): a proxy that checks
//! the first value and a node that uses the last one do not see the same request. The error names
//! the repeated field.

use std::{cell::Cell, fmt};

use grapevine_model::{
    check_exact_json,
    map::{MAX_VALUES, VALUES_PER_OBJECT, count_values},
};
use serde::{
    Deserializer,
    de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor},
};
use serde_json::{Map, Number, Value};

use crate::problem::Problem;

/// Refuses JSON that would take too much memory when it is parsed.
pub(super) fn check_size(bytes: &[u8]) -> Result<(), Problem> {
    if count_values(bytes) > MAX_VALUES {
        let detail = format!(
            "the body has more than {MAX_VALUES} JSON values (an object counts as {VALUES_PER_OBJECT}); send it in parts"
        );
        return Err(Problem::too_large(detail).about("body"));
    }
    Ok(())
}

/// Refuses JSON that has changed when it was parsed.
pub(super) fn check_exact(bytes: &[u8]) -> Result<(), Problem> {
    check_exact_json(bytes).map_err(|error| Problem::invalid(&error.field, error.to_string()))
}

/// Parses `bytes`.
pub(crate) fn read(bytes: &[u8]) -> Result<Value, Problem> {
    check_size(bytes)?;
    let twice = Cell::new(None);
    let mut deserializer = serde_json::Deserializer::from_slice(bytes);
    let value = JsonWithUniqueKeys(&twice).deserialize(&mut deserializer);
    let value = value.and_then(|value| deserializer.end().map(|()| value));
    let value = value.map_err(|error| match twice.take() {
        Some(field) => Problem::invalid(&field, format!("{field} occurs twice in one object")),
        None => Problem::malformed("body", format!("the body is not JSON: {error}")),
    })?;
    check_exact(bytes).map(|()| value)
}

/// Builds a value, and records a field that occurs twice.
#[derive(Clone, Copy)]
struct JsonWithUniqueKeys<'a>(&'a Cell<Option<String>>);

impl<'de> DeserializeSeed<'de> for JsonWithUniqueKeys<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for JsonWithUniqueKeys<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(Value::Number(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(Value::Number(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(Number::from_f64(value).map_or(Value::Null, Value::Number))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(Value::String(value.to_owned()))
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut array = Vec::new();
        while let Some(item) = items.next_element_seed(self)? {
            array.push(item);
        }
        Ok(Value::Array(array))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value, A::Error> {
        let mut object = Map::new();
        while let Some(name) = fields.next_key::<String>()? {
            if object.contains_key(&name) {
                let error = A::Error::custom("a field occurs twice");
                self.0.set(Some(name));
                return Err(error);
            }
            object.insert(name, fields.next_value_seed(self)?);
        }
        Ok(Value::Object(object))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_without_repeated_fields_is_parsed_as_serde_json_does() {
        for text in [
            r#"{"a": [1, -2, 3.5, 18446744073709551615, 1e300, "x\u00e9", null, true, {}], "b": {"a": []}}"#,
            "7",
            "\"text\"",
            " [ ] ",
        ] {
            let expected: Value = serde_json::from_str(text).expect("it is JSON");
            assert_eq!(read(text.as_bytes()).expect("it is JSON"), expected);
        }
        let deep = "[".repeat(1_000) + &"]".repeat(1_000);
        for text in ["", "{", "{} {}", "nul", "{\"a\" 1}", "[1,]", "1e999", &deep] {
            let problem = read(text.as_bytes()).expect_err(text);
            assert_eq!(problem.status().as_u16(), 400, "{text}: {problem:?}");
        }
    }

    #[test]
    fn an_object_with_a_repeated_field_is_refused() {
        for text in [
            r#"{"by": 1, "by": 1}"#,
            r#"{"x": [{"y": {"by": 1, "a": 2, "b\u0079": 3}}]}"#,
        ] {
            let (status, problem) = read(text.as_bytes()).expect_err(text).into_parts();
            assert_eq!((status.as_u16(), &problem["field"]), (422, &"by".into()));
        }
    }
}
