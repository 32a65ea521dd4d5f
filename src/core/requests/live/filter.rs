//! The part of the changes that a client asks for, and the keys that it gets for it.

use std::fmt::Debug;

use grapevine_crdt::raw::Entity;
use grapevine_data::{Caller, Features, ServiceError};
use grapevine_model::{
    Collection, EntityId, KeyRanges, Role, SharedFolder, SharedFolders,
    map::{FieldFilter, Map},
    offline_edit::without_duplicates,
};

/// One range of changes that a client asks for.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only this collection.
    pub collection: Option<Collection>,
    /// Only keys that begin with this text.
    pub prefix: String,
    /// Field filters, each with the prefix of the maps that must match it.
    pub fields: Vec<(String, FieldFilter)>,
    /// If true, a share of the folder in which `prefix` lies counts too.
    pub has_shares: bool,
}

impl Filter {
    /// Returns true if the collection and the prefix include the map `key`.
    pub(super) fn has_map(&self, key: &str) -> bool {
        matches!(self.collection, None | Some(Collection::Maps)) && key.starts_with(&self.prefix)
    }

    /// Returns the field filters that the map `key` must match.
    pub(super) fn fields_of(&self, key: &str) -> impl Iterator<Item = &FieldFilter> {
        self.fields
            .iter()
            .filter(move |(prefix, _)| key.starts_with(prefix.as_str()))
            .map(|(_, filter)| filter)
    }

    /// Returns the folder whose share could let `caller` read more of this filter.
    pub(super) fn needed_folder(&self, caller: &Caller) -> Option<SharedFolder> {
        self.has_shares
            .then(|| caller.rights().needed_folder(Role::Read, &self.prefix))?
    }

    /// Returns true for a map that exists, and fails a field filter.
    pub(super) fn excludes(
        &self,
        id: &EntityId,
        entity: &Entity,
        folders: &SharedFolders,
        now_ms: u64,
    ) -> bool {
        if id.collection() != Collection::Maps || self.fields_of(id.key()).next().is_none() {
            return false;
        }
        // A change has its value in this form.
        let entity = without_duplicates(Collection::Maps, entity);
        Map::read(&folders.visible(id, &entity, now_ms), now_ms)
            .is_some_and(|map| self.fields_of(id.key()).any(|filter| !filter.matches(&map)))
    }

    /// Refuses a collection that the access token of `caller` does not allow, or whose feature this
    /// node lacks.
    pub(crate) fn check(&self, caller: &Caller, features: &Features) -> Result<(), ServiceError> {
        self.collection.map_or(Ok(()), |collection| {
            // The folder is then denied, or has nothing of this collection.
            if !self.has_shares {
                caller.rights().check_collection(collection)?;
            }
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
    match caller.rights().readable_ranges() {
        Some(limits) => ranges.allowed_by(&limits),
        None => ranges,
    }
}
