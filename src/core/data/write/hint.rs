//! The writes that can wait as hints while no replica can be reached.

use std::fmt::Debug;

use grapevine_model::{EntityId, kv::EncodedValue};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A change that is safe as an offline edit without a version. The file of hints stores it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum HintedChange {
    /// Stores a key-value.
    Put(EncodedValue),
    /// Deletes a key-value.
    Delete,
    /// Creates an entity of a feature from this draft. With the hash of the request, if it has an
    /// idempotency key.
    Create(ciborium::Value, Option<[u8; 32]>),
    /// Sets fields of an entity of a feature, as this JSON merge patch says.
    Patch(serde_json::Value),
    /// Sets the fields of this draft in an entity of a feature, or creates it.
    Upsert(ciborium::Value),
}

/// A hint as it is sent to a replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HintEdit {
    /// A UUID v7 with the time of the write.
    pub id: Uuid,
    /// The entity that the client has written to.
    pub target: EntityId,
    /// The change that a replica must make to that entity.
    pub change: HintedChange,
}
