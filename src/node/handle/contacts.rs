//! The methods of the handle for the address book.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use grapevine_api::{Contact, ContactBody, Page};
use grapevine_contacts::{
    ContactCommand, ContactDraft, ContactReply, Contacts, ContactsRequest, contact_key,
};
use grapevine_model::{Collection, EntityId, FeatureName};
use grapevine_service::{MAX_PAGE_LIMIT, ServiceError, Session};

use super::{Handle, Result, decode, encode, id, optional};

impl Handle {
    /// Returns the contact `id`, if it exists.
    pub async fn contact(&self, id: &str) -> Result<Option<Contact>> {
        let contacts = self.address_book()?;
        let id = contact_id(id)?;
        optional(
            contacts
                .contact(&self.caller, &Session::default(), &id)
                .await,
        )
    }

    /// Lists the contacts that `search` finds, the best matches first. If it is empty, lists all
    /// contacts by name.
    pub async fn contacts(&self, search: &str, cursor: Option<String>) -> Result<Page<Contact>> {
        let contacts = self.address_book()?;
        let after = cursor.map(|text| URL_SAFE_NO_PAD.decode(text)).transpose();
        let request = ContactsRequest {
            search: search.to_owned(),
            after: after.map_err(|_| ServiceError::foreign_cursor())?,
            limit: MAX_PAGE_LIMIT,
            ..ContactsRequest::default()
        };
        let session = Session::default();
        let page = contacts
            .contacts(&self.caller, &session, request, encode)
            .await?;
        decode(grapevine_service::Page {
            items: page.items,
            next: page.next.map(|next| URL_SAFE_NO_PAD.encode(next)),
        })
    }

    /// Creates or replaces the contact `id`, and returns it as it is stored.
    pub async fn put_contact(&self, id: &str, body: ContactBody) -> Result<Contact> {
        self.address_book()?;
        let id = contact_id(id)?;
        let draft = Box::new(ContactDraft::new(Some(id.key()), body)?);
        let reply = self.write(id, ContactCommand::Put(draft)).await?;
        let Some(ContactReply::Contact { contact, .. }) = reply.into_feature() else {
            return Err(ServiceError::internal("the reply is not a contact"));
        };
        Ok(*contact)
    }

    /// Deletes the contact `id`, if it exists.
    pub async fn delete_contact(&self, id: &str) -> Result<()> {
        self.address_book()?;
        optional(self.write(contact_id(id)?, ContactCommand::Delete).await).map(drop)
    }

    /// Fails if this node or the owners of the partitions lack the feature.
    fn address_book(&self) -> Result<&Contacts> {
        let feature = FeatureName::Contacts;
        self.service.require_on_owners(feature)?;
        let missing = || ServiceError::missing_feature(feature.as_str());
        self.contacts.as_deref().ok_or_else(missing)
    }
}

fn contact_id(contact: &str) -> Result<EntityId> {
    id(Collection::Contacts, &contact_key(contact)?)
}
