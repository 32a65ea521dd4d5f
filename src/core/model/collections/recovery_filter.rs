//! The entities that a recovery takes from a backup, and their order.

use crate::{Collection, EntityId, TopicEntity, read_topic_key};

/// A name is not that of a collection of users. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a collection; use one of {names}", names = Collection::names_of_users())]
pub struct UnknownCollection(String);

/// Selects entities of users by collection and prefix. It never selects those of the system, such
/// as members and access tokens.
#[derive(Clone, Debug)]
pub struct RecoveryFilter {
    /// Empty for all.
    collections: Vec<Collection>,
    prefix: String,
}

impl RecoveryFilter {
    /// The number of passes over a backup.
    pub const PASSES: usize = 2;

    /// Selects the keys with `prefix` in these collections, or in all if there are no `names`.
    pub fn new(names: &[String], prefix: &str) -> Result<Self, UnknownCollection> {
        let collections = names.iter().map(|name| {
            Collection::from_user_name(name).ok_or_else(|| UnknownCollection(name.clone()))
        });
        Ok(Self {
            collections: collections.collect::<Result<_, _>>()?,
            prefix: prefix.to_owned(),
        })
    }

    /// Returns the pass that recovers `id`; `None` if it is not selected. The settings of topics
    /// come first, because they decide which messages are too old.
    #[must_use]
    pub fn pass(&self, id: &EntityId) -> Option<usize> {
        let collection = id.collection();
        let is_selected = collection.is_of_users()
            && (self.collections.is_empty() || self.collections.contains(&collection))
            && id.key().starts_with(&self.prefix);
        let is_settings = collection == Collection::Topics
            && matches!(read_topic_key(id.key()), Some((_, TopicEntity::Settings)));
        is_selected.then_some(usize::from(!is_settings))
    }
}
