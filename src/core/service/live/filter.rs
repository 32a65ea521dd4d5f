//! The part of the changes that a client asks for.

use grapevine_model::{Collection, EntityId, Limit};
use serde::{Deserialize, Serialize};

use crate::{Caller, Features, ServiceError};

/// The changes that a client watches.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only this collection.
    pub collection: Option<Collection>,
    /// Only keys that begin with this text.
    pub prefix: String,
}

impl Filter {
    /// Refuses a collection that the access token of `caller` does not allow, or whose feature this
    /// node lacks.
    pub(crate) fn check(&self, caller: &Caller, features: &Features) -> Result<(), ServiceError> {
        let collection = self.collection;
        collection.map_or(Ok(()), |collection| {
            caller.check_collection(collection)?;
            features.require(collection)
        })
    }

    /// Returns a function that says whether `caller` asked for an entity and may see it.
    pub(crate) fn predicate(&self, caller: &Caller) -> impl Fn(&EntityId) -> bool {
        move |id| {
            self.collection
                .is_none_or(|collection| collection == id.collection())
                && id.key().starts_with(&self.prefix)
                && caller.may_see(id)
        }
    }

    /// Returns the entities that must be read for `caller`.
    #[must_use]
    pub fn selection(&self, caller: &Caller, has_messages: bool) -> Selection {
        let limit = caller.limit();
        let allowed = limit.map(|limit| limit.prefix.as_str());
        let narrower = allowed.filter(|allowed| allowed.starts_with(&self.prefix));
        Selection {
            collection: self.collection.or(limit.map(|limit| limit.collection)),
            prefix: narrower.unwrap_or(&self.prefix).to_owned(),
            has_messages,
            limit: limit.cloned().map(Box::new),
        }
    }
}

/// The entities that a reading of changes looks at.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Selection {
    /// `None` for all collections of users.
    pub(crate) collection: Option<Collection>,
    pub(crate) prefix: String,
    pub(crate) has_messages: bool,
    /// The limit of the access token. Otherwise the end of a page would show the size of values
    /// that the client may not read.
    pub(crate) limit: Option<Box<Limit>>,
}

impl Selection {
    /// Selects messages too, and ignores the limits of tokens.
    pub(crate) const fn unlimited(collection: Option<Collection>, prefix: String) -> Self {
        Self {
            collection,
            prefix,
            has_messages: true,
            limit: None,
        }
    }

    pub(crate) fn matches(&self, id: &EntityId) -> bool {
        let collection = id.collection();
        collection.is_of_users()
            && (self.has_messages || collection != Collection::Topics)
            && self
                .collection
                .is_none_or(|selected| selected == collection)
            && id.key().starts_with(&self.prefix)
            && self.limit.as_ref().is_none_or(|limit| limit.allows(id))
    }
}
