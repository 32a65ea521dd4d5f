//! The part of the changes that a client asks for, and the keys that it gets for it.

use grapevine_model::{Collection, KeyRanges};

use crate::{Caller, Features, ServiceError};

/// One range of changes that a client asks for.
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
        self.collection.map_or(Ok(()), |collection| {
            caller.check_collection(collection)?;
            features.require(collection)
        })
    }

    /// Returns the keys of this filter that `caller` may read, without messages. Pages are cut from
    /// these keys alone, so the end of a page does not show the size of other values.
    #[must_use]
    pub fn selection(&self, caller: &Caller) -> KeyRanges {
        let ranges = KeyRanges::with_prefix(self.collection, &self.prefix);
        readable(ranges.without(Collection::Topics), caller)
    }

    /// Returns the keys of any of `filters` that `caller` may read, messages too.
    pub(crate) fn union(filters: &[Self], caller: &Caller) -> KeyRanges {
        let mut ranges = Vec::new();
        for filter in filters {
            let requested = KeyRanges::with_prefix(filter.collection, &filter.prefix);
            ranges.extend_from_slice(requested.as_slice());
        }
        readable(ranges.into(), caller)
    }
}

fn readable(ranges: KeyRanges, caller: &Caller) -> KeyRanges {
    match caller.limits() {
        Some(limits) => ranges.allowed_by(&limits),
        None => ranges,
    }
}
