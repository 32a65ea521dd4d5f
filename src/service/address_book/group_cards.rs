//! The cards of groups, as address book programs write them. Their members are the contacts in the
//! group.

use std::collections::BTreeSet;

use grapevine_contacts::cards::{AWAITED, SentGroup, group_of_card, group_tag, removed_members};
use grapevine_crdt::Entity;
use grapevine_model::{Collection, EntityId, Role};

use crate::{
    Caller, ContactCommand, Preconditions, PutGroupCard, Service, ServiceError, Session, Tag,
    Write,
    commands::sent_tag,
    search::{contact_with_uid, group_cards, group_members},
};

/// How many contacts enter or leave a group in one commit.
const CONTACTS_AT_ONCE: usize = 500;

/// The id of a contact, a group, and whether the contact enters it or leaves it.
type Membership = (String, String, bool);

impl Service {
    /// Adds or replaces the card `name` of a group, and changes its members. Returns true if the
    /// card is new.
    pub(crate) async fn put_group_card(
        &self,
        caller: &Caller,
        (id, name): (EntityId, &str),
        group: SentGroup,
        preconditions: Preconditions,
    ) -> Result<bool, ServiceError> {
        caller.require(Role::Write)?;
        caller.check_all(Collection::Contacts, "")?;
        let snapshot = self.store.snapshot();
        let entity = snapshot.entity(&id)?.unwrap_or_default();
        let before = group_of_card(&entity);
        if before.is_none() && entity.is_visible() {
            let detail = "a contact has this card; it cannot become a group";
            return Err(ServiceError::conflict(Some("UID"), detail));
        }
        let current_name = before.clone().unwrap_or_else(|| group.name.clone());
        let stored_members = group_members(&*snapshot, &current_name)?;
        let now = group_tag(&entity, &stored_members);
        if !self.merges_cards {
            let current = before.is_some().then(|| Tag::new(now.to_text()));
            preconditions.check_write(|| Ok(current))?;
        }
        let (mut sent, mut awaited) = (BTreeSet::new(), Vec::new());
        for uid in &group.members {
            match contact_with_uid(&*snapshot, uid)? {
                Some(id) => sent.extend([id]),
                None => awaited.push(uid.clone()),
            }
        }
        let is_added = before.is_none() || preconditions.if_none_match.is_some();
        let removed = if is_added {
            BTreeSet::new()
        } else {
            let read = group.tag.clone().or_else(|| sent_tag(&preconditions));
            removed_members(&stored_members, &sent, read.as_ref(), &now)
        };
        let there = group_members(&*snapshot, &group.name)?;
        drop(snapshot);
        let leaving = if current_name == group.name {
            &removed
        } else {
            &stored_members
        };
        let leaving = leaving
            .iter()
            .map(|id| (id.clone(), current_name.clone(), false));
        let entering = stored_members.union(&sent);
        let entering = entering.filter(|id| !removed.contains(*id) && !there.contains(*id));
        let entering = entering.map(|id| (id.clone(), group.name.clone(), true));
        let changes = leaving.chain(entering).collect();
        let put = PutGroupCard {
            name: name.to_owned(),
            group,
            awaited,
        };
        let write = Write {
            id,
            command: ContactCommand::PutGroupCard(Box::new(put)).into(),
            preconditions: Preconditions::default(),
        };
        self.write(caller, Session::default(), write).await?;
        self.change_members(caller, changes).await?;
        Ok(before.is_none())
    }

    /// Deletes the card of a group. Its members leave the group.
    pub(crate) async fn delete_group_card(
        &self,
        caller: &Caller,
        id: EntityId,
        entity: &Entity,
        preconditions: Preconditions,
    ) -> Result<(), ServiceError> {
        caller.check_all(Collection::Contacts, "")?;
        let group = group_of_card(entity).unwrap_or_default();
        let stored_members = group_members(&*self.store.snapshot(), &group)?;
        let tag = Tag::new(group_tag(entity, &stored_members).to_text());
        preconditions.check_write(|| Ok(Some(tag)))?;
        let leaving = stored_members
            .into_iter()
            .map(|id| (id, group.clone(), false));
        self.change_members(caller, leaving.collect()).await?;
        let write = Write {
            id,
            command: ContactCommand::DeleteCard.into(),
            preconditions: Preconditions::default(),
        };
        self.write(caller, Session::default(), write).await?;
        Ok(())
    }

    /// Adds a new contact to the groups whose cards wait for its `UID`.
    pub(crate) async fn join_groups(
        &self,
        caller: &Caller,
        contact: &str,
        uid: &str,
    ) -> Result<(), ServiceError> {
        let snapshot = self.store.snapshot();
        let mut entering = Vec::new();
        for card in group_cards(&*snapshot, &format!("{AWAITED}{uid}"))? {
            let card = snapshot.entity(&contact_id(card)?)?;
            let group = card.as_ref().and_then(group_of_card);
            entering.extend(group.map(|group| (contact.to_owned(), group, true)));
        }
        drop(snapshot);
        self.change_members(caller, entering).await
    }

    async fn change_members(
        &self,
        caller: &Caller,
        changes: Vec<Membership>,
    ) -> Result<(), ServiceError> {
        for changes in changes.chunks(CONTACTS_AT_ONCE) {
            let writes = changes.iter().map(|(id, group, is_member)| {
                Ok(Write {
                    id: contact_id(id.clone())?,
                    command: ContactCommand::SetGroup(group.clone(), *is_member).into(),
                    preconditions: Preconditions::default(),
                })
            });
            let written = self.write_all(caller, Session::default(), writes.collect());
            for written in written.await?.0 {
                match written {
                    // Somebody has deleted the contact meanwhile.
                    Ok(_) | Err(ServiceError::NotFound(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }
}

pub(crate) fn contact_id(key: String) -> Result<EntityId, ServiceError> {
    EntityId::new(Collection::Contacts, key).map_err(|error| ServiceError::key("id", error))
}
