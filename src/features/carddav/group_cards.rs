//! The cards of groups, as address book programs write them. Their members are the contacts in the
//! group.
//!
//! A card can name a member that does not exist, which joins when it is created, imported or
//! restored. A new card with the name of a group from the page takes over its members. A deleted
//! group gets its members back when it is restored or edited, but restoring a member does not
//! restore the group.
//!
//! For 30 days after a rename, the old name still stands for the group in `CATEGORIES`, and in each
//! offline edit made before then. On the page and in the API, it makes a new group.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_contacts::{
    cards::{
        CardSender, ContactGroup, GroupCardWrite, SentGroupCard, awaited_members, group_of_card,
    },
    commands::{contact_id, membership_writes},
    identity::id_of_uid,
    membership::{ContactGroupName, MembershipChange},
    search::{contact_with_uid, derived_group, load_group, outdated_members},
};
use grapevine_crdt::raw::{Entity, Timestamp};
use grapevine_model::{Collection, EntityId, PartitionSet, Role};
use grapevine_service::{Preconditions, ServiceError};
use grapevine_store::Rows;

use crate::{
    command::{CardCommand, header_tag},
    service::{CardWritten, Client},
};

/// The changes of a program to the members of a group.
#[derive(Default)]
struct MemberChanges {
    /// The ids of all members on the card.
    sent: BTreeSet<String>,
    entering: Vec<String>,
    leaving: Vec<String>,
    /// The `UID`s of members that no contact has yet.
    awaited: BTreeSet<String>,
}

impl MemberChanges {
    /// Compares the members on the card `sent` with those that the program had read.
    fn new(
        rows: &dyn Rows,
        (entity, group): (&Entity, Option<&ContactGroup>),
        sent: &SentGroupCard,
        sender: &CardSender,
    ) -> Result<Self, ServiceError> {
        let awaited = awaited_members(entity).map(|uid| (id_of_uid(uid), uid.to_owned()));
        let mut awaited: BTreeMap<String, String> = awaited.collect();
        let mut changes = Self::default();
        let Some(uids) = &sent.members else {
            changes.awaited = awaited.into_values().collect();
            return Ok(changes);
        };
        let read = sender.read(entity);

        for uid in uids {
            let own_id = id_of_uid(uid);
            let contact = contact_with_uid(rows, uid)?;
            let is_awaited = awaited.remove(&own_id).is_some();
            let id = contact.as_ref().unwrap_or(&own_id).clone();
            // If the program had read it and it is gone now, somebody else has removed it.
            if is_awaited || !(read.has_member(&id) || read.has_member(&own_id)) {
                match contact {
                    Some(id) => changes.entering.push(id),
                    None => changes.awaited.extend([uid.clone()]),
                }
            }
            changes.sent.insert(id);
        }
        awaited.retain(|id, _| !read.has_member(id));
        changes.awaited.extend(awaited.into_values());
        let members = group.into_iter().flat_map(|group| &group.members);
        let leaving = members.filter(|id| read.has_member(id) && !changes.sent.contains(*id));
        changes.leaving = leaving.cloned().collect();
        Ok(changes)
    }
}

impl Client {
    /// Adds or replaces the card `name` of a group, and changes its members.
    pub(super) async fn put_group_card(
        &self,
        (mut id, name): (EntityId, &str),
        (mut sent, mut sender): (SentGroupCard, CardSender),
        preconditions: &Preconditions,
    ) -> Result<CardWritten, ServiceError> {
        self.caller
            .rights()
            .check_all_for(Role::Write, Collection::Contacts, "")?;
        // An earlier attempt may have changed the members.
        self.confirmations
            .confirm_later(&self.caller, PartitionSet::USER)?;
        let (mut entity, mut group) = self.read_group(&id).await?;
        let is_taken = entity.is_visible() && group_of_card(&entity).is_none();
        if is_taken && !self.merges_cards {
            let detail = "a contact has this card; it cannot become a group";
            return Err(ServiceError::conflict(None, detail));
        } else if is_taken {
            // The contact stays, and the group gets a card of its own.
            id = contact_id(id_of_uid(&format!("\0\0group\0{name}")))?;
            (entity, group) = self.read_group(&id).await?;
            sent.omit_uid();
        }
        let now = group.as_ref().map(|group| group.tag(&entity));
        if !self.merges_cards {
            preconditions.check_write(|| Ok(now.as_ref().map(header_tag)))?;
        }
        sender.expand(&entity, now.unwrap_or_default());
        let data = self.reads.view()?;
        let changes = data.resolve(|| {
            let members = MemberChanges::new(&data, (&entity, group.as_ref()), &sent, &sender)?;
            // A new card takes over the group that contacts have under its name.
            let (namesake, _) = derived_group(&data, &sent.name)?;
            let adopted = load_group(&data, &namesake, &Entity::default())?;
            Ok((members, namesake, adopted))
        });
        let (mut members, namesake, adopted) = changes.await?;
        let adopted = adopted.filter(|_| group.is_none() && entity.is_empty());
        let adopted: Vec<String> = adopted
            .into_iter()
            .flat_map(|group| group.members)
            .collect();
        members.entering.extend(adopted.iter().cloned());
        drop(data);
        let is_new = group.is_none();
        let content = sent.content(members.sent.iter());
        let write = GroupCardWrite {
            name: (!is_taken).then(|| name.to_owned()),
            sent,
            content: content.clone(),
            sender,
            current_name: group.map(|group| group.name),
            awaited: members.awaited,
        };
        // Members leave first, so that they never get the new name.
        self.change_members(id.key(), members.leaving, &MembershipChange::Leave)
            .await?;
        let name = self.write_group(&id, write).await?;
        self.rename_members(id.key(), name.clone()).await?;
        let enter = MembershipChange::Enter(name);
        self.change_members(id.key(), members.entering, &enter)
            .await?;
        self.change_members(&namesake, adopted, &MembershipChange::Leave)
            .await?;
        let (entity, group) = self.read_group(&id).await?;
        let tag = group.map(|group| group.tag(&entity));
        let tag = tag.filter(|tag| !is_taken && tag.has_same_content(&content));
        let tag = tag.as_ref().map(header_tag);
        Ok(CardWritten { is_new, tag })
    }

    /// Deletes the card of a group. Its members no longer show the group, until it is restored.
    pub(super) async fn delete_group_card(
        &self,
        (id, entity): (EntityId, &Entity),
        group: ContactGroup,
    ) -> Result<(), ServiceError> {
        self.caller
            .rights()
            .check_all_for(Role::Write, Collection::Contacts, "")?;
        if !entity.is_visible() {
            // Only a stored card can be restored.
            let sent = SentGroupCard::from_name(&group.name);
            let write = GroupCardWrite {
                name: None,
                content: sent.content([].iter()),
                sent,
                sender: CardSender::default(),
                current_name: Some(group.name),
                awaited: BTreeSet::new(),
            };
            self.write_group(&id, write).await?;
        }
        let deleted = ContactGroupName {
            text: None,
            since: Timestamp::from_u64(self.local.store.clock().as_u64() + 1),
        };
        self.rename_members(id.key(), deleted).await?;
        self.run(&id, CardCommand::DeleteCard, Preconditions::default())
            .await?;
        Ok(())
    }

    /// Writes the card of a group, and returns its name afterwards.
    async fn write_group(
        &self,
        id: &EntityId,
        write: GroupCardWrite,
    ) -> Result<ContactGroupName, ServiceError> {
        let command = CardCommand::PutGroup(Box::new(write));
        self.run(id, command, Preconditions::default()).await?;
        let (_, entity) = self.reads.view_entity(id).await?;
        group_of_card(&entity).ok_or_else(|| {
            let detail = "somebody has just deleted the group; send the card again";
            ServiceError::Unavailable(detail.to_owned())
        })
    }

    async fn rename_members(
        &self,
        group: &str,
        name: ContactGroupName,
    ) -> Result<(), ServiceError> {
        let data = self.reads.view()?;
        let members = data.resolve(|| Ok(outdated_members(&data, group, &name)?));
        let members = members.await?;
        drop(data);
        self.change_members(group, members, &MembershipChange::Rename(name))
            .await
    }

    async fn change_members(
        &self,
        group: &str,
        contacts: Vec<String>,
        change: &MembershipChange,
    ) -> Result<(), ServiceError> {
        let writes = membership_writes(group, contacts, change)?;
        self.writes.write_in_chunks(&self.caller, writes).await
    }
}
