//! Reads of contacts, their photos and histories.

use grapevine_api::{CardData, ContactChange};
use grapevine_contacts_model::{
    Contact, PhotoContent, card_data, history::field_changes, photo, read_contact,
};
use grapevine_crdt::raw::Timestamp;
use grapevine_model::{EntityId, rfc3339};
use grapevine_service::{Caller, NodeNames, Page, PageBuilder, PageRequest, ServiceError, Session};
use grapevine_store::read_history;

use crate::{
    Contacts,
    commands::{no_contact, no_photo},
    service::page_item,
};

impl Contacts {
    /// Returns the contact `id`, or [`ServiceError::NotFound`] if it does not exist.
    pub async fn contact(
        &self,
        caller: &Caller,
        session: &Session,
        id: &EntityId,
    ) -> Result<Contact, ServiceError> {
        let entity = self
            .reads
            .read_entity(caller, session, id)
            .await?
            .entity(id)?;
        read_contact(id.key(), &entity).ok_or_else(no_contact)
    }

    /// Returns the data of a contact's card that no field holds.
    pub async fn card_data(
        &self,
        caller: &Caller,
        session: &Session,
        id: &EntityId,
    ) -> Result<CardData, ServiceError> {
        let entity = self
            .reads
            .read_entity(caller, session, id)
            .await?
            .entity(id)?;
        read_contact(id.key(), &entity).ok_or_else(no_contact)?;
        Ok(card_data::read(&entity))
    }

    /// Returns the photo of a contact.
    pub async fn photo(
        &self,
        caller: &Caller,
        session: &Session,
        id: &EntityId,
    ) -> Result<PhotoContent, ServiceError> {
        let entity = self
            .reads
            .read_entity(caller, session, id)
            .await?
            .entity(id)?;
        if !entity.is_visible() {
            return Err(no_contact());
        }
        photo::content(&entity).ok_or_else(no_photo)
    }

    /// Lists the changes of a contact that this node remembers, the newest first.
    pub async fn contact_history(
        &self,
        caller: &Caller,
        session: &Session,
        id: EntityId,
        request: PageRequest,
    ) -> Result<Page, ServiceError> {
        let before = request.after.as_deref().map(str::parse).transpose();
        let before = before.map_err(|_not_a_time| ServiceError::foreign_cursor())?;
        let before = before.map(Timestamp::from_u64);
        let reader = self.reads.read_entity(caller, session, &id).await?;
        let names = NodeNames::read(&self.local, caller).await?;
        let now = Timestamp::from_unix_ms(reader.now_ms);
        let forgotten = self.local.store.history_limits().forgotten_before(now);
        let audited = caller.audit().begin_read("history").with_entity(&id);
        let page = caller.long_read(move || {
            let entity = reader.unaudited_entity(&id)?;
            let mut versions = read_history(&reader.view, &id)?;
            versions.retain(|(at, _)| *at >= forgotten);
            if versions.is_empty() && !entity.is_visible() {
                return Err(no_contact());
            }
            let changes = field_changes(&entity, versions.iter().map(|(_, version)| version));
            let mut page = PageBuilder::new(request.limit);
            for ((at, version), fields) in versions.iter().zip(changes) {
                if before.is_some_and(|before| *at >= before) {
                    continue;
                }
                let change = ContactChange {
                    at: rfc3339(*at),
                    replica: version.by.to_string(),
                    node: names.get(version.by),
                    author: version.author.clone(),
                    change: version.kind(),
                    fields,
                };
                let cursor = at.as_u64().to_string();
                if page.take(&cursor, || page_item(&change)).is_break() {
                    break;
                }
            }
            page.finish()
        });
        audited.record_page(page.await)
    }
}
