//! The version of an entity: a token that names what a client had read of it. The client sends it
//! with an edit, like the causality tokens of Riak and of Garage's K2V.
//!
//! For each incarnation, the version names the last write to the entity whose effect the client
//! could see. It also names the values that were conflicts, because the person did not see those.
//! Nodes that show the same entity return the same version.

use grapevine_consistency::session::token_text::{self, InvalidOpaqueToken};
use grapevine_crdt::raw::{CausalContext, Dot, Entity, HiddenValues, Observation, VersionVector};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// Only an observation. `set_aside.js` of the JavaScript client reads its first two lists.
const FORMAT: u8 = 4;
/// An observation, and the hidden values.
const FORMAT_WITH_HIDDEN: u8 = 5;
/// The maximum length of a version, in bytes before base64: enough for a thousand incarnations
/// that wrote to one entity, for the counts of its numbers, and for its hidden values.
const MAX_VERSION_BYTES: usize = 49_152;

/// The version of one entity that a client had read. The default means that it had read nothing.
///
/// ```
/// use grapevine_model::EntityVersion;
/// use grapevine_crdt::raw::{Dot, Entity, LwwMapView, ReplicaId, Seq, Timestamp};
///
/// let dot = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(3));
/// let mut entity = Entity::default();
/// for cell in LwwMapView::new(&entity).set("name", b"Ada", dot, Timestamp::from_unix_ms(1)) {
///     entity.merge_cell(cell);
/// }
/// let version = EntityVersion::from_entity(&entity);
/// assert!(version.covers(dot));
/// assert_eq!(EntityVersion::from_text(&version.to_text()), Ok(version));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntityVersion {
    pub(crate) observation: Observation,
    pub(crate) hidden: HiddenValues,
}

impl EntityVersion {
    /// The length of the signature that a node may append to the encoded version.
    pub const SIGNATURE_BYTES: usize = 8;

    /// Returns the version of `entity`. If it can have conflicts, call [`Self::with_hidden`] too.
    #[must_use]
    pub fn from_entity(entity: &Entity) -> Self {
        Self::from_observation(Observation::new(entity))
    }

    /// Returns a version without hidden values.
    #[must_use]
    pub fn from_observation(observation: Observation) -> Self {
        Self {
            observation,
            hidden: HiddenValues::default(),
        }
    }

    /// Adds the values that are conflicts. An edit with this version does not replace them.
    #[must_use]
    pub fn with_hidden(self, mut hidden: HiddenValues) -> Self {
        hidden.truncate();
        Self { hidden, ..self }
    }

    /// Reads the text that [`Self::to_text`] writes. It skips a signature without verifying it.
    pub fn from_text(text: &str) -> Result<Self, InvalidOpaqueToken> {
        read(FORMAT, text)
            .map(Self::from_observation)
            .or_else(|_| read(FORMAT_WITH_HIDDEN, text))
    }

    /// Writes the version as text, in visible ASCII that needs no escaping in a URL.
    #[must_use]
    pub fn to_text(&self) -> String {
        if self.hidden.is_empty() {
            token_text::write(FORMAT, &self.observation)
        } else {
            token_text::write(FORMAT_WITH_HIDDEN, self)
        }
    }

    /// Returns true if the client could see the effect of this write.
    #[must_use]
    pub fn covers(&self, dot: Dot) -> bool {
        self.observation.covers(dot)
    }

    /// Returns what the client had seen of `entity`: the last write of each incarnation that
    /// `entity` still names.
    #[must_use]
    pub fn seen(&self, entity: &Entity) -> CausalContext {
        self.observation.context(entity)
    }

    /// Counts the named writes that `stored`, the vector of the entity's partition, does not cover.
    #[must_use]
    pub fn lacking(&self, stored: &VersionVector) -> u64 {
        self.observation.missing(stored)
    }
}

/// Reads a text with a signature, or without one.
fn read<T: DeserializeOwned>(format: u8, text: &str) -> Result<T, InvalidOpaqueToken> {
    token_text::read::<(T, [u8; EntityVersion::SIGNATURE_BYTES])>(format, text, MAX_VERSION_BYTES)
        .map(|(version, _)| version)
        .or_else(|_| token_text::read(format, text, MAX_VERSION_BYTES))
}
