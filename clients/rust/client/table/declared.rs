//! What `Deserialize` declares about a part of a record: is it a struct, a map, or neither?
//!
//! JSON does not show that, because an enum can be an object too. But a type tells each
//! `Deserializer` what it expects: a struct calls `deserialize_struct` with the names of its
//! fields, and a map calls `deserialize_map`. This module notes that call, and decodes no value.

use std::fmt;

use serde::{
    Deserializer,
    de::{DeserializeOwned, DeserializeSeed, Error as _, MapAccess, Visitor},
    forward_to_deserialize_any,
};
use serde_json::{Error, Result, json};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Declared {
    /// A struct that reads these names, or an adjacently tagged enum.
    Struct(&'static [&'static str]),
    /// A map, or a struct with a flattened field.
    Map,
    Other,
}

impl Declared {
    /// Returns what `T` expects at `path`. It looks through `Option`s and newtypes.
    pub(super) fn at<T: DeserializeOwned>(path: &[&str]) -> Self {
        let mut declared = Self::Other;
        // The walk has no value to give, so it always ends with an error.
        let _ = T::deserialize(Walk {
            path,
            declared: &mut declared,
        });
        declared
    }

    pub(super) fn has_field(self, name: &str) -> bool {
        matches!(self, Self::Struct(fields) if fields.contains(&name))
    }
}

/// Follows `path` through structs and maps, and sets `declared` at its end.
struct Walk<'a> {
    path: &'a [&'a str],
    declared: &'a mut Declared,
}

impl Walk<'_> {
    fn enter<'de, V: Visitor<'de>>(self, declared: Declared, visitor: V) -> Result<V::Value> {
        if self.path.is_empty() {
            *self.declared = declared;
            return self.deserialize_any(visitor);
        }
        visitor.visit_map(self)
    }
}

impl<'de> Deserializer<'de> for Walk<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        Err(Error::custom("the walk ends here"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.enter(Declared::Struct(fields), visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.enter(Declared::Map, visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct seq tuple tuple_struct enum identifier ignored_any
    }
}

/// An object with one member: the next name of the path.
impl<'de> MapAccess<'de> for Walk<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        let Some(&name) = self.path.split_off_first() else {
            return Ok(None);
        };
        json!({ name: null }).deserialize_map(FirstKey(seed))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        seed.deserialize(Walk {
            path: std::mem::take(&mut self.path),
            declared: self.declared,
        })
    }
}

/// Reads the first key of an object. In this way `serde_json` converts it, for example to a number.
struct FirstKey<K>(K);

impl<'de, K: DeserializeSeed<'de>> Visitor<'de> for FirstKey<K> {
    type Value = Option<K::Value>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(
        self,
        mut map: A,
    ) -> std::result::Result<Self::Value, A::Error> {
        map.next_key_seed(self.0)
    }
}
