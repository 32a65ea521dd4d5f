//! The part of the changes that a client asks for.

use grapevine_model::{Collection, EntityId};

use crate::{Caller, ServiceError, sharding::Selection};

/// The changes that a client watches.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only this collection.
    pub collection: Option<Collection>,
    /// Only keys that begin with this text.
    pub prefix: String,
}

impl Filter {
    /// Refuses a collection that the access token of `caller` does not allow.
    pub(crate) fn check(&self, caller: &Caller) -> Result<(), ServiceError> {
        let collection = self.collection;
        collection.map_or(Ok(()), |collection| caller.check_collection(collection))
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

    /// Returns the entities that must be read for `caller`. It may not see all of them.
    pub(crate) fn selection(&self, caller: &Caller, has_messages: bool) -> Selection {
        let limit = caller.limit();
        let allowed = limit.map(|limit| limit.prefix.as_str());
        let narrower = allowed.filter(|allowed| allowed.starts_with(&self.prefix));
        Selection {
            collection: self.collection.or(limit.map(|limit| limit.collection)),
            prefix: narrower.unwrap_or(&self.prefix).to_owned(),
            has_messages,
        }
    }
}
