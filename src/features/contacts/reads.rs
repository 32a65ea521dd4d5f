//! Reads of contacts, their photos, conflicts and histories.

use std::ops::ControlFlow;

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use grapevine_api::{CardData, Conflict, ContactChange, FieldVersion};
use grapevine_contacts_model::{
    Contact, PhotoContent, Version, card_data,
    conflicts::{self, ConflictPosition},
    history::field_changes,
    photo, read_contact,
};
use grapevine_crdt::raw::{Entity, Timestamp};
use grapevine_model::{Collection, EntityId, rfc3339};
use grapevine_service::{Caller, Page, PageBuilder, PageRequest, ServiceError, Session, long_read};
use grapevine_store::read_history;
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use crate::{
    Contacts,
    commands::{no_contact, no_photo},
    node_names::NodeNames,
    service::page_item,
};

impl Contacts {
    /// Returns a contact.
    pub async fn contact(
        &self,
        caller: &Caller,
        session: &Session,
        id: &EntityId,
    ) -> Result<Contact, ServiceError> {
        let entity = self.read_entity(caller, session, id).await?.entity(id)?;
        read_contact(id.key(), &entity).ok_or_else(no_contact)
    }

    /// Returns the data of a contact's card that no field holds.
    pub async fn card_data(
        &self,
        caller: &Caller,
        session: &Session,
        id: &EntityId,
    ) -> Result<CardData, ServiceError> {
        let entity = self.read_entity(caller, session, id).await?.entity(id)?;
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
        let entity = self.read_entity(caller, session, id).await?.entity(id)?;
        if !entity.is_visible() {
            return Err(no_contact());
        }
        photo::content(&entity).ok_or_else(no_photo)
    }

    /// Lists the conflicts of a contact, or of all contacts in the order of their ids.
    pub async fn conflicts(
        &self,
        caller: &Caller,
        session: &Session,
        contact: Option<EntityId>,
        request: PageRequest,
    ) -> Result<Page, ServiceError> {
        let after = request.after.as_deref().map(ConflictCursor::from_text);
        let after = after.transpose()?;
        let reader = match &contact {
            Some(id) => self.read_entity(caller, session, id).await?,
            None => self.read(caller, session).await?,
        };
        let names = NodeNames::read(self).await?;
        let mut page = PageBuilder::new(request.limit);
        long_read(move || {
            let within = after
                .as_ref()
                .and_then(|after| Some((&after.contact, after.within.as_ref()?)));
            let mut add = |id: &EntityId, entity: &Entity| {
                for conflict in conflicts::conflicts(entity) {
                    if within.is_some_and(|(contact, position)| {
                        contact == id.key() && conflict.position <= *position
                    }) {
                        continue;
                    }
                    let cursor = ConflictCursor::text(id, Some(conflict.position.clone()));
                    page.take(&cursor, || {
                        page_item(&conflict_to_api(id, conflict, &names))
                    })?;
                }
                // Counts the contact itself as read, also if it has no conflict.
                page.take(&ConflictCursor::text(id, None), || Ok(None))
            };
            if let Some(id) = contact {
                let entity = reader.entity(&id)?;
                if !entity.is_visible() {
                    return Err(no_contact());
                }
                let _complete = add(&id, &entity);
                return page.finish();
            }
            reader.caller.check_all(Collection::Contacts, "")?;
            let mut flow = ControlFlow::Continue(());
            if let Some((contact, _)) = within {
                // The previous page ended within this contact.
                let id = EntityId::new(Collection::Contacts, contact.clone());
                let id = id.map_err(|error| ServiceError::key("cursor", error))?;
                flow = add(&id, &reader.entity(&id)?);
            }
            if flow.is_continue() {
                let after = after.as_ref().map(|after| after.contact.as_str());
                let visit = &mut |id: EntityId, entity: Entity| add(&id, &entity);
                reader
                    .view
                    .list_conflicting(Collection::Contacts, after, visit)?;
            }
            page.finish()
        })
        .await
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
        let reader = self.read_entity(caller, session, &id).await?;
        let names = NodeNames::read(self).await?;
        let now = Timestamp::from_unix_ms(reader.now_ms);
        let forgotten = self.store().history_limits().forgotten_before(now);
        long_read(move || {
            let entity = reader.entity(&id)?;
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
        })
        .await
    }
}

/// The end of a page of conflicts: after a conflict of a contact, or after all of them.
#[derive(Debug, Serialize, Deserialize)]
struct ConflictCursor {
    contact: String,
    within: Option<ConflictPosition>,
}

impl ConflictCursor {
    fn text(contact: &EntityId, within: Option<ConflictPosition>) -> String {
        let contact = contact.key().to_owned();
        let bytes = codec::encode(&Self { contact, within });
        BASE64_URL_SAFE_NO_PAD
            .encode(bytes.expect("a place is far smaller than the limit of the codec"))
    }

    fn from_text(text: &str) -> Result<Self, ServiceError> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok();
        bytes
            .and_then(|bytes| codec::decode(&bytes).ok())
            .ok_or_else(ServiceError::foreign_cursor)
    }
}

fn conflict_to_api(id: &EntityId, conflict: conflicts::Conflict, names: &NodeNames) -> Conflict {
    let to_api = |version: Version| FieldVersion {
        value: version.value,
        deleted: version.deleted,
        replica: version.replica.to_string(),
        node: names.get(version.replica),
        author: version.author,
        at: rfc3339(version.at),
    };
    Conflict {
        id: conflict.id,
        contact: id.key().to_owned(),
        field: conflict.field,
        element: conflict.element,
        lost: to_api(conflict.lost),
        shown: to_api(conflict.winner),
    }
}
