//! Finds the contact that a card belongs to. [`card_identity`](grapevine_contacts_model::identity) has
//! the rules.

use std::ops::ControlFlow;

use grapevine_contacts_model::{
    Card, IndexList,
    cards::is_group_card,
    identity::{id_of_uid, is_same_person},
    is_alias, read_draft,
    trash::Deletion,
    vcard::edit::CardOwner,
};
use grapevine_crdt::raw::Entity;
use grapevine_store::{Rows, StoreError};

use super::walk::{stored_contact, walk_prefix};

/// Finds the contact that `card` belongs to, or returns the id of the new contact that it makes.
/// `in_one_file` means that an earlier card of the same file had the same id.
///
/// Cost: for a new contact, one read of a contact and one seek in the index.
pub(crate) fn find_card_owner(
    rows: &dyn Rows,
    card: &Card,
    in_one_file: bool,
) -> Result<(CardOwner, Option<Entity>), StoreError> {
    let identity = &card.identity;
    let new = |id: &String| (CardOwner::new(id.clone()), None);
    if let Some((owner, entity)) = find(rows, &identity.id)? {
        let namesake = identity.namesake.as_ref();
        let Some(namesake) = namesake.filter(|_| !owner.knows(&entity, card)) else {
            return Ok((owner, Some(entity)));
        };
        if let Some((other, entity)) = find(rows, namesake)? {
            return Ok((other, Some(entity)));
        }
        let current = read_draft(&entity);
        let is_same = |current| is_same_person(&current, &card.draft, in_one_file);
        return Ok(if current.is_none_or(is_same) {
            (owner, Some(entity))
        } else {
            new(namesake)
        });
    }
    if let Some(text_id) = &identity.text_id
        && let Some((id, entity)) = merged_into(rows, text_id)?
    {
        return Ok((CardOwner::new(id), Some(entity)));
    }
    Ok(new(&identity.id))
}

/// Returns the id of the contact that a card with this `UID` belongs to, if there is one.
pub fn contact_with_uid(rows: &dyn Rows, uid: &str) -> Result<Option<String>, StoreError> {
    contact_with_id(rows, &id_of_uid(uid))
}

/// Returns `id` if that contact exists, else the id of the contact that it was merged into.
pub fn contact_with_id(rows: &dyn Rows, id: &str) -> Result<Option<String>, StoreError> {
    let found = find(rows, id)?.filter(|(_, entity)| !is_group_card(entity));
    Ok(found.map(|(owner, _)| owner.id))
}

/// Returns the contact `id`, or the contact that it was merged into.
fn find(rows: &dyn Rows, id: &str) -> Result<Option<(CardOwner, Entity)>, StoreError> {
    let entity = stored_contact(rows, id)?;
    if entity.is_visible() {
        return Ok(Some((CardOwner::new(id.to_owned()), entity)));
    }
    let owner = merged_into(rows, id)?.map(|(into, entity)| {
        let merged = Some(id.to_owned());
        (CardOwner { id: into, merged }, entity)
    });
    Ok(owner)
}

/// Returns the contact that the contact `id` was merged into.
pub(crate) fn merged_into(
    rows: &dyn Rows,
    id: &str,
) -> Result<Option<(String, Entity)>, StoreError> {
    walk_prefix(rows, &IndexList::Merged.start(id, false), &mut |_, row| {
        let entity = stored_contact(rows, row.id)?;
        if entity.is_visible() && (is_alias(&entity, id) || !is_deleted_alone(rows, id)?) {
            return Ok(ControlFlow::Break((row.id.to_owned(), entity)));
        }
        Ok(ControlFlow::Continue(()))
    })
}

/// Returns true if the last deletion of the contact was no merge. An edit may have brought it back
/// after a merge, and the other contact does not know of that.
fn is_deleted_alone(rows: &dyn Rows, id: &str) -> Result<bool, StoreError> {
    let deletion = Deletion::from_entity(&stored_contact(rows, id)?);
    Ok(deletion.is_some_and(|deletion| deletion.merged_into.is_none()))
}
