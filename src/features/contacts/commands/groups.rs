//! Connects the memberships that a write adds with the groups that have these names.

use grapevine_contacts_model::{
    membership::{self, assign_groups},
    trash::Deletion,
};
use grapevine_crdt::raw::{FieldCell, Timestamp};
use grapevine_service::ServiceError;
use grapevine_store::{Edit, StoreError, read_entity};

use super::contact_id;
use crate::search::find_group;

/// The time for which a former name still stands for a group, in the edits of a client that may not
/// know of the rename (milliseconds; 30 days).
const FORMER_NAME_LIFETIME_MS: u64 = 30 * 24 * 60 * 60 * 1_000;

/// Puts the memberships that `cells` add into their groups, for a writer that may not
/// know of recent renames.
pub fn assign_stale_groups(edit: &Edit<'_>, cells: &mut Vec<FieldCell>) -> Result<(), StoreError> {
    assign_groups_at(edit, cells, former_names_since(edit.time))
}

/// Returns the time of the oldest rename that a writer at `time` may not know of.
pub(crate) fn former_names_since(time: Timestamp) -> Timestamp {
    Timestamp::from_unix_ms(time.unix_ms().saturating_sub(FORMER_NAME_LIFETIME_MS))
}

/// Puts the memberships that `cells` add into their groups, for a writer that knows of the renames
/// before `time`.
pub(crate) fn assign_groups_at(
    edit: &Edit<'_>,
    cells: &mut Vec<FieldCell>,
    time: Timestamp,
) -> Result<(), StoreError> {
    let find = |name: &str| find_group(edit.rows, name, time);
    assign_groups(edit.entity, cells, find)
}

/// Keeps a contact that `cells` bring back from showing groups that are in the trash.
pub fn hide_deleted_groups(edit: &Edit<'_>, cells: &mut [FieldCell]) -> Result<(), ServiceError> {
    membership::hide_deleted_groups(edit.entity, cells, |group| {
        let card = read_entity(edit.rows, &contact_id(group)?)?.unwrap_or_default();
        Ok(Deletion::from_entity(&card).map(|deletion| deletion.at))
    })
}
