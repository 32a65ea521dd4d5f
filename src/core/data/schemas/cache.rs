//! The stored schemas, in memory.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    ops::ControlFlow,
    sync::{Arc, Mutex, OnceLock},
};

use grapevine_api::SchemaError;
use grapevine_model::{Collection, EntityId, InvalidSchema, KeyPattern, PartitionId, RecordSchema};
use grapevine_store::{Listing, Snapshot, StoreError};
use grapevine_util::mutex::lock;
use serde_json::Value;

use crate::{CompiledSchema, ServiceError};

/// Reads the schemas again only after their partition has changed.
#[derive(Debug, Default)]
pub struct SchemaCache(Mutex<Arc<RecordSchemas>>);

impl SchemaCache {
    /// Returns the schemas of `snapshot`. It compiles only those that have changed.
    pub fn get(&self, snapshot: &Snapshot) -> Result<Arc<RecordSchemas>, StoreError> {
        let mut cached = lock(&self.0);
        if cached.digest != digest(snapshot) || !damaged(snapshot).eq(&cached.damaged) {
            *cached = Arc::new(RecordSchemas::read(snapshot, &cached)?);
        }
        Ok(Arc::clone(&cached))
    }
}

fn digest(snapshot: &Snapshot) -> u128 {
    snapshot.state().partition(PartitionId::tokens()).digest
}

fn damaged(snapshot: &Snapshot) -> impl Iterator<Item = &EntityId> {
    let all = snapshot.state().damaged().iter();
    all.filter(|id| RecordSchema::prefix_in(id).is_some())
}

/// The schemas of one snapshot.
#[derive(Debug, Default)]
pub struct RecordSchemas {
    digest: u128,
    damaged: Vec<EntityId>,
    by_prefix: BTreeMap<KeyPattern, Arc<CacheEntry>>,
}

/// A schema is compiled at its first use, and stays compiled while its text is the same.
#[derive(Debug)]
struct CacheEntry {
    /// The error is the id of a damaged entity.
    text: Result<String, EntityId>,
    compiled: OnceLock<Result<CompiledSchema, InvalidSchema>>,
}

impl CacheEntry {
    fn compiled(&self, prefix: &str) -> Result<&CompiledSchema, ServiceError> {
        let text = self
            .text
            .as_ref()
            .map_err(|id| StoreError::Damaged(vec![id.clone()]))?;
        let compiled = self.compiled.get_or_init(|| {
            CompiledSchema::new(prefix, text).inspect_err(|error| {
                tracing::error!(prefix, %error, "a stored schema is invalid; replace or delete it");
            })
        });
        compiled.as_ref().map_err(|error| {
            ServiceError::Damaged(format!("replace or delete the schema of {prefix}: {error}"))
        })
    }
}

impl RecordSchemas {
    fn read(snapshot: &Snapshot, previous: &Self) -> Result<Self, StoreError> {
        let mut by_prefix = BTreeMap::new();
        let mut add = |id: &EntityId, text: Result<String, EntityId>| {
            let Some(prefix) = RecordSchema::prefix_in(id).and_then(KeyPattern::new) else {
                return;
            };
            let entry = match previous.by_prefix.get(&prefix) {
                Some(entry) if entry.text == text => Arc::clone(entry),
                _ => Arc::new(CacheEntry {
                    text,
                    compiled: OnceLock::new(),
                }),
            };
            by_prefix.insert(prefix, entry);
        };
        let listing = Listing::new(Collection::Tokens, RecordSchema::KEY_PREFIX, None);
        snapshot
            .without_damaged()
            .list(&listing, &mut |id, entity| {
                if let Some(text) = RecordSchema::read_text(&entity) {
                    add(&id, Ok(text));
                }
                ControlFlow::Continue(())
            })?;
        for id in damaged(snapshot) {
            add(id, Err(id.clone()));
        }
        Ok(Self {
            digest: digest(snapshot),
            damaged: damaged(snapshot).cloned().collect(),
            by_prefix,
        })
    }

    /// Returns the prefixes that have a schema.
    pub fn prefixes(&self) -> impl Iterator<Item = &KeyPattern> {
        self.by_prefix.keys()
    }

    /// Returns true if the map `key` has a schema.
    pub(crate) fn applies_to(&self, key: &str) -> bool {
        self.prefixes().any(|prefix| prefix.matches(key))
    }

    /// Returns the schemas of the map `key`. Fails if one is damaged, so nothing passes unchecked.
    pub fn matching(&self, key: &str) -> Result<Vec<&CompiledSchema>, ServiceError> {
        self.by_prefix
            .iter()
            .filter(|(prefix, _)| prefix.matches(key))
            .map(|(prefix, entry)| entry.compiled(prefix.as_str()))
            .collect()
    }

    /// Returns the errors of `record` by all schemas of `key`, sorted.
    pub(crate) fn errors(
        &self,
        key: &str,
        record: &Value,
    ) -> Result<Vec<SchemaError>, ServiceError> {
        Ok(CompiledSchema::errors_by_all(&self.matching(key)?, record))
    }
}
