//! The hooks: the code that collections add to the store, for indexes and history.
//!
//! The address book passes its hooks in. So the store knows neither vCards nor how names are
//! sorted.

use std::collections::BTreeSet;

use bytes::Bytes;
use grapevine_crdt::raw::Entity;
use grapevine_util::codec::CodecError;

use super::{
    expiry_index::{self, Queue},
    index_rules::IndexRules,
    item::{self, ItemSummary},
};
use crate::{Collection, EntityId, FieldIndex, data::idempotency};

/// Encodes what a change from the first entity to the second replaced. The result is `None` if
/// users see no difference.
pub(crate) type EncodeReplaced = fn(&Entity, &Entity) -> Result<Option<Vec<u8>>, CodecError>;

/// The code that one collection adds.
#[derive(Debug)]
pub struct Hooks {
    /// The index by which entities are found without their keys; `None` for a collection without
    /// one.
    pub index: Option<IndexRules>,
    /// Returns true if two states of an entity certainly have the same rows in `index`. It is for
    /// collections whose rows cost much more than this comparison.
    pub has_same_rows: Option<fn(&Entity, &Entity) -> bool>,
    /// Computes an entry of an entity's history; `None` for a collection without history.
    pub history: Option<EncodeReplaced>,
    /// Summarizes the entity with this key at a time in milliseconds; `None` if users see nothing.
    pub summary: fn(&str, &Entity, u64) -> Option<ItemSummary>,
}

impl Hooks {
    /// No index and no history.
    pub const NONE: Self = Self {
        index: None,
        has_same_rows: None,
        history: None,
        summary: |_key, _entity, _now_ms| None,
    };
}

/// The hooks of all collections.
#[derive(Debug)]
pub struct StoreHooks {
    /// The hooks of the only collection that this crate does not define.
    pub contacts: Hooks,
}

impl StoreHooks {
    /// The first bytes of the index rows of the core. All indexes share one table.
    pub const CORE_INDEX_TAGS: [u8; 9] = [
        Queue::Expiry.tag(),
        Queue::Delayed.tag(),
        Queue::Transient.tag(),
        Queue::Duplicates.tag(),
        idempotency::RequestRow::TAG,
        idempotency::DuplicateRow::TAG,
        idempotency::PrefixRow::TAG,
        FieldIndex::CATALOG_TAG,
        FieldIndex::ENTRY_TAG,
    ];

    /// The hooks of a node without the address book. It stores and merges contacts like all other
    /// entities, but has no index and no history for them.
    pub const CORE: &Self = &Self {
        contacts: Hooks::NONE,
    };

    /// Returns the hooks of a collection.
    #[must_use]
    pub const fn for_collection(&self, collection: Collection) -> &Hooks {
        match collection {
            Collection::Contacts => &self.contacts,
            Collection::Counters => &COUNTERS,
            Collection::Kv => &KV,
            Collection::Maps => &MAPS,
            Collection::Sets => &SETS,
            Collection::IdempotencyKeys => &IDEMPOTENCY_KEYS,
            Collection::Topics => &TOPICS,
            Collection::Members
            | Collection::Tokens
            | Collection::Checkpoints
            | Collection::Fences => &Hooks::NONE,
        }
    }

    /// Returns the version of the index. A stored index with another version must be built again.
    #[must_use]
    pub fn index_version(&self) -> Vec<u8> {
        let indexes = Collection::ALL
            .map(|collection| (collection, self.for_collection(collection).index.as_ref()));
        let versions = indexes.into_iter().filter_map(|(collection, index)| {
            let version = (index?.version)();
            Some([vec![u8::from(collection)], version].concat())
        });
        versions.flatten().collect()
    }

    /// Returns true if the entity can have rows in the index.
    #[must_use]
    pub const fn is_indexed(&self, id: &EntityId) -> bool {
        self.for_collection(id.collection()).index.is_some()
    }

    /// Returns the index rows of an entity.
    #[must_use]
    pub fn index_rows(&self, id: &EntityId, entity: &Entity) -> BTreeSet<Bytes> {
        let index = self.for_collection(id.collection()).index.as_ref();
        index.map_or_else(BTreeSet::new, |index| {
            let mut rows = (index.rows)(id.key(), entity);
            rows.extend(expiry_index::duplicates_row(id, entity));
            rows
        })
    }

    /// Returns true if a change from `old` to `new` certainly keeps [`Self::index_rows`].
    #[must_use]
    pub fn keeps_index_rows(&self, id: &EntityId, old: &Entity, new: &Entity) -> bool {
        let hook = self.for_collection(id.collection()).has_same_rows;
        hook.is_some_and(|has_same_rows| has_same_rows(old, new))
            && expiry_index::duplicates_row(id, old) == expiry_index::duplicates_row(id, new)
    }

    /// Returns the entity that a row belongs to, or `None` if the key is not an index row.
    #[must_use]
    pub fn indexed_entity(&self, row: &[u8]) -> Option<EntityId> {
        Collection::ALL.into_iter().find_map(|collection| {
            let key = (self.for_collection(collection).index.as_ref()?.key)(row)?;
            EntityId::new(collection, key).ok()
        })
    }
}

const IDEMPOTENCY_KEYS: Hooks = Hooks {
    index: Some(idempotency::INDEX_RULES),
    ..Hooks::NONE
};

const COUNTERS: Hooks = Hooks {
    index: Some(expiry_index::COUNTER_RULES),
    summary: item::counter,
    ..Hooks::NONE
};

const KV: Hooks = Hooks {
    index: Some(expiry_index::rules::<{ Collection::Kv as u8 }>()),
    summary: item::key_value,
    ..Hooks::NONE
};

const MAPS: Hooks = Hooks {
    index: Some(expiry_index::rules::<{ Collection::Maps as u8 }>()),
    summary: item::record,
    ..Hooks::NONE
};

const SETS: Hooks = Hooks {
    index: Some(expiry_index::SET_RULES),
    summary: item::set_member,
    ..Hooks::NONE
};

const TOPICS: Hooks = Hooks {
    index: Some(expiry_index::MESSAGE_RULES),
    summary: item::message,
    ..Hooks::NONE
};
