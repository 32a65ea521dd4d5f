//! The prefixes of a scope as an admin writes them, and their checks.

use grapevine_crdt::raw::{Dot, Entity, FieldCell, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{
    AmbiguousPrefix, Collection, Limit, Right, Role,
    data::{register::Register, topics::topic::MAX_TOPIC_BYTES},
};

/// Maximum number of prefixes that a leaf may read, and of those that it may write.
pub const MAX_SCOPE_PREFIXES: usize = 64;
/// Maximum length of one of them, without the name of the leaf.
const MAX_PREFIX_BYTES: usize = 512;
/// Stands for the name of the leaf in the prefixes of an invitation.
const NAME: &str = "{name}";
/// The register in which an invitation or a key has its prefixes.
const TEMPLATE: Register = Register::new("scope");

/// The reason why prefixes are refused. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidScope {
    /// There are too many prefixes.
    #[error("a leaf can read {MAX_SCOPE_PREFIXES} prefixes, and write {MAX_SCOPE_PREFIXES}")]
    TooMany,
    /// A prefix is empty or too long.
    #[error("a prefix must have 1 to {MAX_PREFIX_BYTES} bytes, and no control characters")]
    Length,
    /// Without the slash, the prefix of `shop1` would include that of `shop10`.
    #[error("in the prefix {0:?}, a `/` must follow {NAME}")]
    Name(String),
    /// The admin probably meant a pattern, a list, or a variable.
    #[error(
        "the prefix {0:?} has `*`, a comma, or braces other than {NAME}; a prefix is the plain \
         beginning of keys, and each one needs its own flag"
    )]
    Pattern(String),
    /// No key of a topic can begin so.
    #[error(
        "the prefix {0:?} can match nothing, because the name of a topic has 1 to \
         {MAX_TOPIC_BYTES} bytes and no `/`; an example is topics:orders-{NAME}/"
    )]
    Topic(String),
    /// Contacts refer to each other, so a node cannot have only some of them.
    #[error("a leaf with a scope cannot have contacts; keep such records in maps")]
    Contacts,
}

/// The prefixes as an admin writes them, such as `catalog/` or `maps:shops/{name}/`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScopePrefixes {
    /// The leaf receives these keys, and cannot change them.
    pub read: Vec<String>,
    /// The leaf receives and writes these keys.
    pub write: Vec<String>,
}

impl ScopePrefixes {
    /// Checks the prefixes, and sorts them.
    pub fn new(mut read: Vec<String>, mut write: Vec<String>) -> Result<Self, InvalidScope> {
        for prefixes in [&mut read, &mut write] {
            prefixes.sort();
            prefixes.dedup();
            if prefixes.len() > MAX_SCOPE_PREFIXES {
                return Err(InvalidScope::TooMany);
            }
            prefixes.iter().try_for_each(|text| check_prefix(text))?;
        }
        Ok(Self { read, write })
    }

    /// Returns the prefixes of the leaf `name`.
    #[must_use]
    pub fn for_name(&self, name: &str) -> Self {
        let fill = |prefixes: &[String]| {
            let mut filled: Vec<_> = prefixes
                .iter()
                .map(|text| text.replace(NAME, name))
                .collect();
            filled.sort();
            filled.dedup();
            filled
        };
        Self {
            read: fill(&self.read),
            write: fill(&self.write),
        }
    }

    /// Returns the keys that belong to the leaf `name` alone: the prefixes with its name.
    #[must_use]
    pub fn private_limits(&self, name: &str) -> Vec<Limit> {
        let private = self.read.iter().chain(&self.write);
        let private = private.filter(|text| text.contains(NAME));
        limits(
            &private
                .map(|text| text.replace(NAME, name))
                .collect::<Vec<_>>(),
        )
    }

    /// Returns the prefixes as flags of a command, for a shell.
    #[must_use]
    pub fn to_flags(&self) -> String {
        let flag = |name, prefix: &String| {
            let end = if AmbiguousPrefix::applies_to(prefix) {
                "*"
            } else {
                ""
            };
            format!("--{name} '{}{end}'", prefix.replace('\'', r"'\''"))
        };
        let read = self.read.iter().map(|prefix| flag("read", prefix));
        let write = self.write.iter().map(|prefix| flag("write", prefix));
        read.chain(write).collect::<Vec<_>>().join(" ")
    }

    /// Returns the keys that a prefix stands for.
    #[must_use]
    pub fn limits(prefix: &str) -> Vec<Limit> {
        limits(&[prefix.to_owned()])
    }

    pub(super) fn to_rights(&self) -> Vec<Right> {
        let rights = |prefixes, role| {
            let limits = limits(prefixes).into_iter();
            limits.map(move |limit| Right { role, limit })
        };
        rights(&self.read, Role::Read)
            .chain(rights(&self.write, Role::Write))
            .collect()
    }

    /// Reads the prefixes of an invitation, or of a key that has joined with them.
    #[must_use]
    pub fn from_registry_entry(entity: &Entity) -> Option<Self> {
        TEMPLATE.read(entity)
    }

    /// Returns the cell of the write `dot` at `time` that adds them to an invitation or a key.
    #[must_use]
    pub fn put(&self, dot: Dot, time: Timestamp) -> FieldCell {
        TEMPLATE.put(self, dot, time)
    }

    /// Returns the cells of the write `dot` at `time` that delete those of an invitation or a key.
    pub(crate) fn remove(entity: &Entity, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        TEMPLATE.remove(entity, dot, time)
    }
}

fn check_prefix(text: &str) -> Result<(), InvalidScope> {
    if !(1..=MAX_PREFIX_BYTES).contains(&text.len()) || text.chars().any(char::is_control) {
        return Err(InvalidScope::Length);
    }
    if text.split(NAME).skip(1).any(|rest| !rest.starts_with('/')) {
        return Err(InvalidScope::Name(text.to_owned()));
    }
    let example = text.replace(NAME, "a");
    if example.contains(['*', ',', '{', '}']) {
        return Err(InvalidScope::Pattern(text.to_owned()));
    }
    let (collection, prefix) = Right::split_collection(&example);
    let topic = prefix.strip_suffix('/').unwrap_or(prefix);
    let is_topic = prefix != "/" && !topic.contains('/') && topic.len() <= MAX_TOPIC_BYTES;
    if collection == Some(Collection::Topics) && !is_topic {
        return Err(InvalidScope::Topic(text.to_owned()));
    }
    if collection == Some(Collection::Contacts) {
        return Err(InvalidScope::Contacts);
    }
    Ok(())
}

pub(super) fn limits(prefixes: &[String]) -> Vec<Limit> {
    let limits = prefixes.iter().flat_map(|text| {
        let (collection, prefix) = Right::split_collection(text);
        let collections = Right::collections(collection).into_iter();
        collections.map(|collection| Limit::prefix(collection, prefix.to_owned()))
    });
    Limit::disjoint(limits.collect())
}
