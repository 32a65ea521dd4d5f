//! The address book for programs that synchronize it as cards.

use grapevine_contacts::{
    CardVersion,
    cards::{
        BOOK_KEY, MAX_CARD_NAME_BYTES, SentCard, SentGroup, book_name, contact_of_card,
        group_of_card, has_uid,
    },
};
use grapevine_model::{Collection, EntityId, PartitionId, Role, Since};
use grapevine_store::Snapshot;

use crate::{
    Caller, ContactCommand, Preconditions, Reply, ServedCard, Service, ServiceError, Session, Tag,
    Write, access::Principal, address_book::group_cards::contact_id, commands::PutCard,
    search::contact_with_uid,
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
    /// A text that changes with the data. It is the same on all nodes that hold the same.
    pub state: String,
    /// The position of a client that has read everything.
    pub position: String,
}

impl Service {
    /// Returns what a program sees of the address book as a whole.
    pub async fn card_book(&self, caller: &Caller) -> Result<AddressBook, ServiceError> {
        caller.require(Role::Read)?;
        caller.narrow(Collection::Contacts, "")?;
        let (snapshot, position) = self.checkpoints.now().await?;
        let digests =
            PartitionId::user_partitions().map(|id| snapshot.state().partition(id).digest);
        let state = digests.fold(0, u128::wrapping_add);
        let name = snapshot.entity(&book_id())?.as_ref().and_then(book_name);
        let (holder, may_write) = match caller.principal() {
            Principal::Open | Principal::Owner => (String::new(), true),
            Principal::By(grant) => (grant.name().to_owned(), grant.role() >= Role::Write),
        };
        Ok(AddressBook {
            name: name.unwrap_or_else(|| "Contacts".to_owned()),
            holder,
            may_write,
            state: format!("{state:032x}"),
            position: Since::Position(position).to_text(),
        })
    }

    /// Returns the card `name` with its tag.
    pub async fn card(
        &self,
        caller: &Caller,
        name: &str,
        version: CardVersion,
    ) -> Result<(Tag, String), ServiceError> {
        let reader = self.read(caller, &Session::default()).await?;
        let id = card_id(name)?;
        let entity = reader.entity(&id)?;
        if !entity.is_visible() {
            return Err(ServiceError::NotFound(
                "there is no card with this name".to_owned(),
            ));
        }
        let card = ServedCard::read(&reader.snapshot, caller, id.key(), &entity)?;
        Ok((card.tag(), card.text(version)))
    }

    /// Gives the address book a name, or takes it away.
    pub async fn name_card_book(
        &self,
        caller: &Caller,
        name: Option<String>,
    ) -> Result<(), ServiceError> {
        caller.check_all(Collection::Contacts, "")?;
        let write = Write {
            id: book_id(),
            command: ContactCommand::NameBook(name).into(),
            preconditions: Preconditions::default(),
        };
        self.write(caller, Session::default(), write).await?;
        Ok(())
    }

    /// Adds or replaces the card `name`. Returns true if it is new.
    ///
    /// If the program had read an earlier version, what it changed since is merged, on any node.
    pub async fn put_card(
        &self,
        caller: &Caller,
        name: &str,
        card: &[u8],
        preconditions: Preconditions,
    ) -> Result<bool, ServiceError> {
        let id = card_id(name)?;
        caller.check(&id)?;
        if let Some(group) = SentGroup::read(card) {
            let put = self.put_group_card(caller, (id, name), group, preconditions);
            return put.await;
        }
        let put = PutCard {
            name: name.to_owned(),
            sent: SentCard::read(card)?,
            merges: self.merges_cards,
        };
        if let Some(uid) = put.sent.uid()
            && caller.limit().is_some()
            && !has_uid(
                id.key(),
                &self.store.snapshot().entity(&id)?.unwrap_or_default(),
                uid,
            )
        {
            // A new `UID` is a second name of the contact, which no prefix limits.
            caller.check_all(Collection::Contacts, "")?;
        }
        if let Some(uid) = put.sent.uid()
            && let Some(other) = contact_with_uid(&*self.store.snapshot(), uid)?
            && other != id.key()
        {
            let detail = "another card of the address book has this UID";
            return Err(ServiceError::conflict(Some("UID"), detail));
        }
        // The version that the program had read may still be on its way to this node. If it does
        // not arrive, the program's own edit may be shown as a conflict.
        let read = put.tag(&preconditions).unwrap_or_default();
        let lacking = |snapshot: &Snapshot| {
            let partition = snapshot.state().partition(id.partition());
            read.version().lacking(&partition.vector)
        };
        let _not_here = self.wait_until(caller, lacking).await;
        let (contact, uid) = (id.key().to_owned(), put.sent.uid().map(str::to_owned));
        let write = Write {
            id,
            command: ContactCommand::PutCard(Box::new(put)).into(),
            preconditions,
        };
        let (reply, _session) = self.write(caller, Session::default(), write).await?;
        let is_new = reply == Reply::Card { is_new: true };
        if let (true, Some(uid)) = (is_new, uid) {
            self.join_groups(caller, &contact, &uid).await?;
        }
        Ok(is_new)
    }

    /// Deletes the contact of the card `name`.
    pub async fn delete_card(
        &self,
        caller: &Caller,
        name: &str,
        preconditions: Preconditions,
    ) -> Result<(), ServiceError> {
        let id = card_id(name)?;
        caller.check(&id)?;
        let entity = self.store.snapshot().entity(&id)?;
        if let Some(entity) = entity.filter(|entity| group_of_card(entity).is_some()) {
            return self
                .delete_group_card(caller, id, &entity, preconditions)
                .await;
        }
        let write = Write {
            id,
            command: ContactCommand::DeleteCard.into(),
            preconditions,
        };
        self.write(caller, Session::default(), write).await?;
        Ok(())
    }
}

/// Returns the entity with the settings of the address book.
fn book_id() -> EntityId {
    EntityId::new(Collection::Contacts, BOOK_KEY).expect("a key of one byte is valid")
}

/// Returns the contact of the card `name`.
pub(crate) fn card_id(name: &str) -> Result<EntityId, ServiceError> {
    let id = contact_of_card(name).ok_or_else(|| {
        let detail = format!(
            "a card needs a name of 1 to {MAX_CARD_NAME_BYTES} bytes without control characters"
        );
        ServiceError::malformed("path", detail)
    })?;
    contact_id(id)
}
