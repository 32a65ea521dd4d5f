//! A hint, its id, and the writes that can become one.

use std::fmt::Debug;

use grapevine_data::{HintEdit, HintedChange, Write};
use grapevine_model::EntityId;
use serde::{Deserialize, Serialize};
use uuid::{Builder, Uuid};

use crate::origin::Origin;

/// A write that is safe as an offline edit without a version.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HintedWrite {
    pub(super) target: EntityId,
    change: HintedChange,
    /// The client, which is the author of the change.
    pub(super) origin: Origin,
}

impl HintedWrite {
    /// Returns the hint for a write, or the reason why it cannot be one.
    pub(crate) fn from_write(write: &Write, origin: &Origin) -> Result<Self, &'static str> {
        Ok(Self {
            target: write.id.clone(),
            change: write.hint()?,
            origin: origin.clone(),
        })
    }

    /// Returns the name of the operation, as in an offline edit.
    pub(super) const fn operation(&self) -> &'static str {
        match self.change {
            HintedChange::Put(_) | HintedChange::Upsert(_) => "put",
            HintedChange::Delete => "delete",
            HintedChange::Create(..) => "create",
            HintedChange::Patch(_) => "patch",
        }
    }

    pub(super) fn into_edit(self, HintId(id): HintId) -> HintEdit {
        let Self { target, change, .. } = self;
        HintEdit { id, target, change }
    }
}

/// The id of a hint and of its offline edit: a UUID v7 with the time of the write. So hints are
/// ordered by their times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct HintId(pub(super) Uuid);

impl HintId {
    pub(super) fn new(unix_ms: u64) -> Self {
        Self(Builder::from_unix_timestamp_millis(unix_ms, &rand::random()).into_uuid())
    }

    /// Returns the time of the write, in milliseconds since 1970.
    pub(super) const fn unix_ms(self) -> u64 {
        self.0.as_u64_pair().0 >> u16::BITS
    }
}
