//! Which objects of a record merge member by member: the record, and those that the program names.
//!
//! A merge mixes the members that two nodes wrote. Each such mix decodes only if the object is a
//! plain struct or a map. So a write is refused if one of these objects is anything else.

use serde::{de::DeserializeOwned, ser::Error as _};
use serde_json::{Error, Result};

use super::{
    declared::Declared,
    shape::{Kind, Shape},
};

const SEPARATOR: &str = "/";
/// Stands for each key of a map.
const WILDCARD: &str = "*";

/// The paths that the program has given to [`Table::merge_nested`](crate::Table::merge_nested).
#[derive(Clone, Debug, Default)]
pub(super) struct MergePaths {
    patterns: Vec<Vec<String>>,
}

impl MergePaths {
    pub(super) fn add(&mut self, pattern: &str) {
        self.patterns
            .push(pattern.split(SEPARATOR).map(str::to_owned).collect());
    }

    /// Returns true if the program has named the object at `path`, or one inside of it.
    pub(super) fn merges(&self, path: &[&str]) -> bool {
        self.remainders(path).next().is_some()
    }

    /// Returns the rest of each pattern that begins with `path`.
    fn remainders(&self, path: &[&str]) -> impl Iterator<Item = &[String]> {
        self.patterns.iter().filter_map(move |pattern| {
            let (start, rest) = pattern.split_at_checked(path.len())?;
            let mut pairs = start.iter().zip(path);
            pairs
                .all(|(part, name)| part == WILDCARD || part == name)
                .then_some(rest)
        })
    }

    /// Refuses a record if it, or a named object in it, cannot merge.
    pub(super) fn check<T: DeserializeOwned>(&self, record: &Shape) -> Result<()> {
        self.check_object::<T>(&[], Some(record))
    }

    /// `shape` is `None` if this record has no value at `path`.
    fn check_object<T: DeserializeOwned>(
        &self,
        path: &[&str],
        shape: Option<&Shape>,
    ) -> Result<()> {
        let declared = Declared::at::<T>(path);
        check_plain(declared, shape).map_err(|reason| refusal(path, &reason))?;
        for part in self.remainders(path).filter_map(<[String]>::first) {
            let names = if declared.has_field(part) {
                vec![part]
            } else if declared == Declared::Map && part == WILDCARD {
                shape
                    .iter()
                    .flat_map(|shape| shape.members.keys())
                    .collect()
            } else {
                return Err(unknown_part(declared, part));
            };
            for name in names {
                let member = shape.and_then(|shape| shape.members.get(name));
                let member = member.filter(|member| member.kind != Kind::Null);
                self.check_object::<T>(&[path, &[name.as_str()]].concat(), member)?;
            }
        }
        Ok(())
    }
}

/// Fails with the reason why an object is neither a plain struct nor a map.
fn check_plain(declared: Declared, shape: Option<&Shape>) -> std::result::Result<(), String> {
    match (declared, shape.map(|shape| shape.kind)) {
        (Declared::Struct(fields), None | Some(Kind::Struct(_))) => {
            // With an alias, two versions of a program write two names, and serde refuses that.
            let is_unwritten = |name| shape.is_some_and(|shape| !shape.has_member(name));
            match fields.iter().find(|name| is_unwritten(name)) {
                Some(name) => Err(format!(
                    "reads `{name}` but never writes it, as with `alias` instead of `rename`"
                )),
                None => Ok(()),
            }
        }
        (Declared::Map, None | Some(Kind::Map)) => Ok(()),
        (Declared::Map, Some(Kind::Flattened)) => Err("has a flattened field".to_owned()),
        _ => Err("is neither a struct nor a map".to_owned()),
    }
}

fn refusal(path: &[&str], reason: &str) -> Error {
    if path.is_empty() {
        return Error::custom(format!(
            "its type {reason}; to store it as one value, make it a field of a struct"
        ));
    }
    let path = path.join(SEPARATOR);
    Error::custom(format!("`{path}` {reason}; remove it from `merge_nested`"))
}

fn unknown_part(parent: Declared, part: &str) -> Error {
    let expected = match parent {
        Declared::Struct(fields) => format!("one of the fields {fields:?}"),
        Declared::Map | Declared::Other => format!("`{WILDCARD}`, for each entry of a map"),
    };
    Error::custom(format!(
        "`{part}` in a path of `merge_nested` must be {expected}"
    ))
}
