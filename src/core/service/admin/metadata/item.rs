//! The kinds of metadata. Dumps contain their JSON, so every later version must read it.

use std::collections::BTreeMap;

use grapevine_api::{MessageBody, Tally};
use grapevine_model::Collection;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::ServiceError;

/// The metadata of one entity.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MetadataItem {
    pub(super) collection: String,
    pub(super) key: String,
    pub(super) data: Metadata,
}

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
    /// How a message was posted.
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
}

/// Returns the collection `name`, if its entities can have metadata.
pub(super) fn collection(name: &str) -> Result<Collection, ServiceError> {
    let mut system = [Collection::Fences, Collection::IdempotencyKeys].into_iter();
    Collection::from_user_name(name)
        .or_else(|| system.find(|collection| collection.name() == name))
        .ok_or_else(|| ServiceError::NotFound(format!("no collection {name:?} has metadata")))
}
