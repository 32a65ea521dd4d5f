//! The changes of a second contact that complete a write.

use std::collections::BTreeSet;

use grapevine_contacts_model::{
    ContactVersion, cards::stop_awaiting, edits, history, release_merged,
};
use grapevine_crdt::raw::{Dot, FieldCell};
use grapevine_service::ServiceError;
use grapevine_store::Edit;
use serde::{Deserialize, Serialize};

use super::{assign_stale_groups, hide_deleted_groups, stamp};

/// The change of a second contact that completes a write. Only commands make it, after they have
/// checked the rights.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ContactStep {
    /// Deletes the contact, which had the writes `dots` when it was merged.
    DeleteMerged { into: String, dots: BTreeSet<Dot> },
    /// Brings the contact back after the undo of its merge.
    RestoreMerged,
    /// Ends the merge of the contact with this id into this one.
    ReleaseMerged(String),
    /// Notes in the card of a group that the member with this `UID` has arrived.
    StopAwaiting(String),
}

impl ContactStep {
    /// Returns true if the request fails without this step. The others only tidy up.
    pub(super) const fn is_required(&self) -> bool {
        matches!(self, Self::DeleteMerged { .. } | Self::RestoreMerged)
    }

    /// Returns the cells of the step. `last` is the last change of the contact, if the step
    /// restores it.
    pub(super) fn cells(
        self,
        edit: &Edit<'_>,
        last: Option<&ContactVersion>,
    ) -> Result<Vec<FieldCell>, ServiceError> {
        let entity = edit.entity;
        let stamp = stamp(edit, None);
        Ok(match self {
            Self::DeleteMerged { into, dots } => {
                let is_unchanged = entity.dots().into_iter().eq(dots);
                if entity.is_visible() && !is_unchanged {
                    let detail = "the other contact has changed meanwhile; merge them again";
                    return Err(ServiceError::conflict(Some("other"), detail));
                }
                edits::delete_merged(entity, Some(&into), stamp)
            }
            Self::RestoreMerged if entity.is_visible() => Vec::new(),
            Self::RestoreMerged => {
                let mut cells = history::restore(entity, last, stamp).ok_or_else(not_merged)?;
                hide_deleted_groups(edit, &mut cells)?;
                assign_stale_groups(edit, &mut cells)?;
                cells
            }
            Self::ReleaseMerged(other) => release_merged(entity, &other, stamp),
            Self::StopAwaiting(uid) => stop_awaiting(entity, &uid, stamp),
        })
    }
}

pub(super) fn not_merged() -> ServiceError {
    ServiceError::NoSuch {
        field: "other".to_owned(),
        detail: "the other contact was not merged into this one, or is forgotten".to_owned(),
    }
}
