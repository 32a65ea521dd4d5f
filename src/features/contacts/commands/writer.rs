//! Makes the writes to contacts.
//!
//! Each write gets its author, and the present ids of its groups. When a contact is created or
//! comes back, other entities may have to follow.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    ops::{Deref, DerefMut},
};

use grapevine_contacts_model::{
    Contact, IndexList, add_author,
    cards::{group_of_card, uid_of_card},
    identity::id_of_uid,
    import_mark::FileImport,
    membership::MembershipChange,
    read_contact,
    trash::Deletion,
};
use grapevine_crdt::raw::{FieldCell, Timestamp};
use grapevine_model::{EntityId, FeatureName};
use grapevine_service::{CommandWriter, Preconditions, Reply, ServiceError, author};
use grapevine_store::{Edit, Rows, StoreError};

use super::{
    ContactReply,
    common::{changed, check_contact, no_contact, stamp},
    contact_id,
    groups::assign_groups_at,
    steps::ContactStep,
};
use crate::search::{awaiting_groups, has_rows, merged_into};

/// The [`CommandWriter`] of a command on contacts.
pub struct ContactWriter<'c, 'a, 'w> {
    writer: &'c mut CommandWriter<'a, 'w>,
    /// The contacts that the command has created or brought back.
    pub(super) arrivals: Vec<Arrival>,
}

impl<'c, 'a, 'w> ContactWriter<'c, 'a, 'w> {
    /// Runs `command`, and then updates the entities that wait for its new contacts.
    pub fn scope<T>(
        writer: &'c mut CommandWriter<'a, 'w>,
        command: impl FnOnce(&mut Self) -> Result<T, ServiceError>,
    ) -> Result<T, ServiceError> {
        let arrivals = Vec::new();
        let mut writer = Self { writer, arrivals };
        let reply = command(&mut writer)?;
        for arrival in mem::take(&mut writer.arrivals) {
            arrival.complete(&mut writer)?;
        }
        Ok(reply)
    }

    /// Writes the cells that `make_cells` returns to the contact `id`.
    pub fn write<T>(
        &mut self,
        id: &EntityId,
        make_cells: impl FnOnce(&Edit<'_>) -> Result<(Vec<FieldCell>, T), ServiceError>,
    ) -> Result<T, ServiceError> {
        self.write_assigned(id, |edit| {
            let (mut cells, value) = make_cells(edit)?;
            assign_groups_at(edit, &mut cells, Timestamp::MAX)?;
            Ok((cells, value))
        })
    }

    /// Like [`Self::write`], for cells that have already passed [`assign_groups_at`].
    pub(super) fn write_assigned<T>(
        &mut self,
        id: &EntityId,
        make_cells: impl FnOnce(&Edit<'_>) -> Result<(Vec<FieldCell>, T), ServiceError>,
    ) -> Result<T, ServiceError> {
        let grant = self.writer.context.grant.as_deref();
        self.writer.write(id, |edit| {
            let (mut cells, value) = make_cells(edit)?;
            if !cells.is_empty() && !edit.entity.is_visible() {
                let deletion = Deletion::from_entity(edit.entity);
                self.arrivals.push(Arrival {
                    id: id.clone(),
                    was_merged: deletion.is_some_and(|deletion| deletion.merged_into.is_some()),
                    import: None,
                });
            }
            if let Some(grant) = grant {
                add_author(edit.entity, &mut cells, &author(grant));
            }
            Ok((cells, value))
        })
    }

    /// Edits the contact `id`, which must exist and meet `preconditions`. Replies with the result.
    pub(super) fn edit(
        &mut self,
        id: &EntityId,
        preconditions: &Preconditions,
        make_cells: impl FnOnce(&Edit<'_>, Contact) -> Result<Vec<FieldCell>, ServiceError>,
    ) -> Result<Reply, ServiceError> {
        self.write(id, |edit| {
            check_contact(id, edit, preconditions)?;
            let current = read_contact(id.key(), edit.entity).ok_or_else(no_contact)?;
            changed(id, edit, make_cells(edit, current)?, false)
        })
    }

    /// Changes the membership of the contact `id` in the group with the id `group`.
    pub(super) fn change_membership(
        &mut self,
        id: &EntityId,
        group: &str,
        change: &MembershipChange,
    ) -> Result<Reply, ServiceError> {
        self.write(id, |edit| {
            let cells = change.cells(edit.entity, group, edit.dot, edit.time);
            Ok((cells, ContactReply::Card { is_new: false }.into()))
        })
    }

    /// Changes another contact: in this commit, or with a layout after it.
    pub(super) fn then(&mut self, id: &EntityId, step: ContactStep) -> Result<(), ServiceError> {
        match &self.context.others {
            // This is the encoding of `ContactCommand::Step`.
            Some(others) => {
                others.follow_up(id, FeatureName::Contacts, &BTreeMap::from([("Step", step)]))
            }
            None => self.run_step(id, step),
        }
    }

    pub(super) fn run_step(
        &mut self,
        id: &EntityId,
        step: ContactStep,
    ) -> Result<(), ServiceError> {
        let last = match step {
            ContactStep::RestoreMerged => self.batch.last_change(id)?,
            _ => None,
        };
        self.write(id, |edit| Ok((step.cells(edit, last.as_ref())?, ())))
    }
}

impl<'a, 'w> Deref for ContactWriter<'_, 'a, 'w> {
    type Target = CommandWriter<'a, 'w>;

    fn deref(&self) -> &Self::Target {
        self.writer
    }
}

impl DerefMut for ContactWriter<'_, '_, '_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self.writer
    }
}

/// A contact that a command wrote while it was not visible.
pub(super) struct Arrival {
    pub(super) id: EntityId,
    /// True if it had been merged into another contact.
    pub(super) was_merged: bool,
    /// The import that created it.
    pub(super) import: Option<FileImport>,
}

impl Arrival {
    /// Ends the merge of the contact, and adds it to the groups whose cards wait for it.
    fn complete(&self, writer: &mut ContactWriter<'_, '_, '_>) -> Result<(), ServiceError> {
        // Mostly no group waits. With a layout, that look-up would be one more call to each node.
        if !self.was_merged
            && writer.context.others.is_none()
            && !has_rows(writer.all_rows(), IndexList::AwaitedMembers)?
        {
            return Ok(());
        }
        let key = self.id.key();
        let entity = writer.entity(&self.id)?;
        // A write under a lease would bind the other entities to it.
        if !entity.is_visible() || group_of_card(&entity).is_some() || writer.fence.is_some() {
            return Ok(());
        }
        if self.was_merged
            && let Some((into, _)) = merged_into(writer.all_rows(), key)?
        {
            let into = contact_id(into)?;
            if writer.may_write(&into) {
                writer.then(&into, ContactStep::ReleaseMerged(key.to_owned()))?;
            }
        }
        for (group, uid) in waiting_groups(writer.all_rows(), &uid_of_card(key, &entity))? {
            let card = contact_id(group)?;
            let Some(name) = group_of_card(&writer.other_entity(&card)?) else {
                continue;
            };
            writer.write_assigned(&self.id, |edit| {
                let change = MembershipChange::Enter(name);
                let mut cells = change.cells(edit.entity, card.key(), edit.dot, edit.time);
                assign_groups_at(edit, &mut cells, Timestamp::MAX)?;
                // This write is part of the import, so its undo must not take it for a later edit.
                if let Some(import) = &self.import
                    && !cells.is_empty()
                {
                    import.add_mark(edit.entity, &mut cells, stamp(edit, None));
                }
                Ok((cells, ()))
            })?;
            if writer.may_write(&card) {
                writer.then(&card, ContactStep::StopAwaiting(uid))?;
            }
        }
        Ok(())
    }
}

/// Returns the ids of the groups that wait for `uid`, each with its own spelling of the `UID`.
fn waiting_groups(rows: &dyn Rows, uid: &str) -> Result<Vec<(String, String)>, StoreError> {
    let uid = uid.strip_prefix("urn:uuid:").unwrap_or(uid);
    let spellings = BTreeSet::from([uid.to_owned(), uid.to_lowercase(), uid.to_uppercase()]);
    let id = id_of_uid(uid);
    let mut groups = Vec::new();
    for spelling in spellings.iter().filter(|uid| id_of_uid(uid) == id) {
        let waiting = awaiting_groups(rows, spelling)?.into_iter();
        groups.extend(waiting.map(|group| (group, spelling.clone())));
    }
    Ok(groups)
}
