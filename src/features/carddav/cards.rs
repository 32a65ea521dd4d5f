//! The address book for programs that synchronize it as cards.

use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId, PartitionId, PartitionSet, Role, Since};
use grapevine_store::Snapshot;

use grapevine_contacts::{
    CardVersion, ContactReply,
    cards::{
        BOOK_KEY, CardCondition, CardSender, CardTag, CardWrite, Program, SentCard, SentGroup,
        book_name, card_name, has_uid, is_group_card,
    },
    commands::contact_id,
    identity::id_of_uid,
    read_contact,
    search::{contact_with_id, contact_with_uid},
};
use grapevine_service::{
    Caller, DataView, Filter, Preconditions, ServiceError, Session, Tag, Write, access::Principal,
};

use crate::{
    CardDav, CardWritten, ServedCard,
    command::{CardCommand, CardOperation, header_tag, sent_tag},
    served_card::view,
    service::card_id,
};

/// What a program sees of the address book as a whole.
#[derive(Clone, Debug)]
pub struct AddressBook {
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

impl CardDav {
    /// Returns what a program sees of the address book as a whole.
    pub async fn card_book(&self, caller: &Caller) -> Result<AddressBook, ServiceError> {
        caller.require(Role::Read)?;
        caller.narrow(Collection::Contacts, "")?;
        // With a layout, the vectors and the name arrive in one round of calls.
        let id = book_id();
        let all = Filter::default().selection(caller, false);
        let current = self.prepare_changes(caller, None, (PartitionSet::USER, &all));
        let ((), (_, book)) = tokio::try_join!(current, self.view_entity(&id))?;
        let (view, position) = self.checkpoints().now().await?;
        let digests = PartitionId::user_partitions().map(|id| view.state.partition(id).digest);
        let state = digests.fold(0, u128::wrapping_add);
        let name = book_name(&book);
        let (holder, may_write) = match caller.principal() {
            Principal::Open | Principal::Owner => (String::new(), true),
            Principal::By(grant) => (grant.name().to_owned(), grant.role() >= Role::Write),
        };
        Ok(AddressBook {
            name: name.unwrap_or_else(|| "Contacts".to_owned()),
            holder,
            may_write,
            is_unlimited: caller.check_all(Collection::Contacts, "").is_ok(),
            state: format!("{state:032x}"),
            position: Since::Position(position).to_text(),
        })
    }

    /// Returns the card `name` with its tag.
    pub async fn card(
        &self,
        caller: &Caller,
        program: &Program,
        name: &str,
        version: CardVersion,
    ) -> Result<(Tag, String), ServiceError> {
        caller.require(Role::Read)?;
        let id = card_id(name)?;
        caller.check(&id)?;
        let (data, entity) = self.view_entity(&id).await?;
        let client = (caller, &self.viewer(program));
        data.resolve(|| {
            let card = ServedCard::read(&data, client, id.key(), &entity)?.ok_or_else(no_card)?;
            Ok((card.tag(), card.text(version)))
        })
        .await
    }

    /// Gives the address book a name, or takes it away.
    pub async fn name_card_book(
        &self,
        caller: &Caller,
        name: Option<String>,
    ) -> Result<(), ServiceError> {
        caller.check_all(Collection::Contacts, "")?;
        let write = Write::new(book_id(), CardCommand::NameBook(name));
        self.write(caller, Session::default(), write).await?;
        Ok(())
    }

    /// Adds or replaces the card `name`.
    ///
    /// If the program had read an earlier version, what it changed since is merged, on any node.
    pub async fn put_card(
        &self,
        caller: &Caller,
        (name, card): (&str, &[u8]),
        program: Program,
        preconditions: Preconditions,
    ) -> Result<CardWritten, ServiceError> {
        let id = card_id(name)?;
        caller.check(&id)?;
        let sender = |returned: Option<&CardTag>| CardSender {
            program: program.clone(),
            condition: condition(&preconditions),
            returned: returned.cloned(),
        };
        let group = if let Some(group) = SentGroup::read(card) {
            group
        } else {
            let sent = SentCard::read(card)?;
            if !self.is_group(&id).await? {
                let write = CardWrite {
                    name: Some(name.to_owned()),
                    sender: sender(sent.tag()),
                    sent,
                    foreign_read: None,
                };
                return self
                    .put_contact_card(caller, id, write, preconditions)
                    .await;
            }
            SentGroup::from_person(&sent)
        };
        let sender = sender(group.tag.as_ref());
        self.wait_for_read(caller, &id, &sender).await;
        self.put_group_card(caller, (id, name), (group, sender), &preconditions)
            .await
    }

    async fn is_group(&self, id: &EntityId) -> Result<bool, ServiceError> {
        let (entity, group) = self.read_group(id).await?;
        Ok(is_group_card(&entity) || group.is_some())
    }

    /// Waits for the version that the program had read, which may still be on its way to this node.
    /// If it does not arrive, the program's own edit may be shown as a conflict.
    async fn wait_for_read(&self, caller: &Caller, id: &EntityId, sender: &CardSender) {
        if self.is_sharded() {
            // The replica waits.
            return;
        }
        let lacking = |snapshot: &Snapshot| {
            let vector = &snapshot.state().partition(id.partition()).vector;
            sender.tags().map(|tag| tag.version().lacking(vector)).sum()
        };
        let _not_here = self.wait_until(caller, lacking).await;
    }

    async fn put_contact_card(
        &self,
        caller: &Caller,
        named: EntityId,
        write: CardWrite,
        preconditions: Preconditions,
    ) -> Result<CardWritten, ServiceError> {
        self.wait_for_read(caller, &named, &write.sender).await;
        let (data, entity) = self.view_entity(&named).await?;
        let viewer = self.viewer(&write.sender.program);
        let target = data.resolve(|| {
            let mut write = write.clone();
            let now = CardTag::from_entity(&*view(&data, &viewer, &entity)?);
            write.sender.expand(&entity, now);
            Ok((self.card_target(&data, caller, &named, &mut write)?, write))
        });
        let (id, mut write) = target.await?;
        drop(data);
        let put = async |write: &CardWrite| {
            let operation = CardOperation::Put(Box::new(write.clone()), self.merges_cards);
            let write = Write {
                preconditions: preconditions.clone(),
                ..Write::new(id.clone(), CardCommand::Card(operation))
            };
            self.write(caller, Session::default(), write).await
        };
        let (reply, _session) = match put(&write).await {
            Err(ServiceError::TooLarge { .. }) if write.sent.omit_photo() => put(&write).await?,
            written => written?,
        };
        let is_new = reply.as_feature() == Some(&ContactReply::Card { is_new: true });
        let data = self.view()?;
        let tag = data.resolve(|| {
            let stored = data.entity(&id)?.unwrap_or_default();
            Ok(write
                .sent
                .tag_if_stored(id.key(), &*view(&data, &viewer, &stored)?))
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
        caller: &Caller,
        named: &EntityId,
        write: &mut CardWrite,
    ) -> Result<EntityId, ServiceError> {
        let entity = data.entity(named)?.unwrap_or_default();
        let uid = write.sent.uid();
        let new_uid = uid.filter(|uid| !has_uid(named.key(), &entity, uid));
        let was_read = write.sender.tags().next().is_some() || !entity.is_empty();
        let merged_into = contact_with_id(data, named.key())?.map(contact_id);
        let merged_into = merged_into.transpose()?.filter(|id| id != named);
        if let Some(id) =
            merged_into.filter(|id| self.merges_cards && was_read && caller.may_see(id))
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
            caller.check_all(Collection::Contacts, "")?;
        }
        let owner = uid.map(|uid| contact_with_uid(data, uid));
        let owner = owner.transpose()?.flatten().filter(|id| id != named.key());
        if let Some(owner) = owner.as_ref().filter(|_| !self.merges_cards) {
            let id = contact_id(owner.clone())?;
            caller.check(&id)?;
            let name = card_name(owner, &data.entity(&id)?.unwrap_or_default());
            return Err(ServiceError::conflict(
                Some(&name),
                "another card of the address book has this UID",
            ));
        }
        let is_described = |id: &str, entity: &Entity| {
            read_contact(id, entity).is_some_and(|contact| write.sent.describes(&contact))
        };
        let other = if entity.is_visible() {
            // Some programs change the `UID` of a card that they edit.
            let is_edit =
                write.sender.tags().next().is_some() || is_described(named.key(), &entity);
            let uid = new_uid.filter(|_| self.merges_cards && !is_edit);
            uid.map(|uid| owner.unwrap_or_else(|| id_of_uid(uid)))
        } else {
            owner
        };
        let Some(other) = other.map(contact_id).transpose()? else {
            return Ok(named.clone());
        };
        let stored = data.entity(&other)?.unwrap_or_default();
        if entity.is_visible() || (caller.may_see(&other) && is_described(other.key(), &stored)) {
            write.redirect(named.key(), &entity);
            return Ok(other);
        }
        // The card was copied to make one for another person.
        write.sent.omit_uid();
        Ok(named.clone())
    }

    /// Deletes the contact or the group of the card `name`.
    pub async fn delete_card(
        &self,
        caller: &Caller,
        name: &str,
        mut preconditions: Preconditions,
    ) -> Result<(), ServiceError> {
        let id = card_id(name)?;
        caller.check(&id)?;
        caller.require(Role::Write)?;
        let (entity, group) = self.read_group(&id).await?;
        if group.is_some() || !entity.is_visible() {
            // An earlier attempt may have deleted the card, and changed the members of its group.
            self.confirm_later(caller, PartitionSet::USER)?;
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
            return self.delete_group_card(caller, (id, &entity), group).await;
        }
        let write = Write {
            id,
            command: CardCommand::DeleteCard.into(),
            preconditions,
        };
        self.write(caller, Session::default(), write).await?;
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
