//! Finds the contact that a card belongs to. The module
//! [`identity`](grapevine_contacts_model::identity) has the rules.

use std::ops::ControlFlow;

use grapevine_contacts_model::{
    Card, CardForm, ContactVersion, IndexList,
    cards::is_group_card,
    identity::{ContactPast, Evidence, id_of_uid},
    is_alias,
    trash::{Deletion, last_state},
    vcard::edit::CardOwner,
};
use grapevine_crdt::raw::{Entity, VersionVector};
use grapevine_store::{Rows, StoreError};

use super::walk::{stored_contact, walk_prefix};

/// The index and the contacts as an import sees them. A dry run adds contacts that are not stored.
pub(crate) trait ContactRows: Rows {
    /// Like [`stored_contact`].
    fn contact(&self, id: &str) -> Result<Entity, StoreError>;

    /// Returns the changes of a contact that are remembered, and whether they fill its history.
    fn history(&self, id: &str) -> Result<(Vec<ContactVersion>, bool), StoreError>;

    /// Returns the vector that this node has for the partition of a contact.
    fn vector(&self, id: &str) -> Option<&VersionVector>;
}

/// Finds the contact that `card` belongs to, or returns the id of the new contact that it makes.
/// `in_one_file` returns true for an id that got another card of the same file.
///
/// The contact may be in the trash. Cost: for a new contact, one read of a contact and one seek in
/// the index; three of each if the card has a serial number.
pub(crate) fn find_card_owner(
    rows: &dyn ContactRows,
    card: &Card,
    in_one_file: impl Fn(&str) -> bool,
) -> Result<(CardOwner, Option<Entity>), StoreError> {
    let identity = &card.identity;
    let mut best: Option<(Evidence, CardOwner, Entity)> = None;
    let mut free_id = None;
    for id in identity.candidates() {
        let Some((owner, entity)) = find_with_past(rows, id, card)? else {
            free_id = free_id.or(Some(id));
            // The card has its own id, and that id is free. The namesake id is only for a card
            // whose id belongs to another person, so we need not read it.
            if *id == identity.id && *id != identity.content_id {
                break;
            }
            continue;
        };
        // The content id never belongs to another person, so no comparison is needed.
        let evidence = if *id == identity.content_id {
            Some(Evidence::SameCard)
        } else {
            owner.evidence(&entity, card, in_one_file(owner.card_id()))
        };
        if evidence == Some(Evidence::SameCard) {
            return Ok((owner, Some(entity)));
        }
        if evidence > best.as_ref().map(|(evidence, ..)| *evidence) {
            best = evidence.map(|evidence| (evidence, owner, entity));
        }
    }
    if let Some((_, owner, entity)) = best {
        return Ok((owner, Some(entity)));
    }
    // An earlier import may have read the same bytes in another charset, and so made other ids.
    if let Some(text_id) = &identity.text_id
        && let Some((owner, entity)) = find_with_deleted(rows, text_id)?
    {
        return Ok((CardOwner::new(owner.id), Some(entity)));
    }
    // If all candidates belong to other people, the card gets its content id. An earlier import of
    // this card may already have created that contact.
    if free_id.is_none()
        && let Some((owner, entity)) = find_with_past(rows, &identity.content_id, card)?
    {
        return Ok((owner, Some(entity)));
    }
    let id = free_id.unwrap_or(&identity.content_id);
    let mut owner = CardOwner::new(id.clone());
    // The contact may have left the trash.
    if let Some(vector) = rows.vector(id) {
        owner.past = ContactPast::new(card, (id, &Entity::default()), vector);
    }
    Ok((owner, None))
}

/// Like [`find_with_deleted`], with what the node knows of the earlier values of the contact.
fn find_with_past(
    rows: &dyn ContactRows,
    id: &str,
    card: &Card,
) -> Result<Option<(CardOwner, Entity)>, StoreError> {
    let mut found = find_with_deleted(rows, id)?;
    if let Some((owner, entity)) = &mut found
        && let Some(vector) = rows.vector(owner.card_id())
        && card.form != CardForm::Row
    {
        let merged = owner.merged.as_ref().map(|id| rows.contact(id));
        let merged = merged.transpose()?;
        let contact = (owner.card_id(), merged.as_ref().unwrap_or(entity));
        owner.past = ContactPast::new(card, contact, vector);
        if !owner.past.knows_export() {
            let merged = owner.merged.iter().zip(&merged);
            for (id, entity) in merged.chain([(&owner.id, &*entity)]) {
                let (versions, is_full) = rows.history(id)?;
                owner.past.add_history(entity, &versions, is_full);
            }
        }
    }
    Ok(found)
}

/// Like [`find`], but also finds a contact in the trash if there is no other.
fn find_with_deleted(
    rows: &dyn ContactRows,
    id: &str,
) -> Result<Option<(CardOwner, Entity)>, StoreError> {
    let own = rows.contact(id)?;
    if own.is_visible() {
        return Ok(Some((CardOwner::new(id.to_owned()), own)));
    }
    let is_plain_deletion = was_deleted_without_merge(&own);
    let mut deleted = last_state(&own)
        .is_visible()
        .then(|| (CardOwner::new(id.to_owned()), own.clone()));
    let visible = walk_prefix(rows, &IndexList::Merged.start(id, false), &mut |_, row| {
        let entity = rows.contact(row.id)?;
        // The contact `id` was deleted without a merge, so the record of an older merge is out of
        // date. An alias is stored like a merge, but stays valid.
        if is_plain_deletion && !is_alias(&entity, id) {
            return Ok(ControlFlow::Continue(()));
        }
        let mut owner = CardOwner {
            merged: Some(id.to_owned()),
            ..CardOwner::new(row.id.to_owned())
        };
        if let Some(original) = owner.original_id(&entity) {
            owner.merged = (original != row.id).then(|| original.to_owned());
        }
        if entity.is_visible() {
            return Ok(ControlFlow::Break((owner, entity)));
        }
        if was_deleted_without_merge(&entity) && last_state(&entity).is_visible() {
            deleted = Some((owner, entity));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(visible.or(deleted))
}

/// Returns the id of the contact that a card with this `UID` belongs to, if there is one.
pub fn contact_with_uid(rows: &dyn Rows, uid: &str) -> Result<Option<String>, StoreError> {
    contact_with_id(rows, &id_of_uid(uid))
}

/// Returns `id` if that contact exists, else the id of the contact that it was merged into.
pub fn contact_with_id(rows: &dyn Rows, id: &str) -> Result<Option<String>, StoreError> {
    let entity = stored_contact(rows, id)?;
    let found = if entity.is_visible() {
        Some((id.to_owned(), entity))
    } else {
        merged_into(rows, id)?
    };
    Ok(found.and_then(|(id, entity)| (!is_group_card(&entity)).then_some(id)))
}

/// Returns the contact that the contact `id` was merged into.
pub(crate) fn merged_into(
    rows: &dyn Rows,
    id: &str,
) -> Result<Option<(String, Entity)>, StoreError> {
    walk_prefix(rows, &IndexList::Merged.start(id, false), &mut |_, row| {
        let entity = stored_contact(rows, row.id)?;
        if entity.is_visible()
            && (is_alias(&entity, id) || !was_deleted_without_merge(&stored_contact(rows, id)?))
        {
            return Ok(ControlFlow::Break((row.id.to_owned(), entity)));
        }
        Ok(ControlFlow::Continue(()))
    })
}

/// Returns true if the last deletion of the contact was no merge. An edit may have brought it back
/// after a merge, and the other contact does not know of that.
fn was_deleted_without_merge(entity: &Entity) -> bool {
    Deletion::from_entity(entity).is_some_and(|deletion| deletion.merged_into.is_none())
}
