//! The address book for programs that synchronize it as cards.
//!
//! A card is accepted whenever possible. If it has the `UID` of another card, the same person is
//! merged into that card, and another person gets a new `UID`. If its `UID` has changed, an edit
//! keeps the old one, and another person gets a new card. A group under the name of a contact gets
//! a new card. A person under the name of a group only renames the group.

use grapevine_contacts::{
    CardVersion, ContactReply,
    cards::{
        BOOK_KEY, CardCondition, CardSender, CardTag, CardWrite, SentCard, SentGroupCard,
        book_name, card_name, has_uid, is_group_card,
    },
    commands::contact_id,
    identity::id_of_uid,
    search::{contact_with_id, contact_with_uid},
};
use grapevine_model::{Collection, EntityId, PartitionId, PartitionSet, Role, Since};
use grapevine_service::{DataView, Filter, Preconditions, ServiceError, Tag};
use grapevine_store::Snapshot;

use crate::{
    command::{CardCommand, header_tag, sent_tag},
    served_card::ServedCard,
    service::{CardWritten, Client, card_id},
};

/// A program's view of the address book as a whole.
#[derive(Clone, Debug)]
pub(crate) struct AddressBook {
    /// The name that somebody gave it.
    pub name: String,
    /// The name of the client's access token; empty if there is none.
    pub holder: String,
    /// Whether the client may write.
    pub may_write: bool,
    /// True if the token allows all contacts, so the client can add a card under any name.
    pub is_unlimited: bool,
    /// A text that changes with the data. It is the same on all nodes that hold the same.
    pub state: String,
    /// The position of a client that has read everything.
    pub position: String,
}

impl Client {
    /// Returns what a program sees of the address book as a whole.
    pub(crate) async fn card_book(&self) -> Result<AddressBook, ServiceError> {
        self.caller.rights().require(Role::Read)?;
        self.caller.rights().narrow_list(Collection::Contacts, "")?;
        // With a layout, the vectors and the name arrive in one round of calls.
        let id = book_id();
        let all = Filter::default().selection(&self.caller);
        let current = self
            .changes
            .prepare(&self.caller, None, PartitionSet::USER, &all);
        let ((), (_, book)) = tokio::try_join!(current, self.reads.view_entity(&id))?;
        let (view, position) = self.local.checkpoints.now().await?;
        let digests = PartitionId::user_partitions().map(|id| view.state.partition(id).digest);
        let state = digests.fold(0, u128::wrapping_add);
        let name = book_name(&book);
        let grant = self.caller.principal.grant();
        let holder = grant.map_or_default(|grant| grant.name().to_owned());
        let may_write = grant.is_none_or(|grant| {
            grant.role() >= Role::Write && grant.scope().overlaps(Role::Write, Collection::Contacts)
        });
        Ok(AddressBook {
            name: name.unwrap_or_else(|| "Contacts".to_owned()),
            holder,
            may_write,
            is_unlimited: self
                .caller
                .scope()
                .allows_prefix(Role::Write, Collection::Contacts, ""),
            state: format!("{state:032x}"),
            position: Since::Position(position).to_text(),
        })
    }

    /// Returns the card `name` with its tag.
    pub(crate) async fn card(
        &self,
        name: &str,
        version: CardVersion,
    ) -> Result<(Tag, String), ServiceError> {
        let id = card_id(name)?;
        let mut audited = self.caller.audit().begin_read("get").with_entity(&id);
        let card = self.read_card(&id, version).await;
        audited.add_items(card.is_ok().into());
        audited.record(card)
    }

    /// Returns an error unless the client may read the card `name`, and it exists.
    pub(crate) async fn require_card(&self, name: &str) -> Result<(), ServiceError> {
        self.read_card(&card_id(name)?, CardVersion::V3)
            .await
            .map(drop)
    }

    async fn read_card(
        &self,
        id: &EntityId,
        version: CardVersion,
    ) -> Result<(Tag, String), ServiceError> {
        self.caller.rights().require(Role::Read)?;
        self.caller.rights().check(id)?;
        let (data, entity) = self.reads.view_entity(id).await?;
        data.resolve(|| {
            let card = ServedCard::read(&data, self, id.key(), &entity)?.ok_or_else(no_card)?;
            Ok((card.tag(), card.text(version)))
        })
        .await
    }

    /// Gives the address book a name, or takes it away.
    pub(crate) async fn name_card_book(&self, name: Option<String>) -> Result<(), ServiceError> {
        self.caller
            .rights()
            .check_all_for(Role::Write, Collection::Contacts, "")?;
        let id = book_id();
        let command = CardCommand::NameBook(name);
        self.run(&id, command, Preconditions::default()).await?;
        Ok(())
    }

    /// Adds or replaces the card `name`.
    ///
    /// If the program had read an earlier version, what it changed since is merged, on any node.
    pub(crate) async fn put_card(
        &self,
        name: &str,
        card: &[u8],
        preconditions: Preconditions,
    ) -> Result<CardWritten, ServiceError> {
        let id = card_id(name)?;
        self.caller.rights().check(&id)?;
        let sender = |returned: Option<&CardTag>| CardSender {
            program: self.program.clone(),
            condition: condition(&preconditions),
            returned: returned.cloned(),
        };
        let group = if let Some(group) = SentGroupCard::read(card) {
            group
        } else {
            let sent = SentCard::read(card)?;
            let (entity, group) = self.read_group(&id).await?;
            if !is_group_card(&entity) && group.is_none() {
                let write = CardWrite {
                    name: Some(name.to_owned()),
                    sender: sender(sent.tag()),
                    sent,
                    foreign_read: None,
                };
                return self.put_contact_card(id, write, preconditions).await;
            }
            SentGroupCard::from_person(&sent)
        };
        let sender = sender(group.tag.as_ref());
        self.wait_for_read(&id, &sender).await;
        self.put_group_card((id, name), (group, sender), &preconditions)
            .await
    }

    /// Waits for the version that the program had read, which may still be on its way to this node.
    /// If it does not arrive, the program's own edit may be shown as a conflict.
    async fn wait_for_read(&self, id: &EntityId, sender: &CardSender) {
        let lacking = |snapshot: &Snapshot| {
            let vector = &snapshot.state().partition(id.partition()).vector;
            sender.lacking(vector)
        };
        self.writes.wait_for_versions(&self.caller, &lacking).await;
    }

    async fn put_contact_card(
        &self,
        named: EntityId,
        write: CardWrite,
        preconditions: Preconditions,
    ) -> Result<CardWritten, ServiceError> {
        self.wait_for_read(&named, &write.sender).await;
        let (data, entity) = self.reads.view_entity(&named).await?;
        let target = data.resolve(|| {
            let mut write = write.clone();
            let now = CardTag::from_entity(&*self.contact_view(&data, &entity)?);
            write.sender.expand(&entity, now);
            Ok((self.card_target(&data, &named, &mut write)?, write))
        });
        let (id, mut write) = target.await?;
        drop(data);
        let put = async |write: &CardWrite| {
            let command = CardCommand::Put(Box::new(write.clone()), self.merges_cards);
            self.run(&id, command, preconditions.clone()).await
        };
        let reply = match put(&write).await {
            Err(ServiceError::TooLarge { .. }) if write.sent.omit_photo() => put(&write).await?,
            written => written?,
        };
        let is_new = reply.as_feature() == Some(&ContactReply::Card { is_new: true });
        let data = self.reads.view()?;
        let tag = data.resolve(|| {
            let stored = data.entity(&id)?.unwrap_or_default();
            let stored = self.contact_view(&data, &stored)?;
            Ok(write.sent.tag_if_stored(id.key(), &stored))
        });
        // The card is stored. Without a tag, the program reads it again.
        let tag = tag.await.ok().flatten().filter(|_| id == named);
        let tag = tag.as_ref().map(header_tag);
        Ok(CardWritten { is_new, tag })
    }

    /// Returns the contact that a card is written to, and prepares `write` for it. It is the one
    /// that the name of the card stands for, `named`, unless the card belongs to another one.
    fn card_target(
        &self,
        data: &DataView,
        named: &EntityId,
        write: &mut CardWrite,
    ) -> Result<EntityId, ServiceError> {
        let entity = data.entity(named)?.unwrap_or_default();
        let uid = write.sent.uid();
        let new_uid = uid.filter(|uid| !has_uid(named.key(), &entity, uid));
        let was_read = write.sender.tags().next().is_some() || !entity.is_empty();
        let merged_into = contact_with_id(data, named.key())?.map(contact_id);
        let merged_into = merged_into.transpose()?.filter(|id| id != named);
        if let Some(id) = merged_into
            .filter(|id| self.merges_cards && was_read && self.caller.rights().may_see(id))
        {
            write.redirect(named.key(), &entity);
            return Ok(id);
        }
        if self.merges_cards && entity.is_visible() && new_uid.is_none() {
            // No other partition matters.
            return Ok(named.clone());
        }
        if new_uid.is_some() {
            // A new `UID` is a second name of the contact, which no prefix limits.
            self.caller
                .rights()
                .check_all_for(Role::Write, Collection::Contacts, "")?;
        }
        let owner = uid.map(|uid| contact_with_uid(data, uid));
        let owner = owner.transpose()?.flatten().filter(|id| id != named.key());
        if let Some(owner) = owner.as_ref().filter(|_| !self.merges_cards) {
            let id = contact_id(owner.clone())?;
            self.caller.rights().check(&id)?;
            let name = card_name(owner, &data.entity(&id)?.unwrap_or_default());
            let detail = "another card of the address book has this UID";
            return Err(ServiceError::conflict(Some(&name), detail));
        }
        let other = if entity.is_visible() {
            // Some programs change the `UID` of a card that they edit.
            let is_edit = write.sender.tags().next().is_some() || write.sent.describes(&entity);
            let uid = new_uid.filter(|_| self.merges_cards && !is_edit);
            uid.map(|uid| owner.unwrap_or_else(|| id_of_uid(uid)))
        } else {
            owner
        };
        let Some(other) = other.map(contact_id).transpose()? else {
            return Ok(named.clone());
        };
        let stored = data.entity(&other)?.unwrap_or_default();
        if entity.is_visible()
            || (self.caller.rights().may_see(&other) && write.sent.describes(&stored))
        {
            write.redirect(named.key(), &entity);
            return Ok(other);
        }
        // The card was copied to make one for another person.
        write.sent.omit_uid();
        Ok(named.clone())
    }

    /// Deletes the contact or the group of the card `name`.
    pub(crate) async fn delete_card(
        &self,
        name: &str,
        mut preconditions: Preconditions,
    ) -> Result<(), ServiceError> {
        let id = card_id(name)?;
        self.caller.rights().check_for(Role::Write, &id)?;
        let (entity, group) = self.read_group(&id).await?;
        if group.is_some() || !entity.is_visible() {
            // An earlier attempt may have deleted the card, and changed the members of its group.
            self.confirmations
                .confirm_later(&self.caller, PartitionSet::USER)?;
        }
        let now = group.as_ref().map(|group| group.tag(&entity));
        let now = now.or_else(|| entity.is_visible().then(|| CardTag::from_entity(&entity)));
        if let Some(read) = sent_tag(&preconditions).filter(|_| self.merges_cards) {
            // The card may have changed only because the program wrote or deleted other cards.
            let Some(now) = &now else {
                return Ok(());
            };
            let mut sender = CardSender {
                condition: CardCondition::Replaces(read),
                ..CardSender::default()
            };
            sender.expand(&entity, now.clone());
            if sender.tags().all(|read| read.includes(now, &entity)) {
                preconditions = Preconditions::matching(&header_tag(now));
            }
        }
        if let Some(group) = group {
            preconditions.check_write(|| Ok(now.as_ref().map(header_tag)))?;
            return self.delete_group_card((id, &entity), group).await;
        }
        self.run(&id, CardCommand::DeleteCard, preconditions)
            .await?;
        Ok(())
    }
}

fn condition(preconditions: &Preconditions) -> CardCondition {
    if preconditions.if_none_match.is_some() {
        return CardCondition::Adds;
    }
    sent_tag(preconditions).map_or(CardCondition::Missing, CardCondition::Replaces)
}

fn no_card() -> ServiceError {
    ServiceError::NotFound("there is no card with this name".to_owned())
}

/// Returns the entity with the settings of the address book.
fn book_id() -> EntityId {
    EntityId::new(Collection::Contacts, BOOK_KEY).expect("a key of one byte is valid")
}
