//! A hint, and the writes that can become one.

use std::fmt::Debug;

use grapevine_data::{HintEdit, HintedChange, Write};
use grapevine_model::EntityId;
use serde::{Deserialize, Serialize};

use super::id::HintId;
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
