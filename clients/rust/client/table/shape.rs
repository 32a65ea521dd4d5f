//! What `Serialize` says about a value beyond its JSON: for example, which fields it has skipped.

use std::collections::BTreeMap;

use serde::{
    Serialize, Serializer,
    ser::{self, Error as _},
};
use serde_json::{Error, Result};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    Null,
    /// A value that never merges, such as a number or an array.
    #[default]
    Atom,
    /// A variant without data, with the name of its enum.
    UnitVariant(&'static str),
    /// A struct with its name. An untagged or internally tagged enum can look like one.
    Struct(&'static str),
    Map,
    /// A map of unknown length: serde writes a struct with a flattened field in this way.
    Flattened,
}

/// The shape of one value. It is its own `Serializer`.
#[derive(Debug, Default)]
pub(super) struct Shape {
    pub(super) kind: Kind,
    pub(super) members: BTreeMap<String, Shape>,
    /// The fields that `skip_serializing_if` has left out.
    pub(super) skipped: Vec<&'static str>,
    /// How often a `Some` contains a null, at any depth. JSON does not show that.
    pub(super) wrapped_nulls: usize,
    /// The key of the map entry whose value comes next.
    next_key: String,
}

impl Shape {
    /// Fails for NaN and infinity, which JSON would turn into null.
    pub(super) fn new<V: Serialize + ?Sized>(value: &V) -> Result<Self> {
        value.serialize(Self::default())
    }

    /// Returns true if the value has written this member, or has skipped it.
    pub(super) fn has_member(&self, name: &str) -> bool {
        self.members.contains_key(name) || self.skipped.contains(&name)
    }

    fn with_kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    fn add_item<V: Serialize + ?Sized>(&mut self, value: &V) -> Result<()> {
        self.wrapped_nulls += Self::new(value)?.wrapped_nulls;
        Ok(())
    }

    fn add_member<V: Serialize + ?Sized>(&mut self, name: String, value: &V) -> Result<()> {
        let shape =
            Self::new(value).map_err(|error| Error::custom(format!("`{name}`: {error}")))?;
        // An adjacently tagged enum is written as a struct with a variant of itself as the tag.
        if matches!(shape.kind, Kind::UnitVariant(owner) if self.kind == Kind::Struct(owner)) {
            self.kind = Kind::Atom;
        }
        self.wrapped_nulls += shape.wrapped_nulls;
        self.members.insert(name, shape);
        Ok(())
    }
}

/// Defines methods of `Serializer` whose arguments do not matter.
macro_rules! kinds {
    ($kind:ident: $($method:ident($($argument:ty),*)),*) => {$(
        fn $method(self, $(_: $argument),*) -> Result<Self> {
            Ok(self.with_kind(Kind::$kind))
        }
    )*};
}

impl Serializer for Shape {
    type Ok = Self;
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    kinds!(Null: serialize_none(), serialize_unit(), serialize_unit_struct(&str));
    kinds!(Atom:
        serialize_bool(bool), serialize_char(char), serialize_str(&str), serialize_bytes(&[u8]),
        serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64),
        serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64),
        serialize_seq(Option<usize>), serialize_tuple(usize), serialize_tuple_struct(&str, usize),
        serialize_tuple_variant(&str, u32, &str, usize),
        serialize_struct_variant(&str, u32, &str, usize)
    );

    fn serialize_i128(self, number: i128) -> Result<Self> {
        if i64::try_from(number).is_err() && u64::try_from(number).is_err() {
            return Err(Error::custom("an integer beyond 64 bits must be a string"));
        }
        Ok(self)
    }

    fn serialize_u128(self, number: u128) -> Result<Self> {
        self.serialize_i128(number.try_into().unwrap_or(i128::MAX))
    }

    fn serialize_f32(self, number: f32) -> Result<Self> {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Result<Self> {
        if !number.is_finite() {
            return Err(Error::custom(format!("JSON has no number {number}")));
        }
        Ok(self)
    }

    fn serialize_some<V: Serialize + ?Sized>(self, value: &V) -> Result<Self> {
        let mut shape = Self::new(value)?;
        shape.wrapped_nulls += usize::from(shape.kind == Kind::Null);
        Ok(shape)
    }

    fn serialize_newtype_struct<V: Serialize + ?Sized>(self, _: &str, value: &V) -> Result<Self> {
        Self::new(value)
    }

    fn serialize_newtype_variant<V: Serialize + ?Sized>(
        mut self,
        _: &str,
        _: u32,
        _: &str,
        value: &V,
    ) -> Result<Self> {
        self.add_item(value).map(|()| self)
    }

    fn serialize_unit_variant(self, name: &'static str, _: u32, _: &str) -> Result<Self> {
        Ok(self.with_kind(Kind::UnitVariant(name)))
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Self> {
        Ok(self.with_kind(Kind::Struct(name)))
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self> {
        Ok(self.with_kind(length.map_or(Kind::Flattened, |_| Kind::Map)))
    }
}

/// Implements the traits for the parts of an atom.
macro_rules! items {
    ($($name:ident::$method:ident($($key:ty)?)),*) => {$(
        impl ser::$name for Shape {
            type Ok = Self;
            type Error = Error;

            fn $method<V: Serialize + ?Sized>(&mut self, $(_: $key,)? value: &V) -> Result<()> {
                self.add_item(value)
            }

            fn end(self) -> Result<Self> {
                Ok(self)
            }
        }
    )*};
}

items!(
    SerializeSeq::serialize_element(),
    SerializeTuple::serialize_element(),
    SerializeTupleStruct::serialize_field(),
    SerializeTupleVariant::serialize_field(),
    SerializeStructVariant::serialize_field(&str)
);

impl ser::SerializeStruct for Shape {
    type Ok = Self;
    type Error = Error;

    fn serialize_field<V: Serialize + ?Sized>(&mut self, name: &str, value: &V) -> Result<()> {
        self.add_member(name.to_owned(), value)
    }

    fn skip_field(&mut self, name: &'static str) -> Result<()> {
        self.skipped.push(name);
        Ok(())
    }

    fn end(self) -> Result<Self> {
        Ok(self)
    }
}

impl ser::SerializeMap for Shape {
    type Ok = Self;
    type Error = Error;

    fn serialize_key<K: Serialize + ?Sized>(&mut self, key: &K) -> Result<()> {
        let text = serde_json::to_string(key)?;
        // A key that is a number has no quotation marks yet.
        self.next_key = serde_json::from_str(&text).unwrap_or(text);
        Ok(())
    }

    fn serialize_value<V: Serialize + ?Sized>(&mut self, value: &V) -> Result<()> {
        let name = std::mem::take(&mut self.next_key);
        self.add_member(name, value)
    }

    fn end(self) -> Result<Self> {
        Ok(self)
    }
}
