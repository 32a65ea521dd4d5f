//! Metadata: the state that no list shows, but that later requests depend on. A dump carries it
//! to another cluster, beside the values. Loading an item twice changes nothing.
//!
//! Dumps contain the JSON of these types, so every later version must read it.

use std::{collections::BTreeMap, fmt::Debug};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use grapevine_api::{CardData, MessageBody, RetentionBody, Tally};
use grapevine_crdt::raw::{Entity, Fence, Seq};
use grapevine_model::{Attributes, Collection, EntityId, IdempotencyRecord, TOKEN_LIMIT};
use grapevine_store::Snapshot;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{
    CommandWriter, Features, Reader, ServiceError, check_lease_text,
    write::{fences::min_epoch, shared_names::hides_others, writer::whole_key},
};

/// The state of an entity beside its value.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Metadata {
    /// Of a counter, also of a deleted one.
    Counter {
        /// The epoch of its last purge. Its idempotency keys belong to that epoch.
        epoch: u64,
        /// Its external counts. Without them, their writers would count twice.
        tallies: Vec<Tally>,
    },
    /// The lease to which a key-value or a map is bound.
    Binding {
        /// The name of the lease.
        lease: String,
        /// The fencing token of the last writer.
        token: u64,
    },
    /// This key-value or map hides the keys with its name in other collections.
    Latest,
    /// The fencing token of the last holder of a lease that has written. Later tokens are greater.
    Holder(u64),
    /// A message under the id in its key. It is only loaded, because lists show it.
    Message(MessageBody),
    /// A map, which no schema judges or stamps. It is only loaded, because lists show it.
    Map {
        /// The fields, as in a put.
        fields: Map<String, Value>,
        /// The remaining lifetime in seconds.
        ttl_s: Option<u64>,
    },
    /// Further fields of a map that is too large for one request, as a merge patch.
    Fields(Map<String, Value>),
    /// The origin of a message.
    Post {
        /// The digest of its idempotency key.
        request: Option<[u8; 16]>,
        /// True if it is kept only for a short time.
        is_transient: bool,
    },
    /// An [`IdempotencyRecord`](grapevine_model::IdempotencyRecord), in base64.
    Request(String),
    /// Attributes of an entity of a feature, in base64.
    Attributes(BTreeMap<String, String>),
    /// The retention of the topic that the key names. It is only loaded, because lists show it.
    Retention(RetentionBody),
    /// The card data of a contact. It is only loaded, because lists show it.
    Card(CardData),
}

impl Metadata {
    /// Returns the metadata of an entity, if it has any. `local` has the system partitions.
    pub fn read(
        id: &EntityId,
        entity: &Entity,
        features: &Features,
        reader: &Reader,
        local: &Snapshot,
    ) -> Result<Option<Self>, ServiceError> {
        match id.collection() {
            Collection::IdempotencyKeys => Ok(request_metadata(entity, reader.now_ms)),
            Collection::Fences => Ok(entity.binding().map(|holder| Self::Holder(holder.token))),
            other => features
                .require_type(other)?
                .metadata(id, entity, reader, local),
        }
    }

    pub(crate) fn load(
        self,
        id: &EntityId,
        features: &Features,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        writer.is_recovery = true;
        match (self, features.collection_type(id.collection())) {
            (metadata, Some(collection)) => collection.load_metadata(id, metadata, writer),
            (Self::Request(record), None)
                if id.collection() == Collection::IdempotencyKeys
                    && IdempotencyRecord::is_valid_id(id) =>
            {
                load_request(id, &record, writer)
            }
            (_, None) => Err(invalid_metadata()),
        }
    }

    /// Returns the metadata that carries the attributes of an entity of a feature.
    #[must_use]
    pub fn from_attributes(attributes: Attributes) -> Self {
        let encoded = attributes
            .into_iter()
            .map(|(name, bytes)| (name, STANDARD.encode(bytes)));
        Self::Attributes(encoded.collect())
    }

    /// Undoes [`Self::from_attributes`], and refuses all other metadata.
    pub fn into_attributes(self) -> Result<Attributes, ServiceError> {
        let Self::Attributes(encoded) = self else {
            return Err(invalid_metadata());
        };
        encoded
            .into_iter()
            .map(|(name, text)| Ok((name, decode(&text)?)))
            .collect()
    }
}

/// Returns the metadata that key-values and maps have in common.
pub(crate) fn key_metadata(
    reader: &Reader,
    local: &Snapshot,
    id: &EntityId,
    entity: &Entity,
) -> Result<Option<Metadata>, ServiceError> {
    if let Some(binding) = entity.binding()
        && binding.epoch >= min_epoch(local, id, binding)?
    {
        return Ok(Some(Metadata::Binding {
            lease: binding.lease.clone(),
            token: binding.token,
        }));
    }
    Ok(hides_others(&reader.view, id, reader.now_ms)?.then_some(Metadata::Latest))
}

/// Writes a result of [`key_metadata`].
pub(crate) fn load_key_metadata(
    id: &EntityId,
    metadata: Metadata,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<(), ServiceError> {
    match metadata {
        Metadata::Latest => {}
        Metadata::Binding { .. } if writer.entity(id)?.binding().is_some() => return Ok(()),
        Metadata::Binding { lease, token } => writer.fence = Some(dumped_fence(&lease, token)?),
        _ => return Err(invalid_metadata()),
    }
    let context = writer.context;
    writer.write(id, |edit| Ok((whole_key(id, edit, context)?, ())))
}

fn request_metadata(entity: &Entity, now_ms: u64) -> Option<Metadata> {
    let latest = IdempotencyRecord::requests(entity).pop()?;
    let first = latest.first().filter(|record| record.is_valid_at(now_ms))?;
    Some(Metadata::Request(STANDARD.encode(first.encode())))
}

fn load_request(
    id: &EntityId,
    encoded: &str,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<(), ServiceError> {
    let mut record =
        IdempotencyRecord::from_dump(&decode(encoded)?).ok_or_else(invalid_metadata)?;
    // The count is a part of the loaded value. Every vector covers this dot, and no slot has it.
    if let Some(count) = &mut record.count {
        count.acceptance.dot.seq = Seq::ZERO;
    }
    if writer.entity(id)?.is_empty() {
        writer.write(id, |edit| Ok((vec![record.put(edit.dot, edit.time)], ())))?;
    }
    Ok(())
}

/// Returns the fence that a dump names, if a holder can have had it.
pub fn dumped_fence(lease: &str, token: u64) -> Result<Fence, ServiceError> {
    let is_valid = check_lease_text("lease", lease).is_ok() && (1..TOKEN_LIMIT).contains(&token);
    is_valid
        .then(|| Fence::new(lease.to_owned(), token))
        .ok_or_else(invalid_metadata)
}

fn decode(text: &str) -> Result<Vec<u8>, ServiceError> {
    STANDARD.decode(text).map_err(|_| invalid_metadata())
}

/// Returns the error for metadata that does not fit its collection.
#[must_use]
pub fn invalid_metadata() -> ServiceError {
    ServiceError::invalid("data", "data is not valid metadata of this collection")
}
