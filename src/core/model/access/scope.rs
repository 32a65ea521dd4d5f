//! The scope of a token: the keys that it may use, and its role for each of them.

use serde::{Deserialize, Serialize};

use crate::{Collection, EntityId, KEY_COLLECTIONS, Partitioning, Role};

/// The maximum number of rights of a token. A prefix counts once for each of its collections.
pub const MAX_RIGHTS: usize = 2_000;

/// The data that a token may use. The id of a token depends on the encoding of these variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// All data, with the role of the token.
    All,
    /// One range of keys, with the role of the token.
    One(Limit),
    /// Several ranges, each with its own role. The role of the token is the highest of them.
    Many(Vec<Right>),
}

impl Scope {
    /// Returns true unless the scope is all data.
    #[must_use]
    pub const fn is_limited(&self) -> bool {
        !matches!(self, Self::All)
    }

    /// Returns the ranges in which a token may use `role`, if it has that role; `None` for all
    /// data.
    #[must_use]
    pub fn limits(&self, role: Role) -> Option<impl Iterator<Item = &Limit>> {
        let (single, rights) = match self {
            Self::All => return None,
            Self::One(limit) => (Some(limit), [].as_slice()),
            Self::Many(rights) => (None, rights.as_slice()),
        };
        let rights = rights.iter().filter(move |right| right.role >= role);
        Some(rights.map(|right| &right.limit).chain(single))
    }

    /// Returns true if `role` may be used on an entity.
    #[must_use]
    pub fn allows(&self, role: Role, id: &EntityId) -> bool {
        self.any(role, |limit| limit.allows(id))
    }

    /// Returns true if `role` may be used on all keys of `collection` that begin with `prefix`.
    #[must_use]
    pub fn allows_prefix(&self, role: Role, collection: Collection, prefix: &str) -> bool {
        self.any(role, |limit| limit.allows_prefix(collection, prefix))
    }

    /// Returns true if `role` may be used on one key, or on one family such as a set.
    #[must_use]
    pub fn allows_key(&self, role: Role, collection: Collection, key: &str) -> bool {
        self.any(role, |limit| limit.contains(&Limit::key(collection, key)))
    }

    /// Returns those of [`KEY_COLLECTIONS`] in which `key` may be read.
    pub fn key_collections(&self, key: &str) -> impl Iterator<Item = Collection> {
        KEY_COLLECTIONS
            .into_iter()
            .filter(|collection| self.allows_key(Role::Read, *collection, key))
    }

    /// Returns true if `role` may be used on some keys of `collection`.
    #[must_use]
    pub fn overlaps(&self, role: Role, collection: Collection) -> bool {
        self.any(role, |limit| limit.collection == collection)
    }

    fn any(&self, role: Role, predicate: impl FnMut(&Limit) -> bool) -> bool {
        self.limits(role)
            .is_none_or(|mut limits| limits.any(predicate))
    }
}

/// A new prefix that ends in the middle of a name. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the prefix {0:?} also includes longer names, such as \"{0}2\"; write \"{0}/\" for what is \
     below it, or \"{0}*\" for all that begins with it"
)]
pub struct AmbiguousPrefix(String);

impl AmbiguousPrefix {
    /// Reads the prefix of a new right. After a letter or a digit, it needs a `*`, which is no part
    /// of the result.
    pub fn resolve(text: &str) -> Result<&str, Self> {
        if Self::applies_to(text) {
            return Err(Self(text.to_owned()));
        }
        let prefix = text.strip_suffix('*');
        Ok(prefix
            .filter(|prefix| Self::applies_to(prefix))
            .unwrap_or(text))
    }

    pub(super) fn applies_to(prefix: &str) -> bool {
        prefix.ends_with(char::is_alphanumeric)
    }
}

/// A role for a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Right {
    /// Any role except [`Role::Admin`].
    pub role: Role,
    /// The keys that the role applies to: one key, or all keys with a prefix.
    pub limit: Limit,
}

impl Right {
    /// Returns the role of a token that has these rights.
    #[must_use]
    pub fn highest_role(rights: &[Self]) -> Role {
        rights
            .iter()
            .map(|right| right.role)
            .max()
            .unwrap_or(Role::Read)
    }

    /// Returns the collections of a right. A right that names none is for all collections whose
    /// keys the application chooses, so not for contacts.
    #[must_use]
    pub fn collections(named: Option<Collection>) -> Vec<Collection> {
        use Collection::{Counters, Kv, Maps, Sets, Topics};
        named.map_or_else(
            || vec![Counters, Kv, Maps, Sets, Topics],
            |named| vec![named],
        )
    }

    /// Splits a text such as `maps:users/` into its collection, if it has one, and its prefix.
    #[must_use]
    pub fn split_collection(text: &str) -> (Option<Collection>, &str) {
        if let Some((name, prefix)) = text.split_once(':')
            && let Some(collection) = Collection::from_user_name(name)
        {
            return (Some(collection), prefix);
        }
        (None, text)
    }
}

/// The part of the data that a token is limited to: one key of a collection, or the keys that begin
/// with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Limit {
    /// The collection of the allowed keys. The limit allows no key of another collection.
    pub collection: Collection,
    /// The prefix of the allowed keys. The keys of a topic begin with its name and a slash.
    pub prefix: String,
    /// True if the prefix is the only allowed key.
    pub is_exact: bool,
}

impl Limit {
    /// Returns the limit to the keys of `collection` that begin with `prefix`.
    #[must_use]
    pub const fn prefix(collection: Collection, prefix: String) -> Self {
        Self {
            collection,
            prefix,
            is_exact: false,
        }
    }

    /// Returns the limit to one key of `collection`, or to one family, such as a topic.
    #[must_use]
    pub fn key(collection: Collection, key: &str) -> Self {
        match collection.rules().partitioning {
            Partitioning::Families { separator, .. } => {
                Self::prefix(collection, format!("{key}{separator}"))
            }
            Partitioning::Keys | Partitioning::OnePartition(_) | Partitioning::Prefix => Self {
                is_exact: true,
                ..Self::prefix(collection, key.to_owned())
            },
        }
    }

    /// Returns true if the limit allows the entity. The entities of a family, such as a topic, are
    /// allowed if the whole family is.
    #[must_use]
    pub fn allows(&self, id: &EntityId) -> bool {
        let family = id.collection().rules().partitioning.family_of(id.key());
        // The separator is one byte.
        let key = family.map_or(id.key(), |family| &id.key()[..=family.len()]);
        if self.is_exact {
            id.collection() == self.collection && key == self.prefix
        } else {
            self.allows_prefix(id.collection(), key)
        }
    }

    /// Returns true if the limit allows all keys of `collection` that begin with `prefix`.
    #[must_use]
    pub fn allows_prefix(&self, collection: Collection, prefix: &str) -> bool {
        !self.is_exact && self.collection == collection && prefix.starts_with(&self.prefix)
    }

    /// Returns true if the limit allows all keys of `other`.
    #[must_use]
    pub fn contains(&self, other: &Self) -> bool {
        self == other || self.allows_prefix(other.collection, &other.prefix)
    }

    /// Returns the keys that both allow, if there are any.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Option<Self> {
        if self.contains(other) {
            Some(other.clone())
        } else {
            other.contains(self).then(|| self.clone())
        }
    }

    /// Sorts limits by their keys, and removes those that another one contains.
    #[must_use]
    pub fn disjoint(mut limits: Vec<Self>) -> Vec<Self> {
        limits.sort();
        limits.dedup_by(|later, earlier| earlier.contains(later));
        limits
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_limit_allows_only_keys_of_its_collection_that_begin_with_its_prefix() {
        let limit = Limit::prefix(Collection::Kv, "a/".to_owned());
        let id = |collection, key: &str| EntityId::new(collection, key).expect("the key is valid");
        assert!(limit.allows(&id(Collection::Kv, "a/b")));
        assert!(!limit.allows(&id(Collection::Kv, "a")));
        assert!(!limit.allows(&id(Collection::Counters, "a/b")));
        let topics = Limit::prefix(Collection::Topics, "news/0".to_owned());
        assert!(!topics.allows(&id(Collection::Topics, "news/01")));
        let topics = Limit::prefix(Collection::Topics, "news/".to_owned());
        assert!(topics.allows(&id(Collection::Topics, "news/~01")));
        assert!(!topics.allows(&id(Collection::Topics, "newsletter/01")));
        assert!(
            limit.allows_prefix(Collection::Kv, "a/") && !limit.allows_prefix(Collection::Kv, "a")
        );
        let counter = Limit::key(Collection::Counters, "visits");
        assert!(counter.allows(&id(Collection::Counters, "visits")));
        assert!(!counter.allows(&id(Collection::Counters, "visits2")));
        assert!(!counter.allows_prefix(Collection::Counters, "visits"));
        let topic = Limit::key(Collection::Topics, "news");
        assert!(topic.allows(&id(Collection::Topics, "news/01")));
        assert!(!topic.allows(&id(Collection::Topics, "news2/01")));
    }

    fn limit() -> impl Strategy<Value = Limit> {
        ("[ab]{0,3}", any::<bool>()).prop_map(|(prefix, is_exact)| Limit {
            collection: Collection::Kv,
            prefix,
            is_exact,
        })
    }

    proptest! {
        #[test]
        fn disjoint_limits_allow_the_same_keys_and_each_once(
            limits in prop::collection::vec(limit(), 0..6),
            key in "[ab]{1,4}",
        ) {
            let id = EntityId::new(Collection::Kv, key).expect("the key is valid");
            let count = |limits: &[Limit]| limits.iter().filter(|limit| limit.allows(&id)).count();
            prop_assert_eq!(count(&Limit::disjoint(limits.clone())), count(&limits).min(1));
        }

        #[test]
        fn an_intersection_allows_the_keys_that_both_allow(
            one in limit(),
            other in limit(),
            key in "[ab]{1,4}",
        ) {
            let id = EntityId::new(Collection::Kv, key).expect("the key is valid");
            let is_allowed = one.intersection(&other).is_some_and(|both| both.allows(&id));
            prop_assert_eq!(is_allowed, one.allows(&id) && other.allows(&id));
        }
    }
}
