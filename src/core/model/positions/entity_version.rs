//! The version of an entity: a token that names what a client had read of it. The client sends it
//! with an edit, like the causality tokens of Riak and of Garage's K2V.
//!
//! For each incarnation, the version names the last write to the entity whose effect the client
//! could see. It depends only on what is visible, so nodes that show the same entity return the
//! same version.

use grapevine_consistency::session::token_text::{self, InvalidOpaqueToken};
use grapevine_crdt::raw::{CausalContext, Dot, Entity, Observation, VersionVector};
use serde::{Deserialize, Serialize};

/// `set_aside.js` of the JavaScript client reads the first two lists of this format.
const FORMAT: u8 = 4;
/// The maximum length of a version, in bytes before base64: enough for a thousand incarnations
/// that wrote to one entity, and for the counts of its numbers.
const MAX_VERSION_BYTES: usize = 32_768;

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
pub struct EntityVersion(pub(crate) Observation);

impl EntityVersion {
    /// The length of the signature that a node may append to the encoded version.
    pub const SIGNATURE_BYTES: usize = 8;

    /// Returns the version of what `entity` shows.
    #[must_use]
    pub fn from_entity(entity: &Entity) -> Self {
        Self(Observation::new(entity))
    }

    /// Reads the text that [`Self::to_text`] writes. It skips a signature without verifying it.
    pub fn from_text(text: &str) -> Result<Self, InvalidOpaqueToken> {
        type SignedVersion = (EntityVersion, [u8; EntityVersion::SIGNATURE_BYTES]);
        token_text::read::<SignedVersion>(FORMAT, text, MAX_VERSION_BYTES)
            .map(|(version, _)| version)
            .or_else(|_| token_text::read(FORMAT, text, MAX_VERSION_BYTES))
    }

    /// Writes the version as text, in visible ASCII that needs no escaping in a URL.
    #[must_use]
    pub fn to_text(&self) -> String {
        token_text::write(FORMAT, self)
    }

    /// Returns true if the client could see the effect of this write.
    #[must_use]
    pub fn covers(&self, dot: Dot) -> bool {
        self.0.covers(dot)
    }

    /// Returns what the client had seen of `entity`: the last write of each incarnation that
    /// `entity` still names.
    #[must_use]
    pub fn seen(&self, entity: &Entity) -> CausalContext {
        self.0.context(entity)
    }

    /// Returns true if this can be a version of `entity`: it is empty, or it names a write that the
    /// entity holds or replaced.
    #[must_use]
    pub fn is_of(&self, entity: &Entity) -> bool {
        self.0.is_empty() || entity.is_empty() || !self.seen(entity).is_empty()
    }

    /// Counts the named writes that `stored`, the vector of the entity's partition, does not cover.
    #[must_use]
    pub fn lacking(&self, stored: &VersionVector) -> u64 {
        self.0.missing(stored)
    }
}
