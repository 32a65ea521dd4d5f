//! The cards of one node.

use std::{borrow::Cow, ops::Deref, sync::Arc};

use grapevine_contacts::{
    cards::{ContactGroup, MAX_CARD_NAME_BYTES, Program, contact_of_card},
    commands::contact_id,
    search::load_group,
};
use grapevine_crdt::raw::Entity;
use grapevine_model::EntityId;
use grapevine_service::{
    Caller, DataView, Preconditions, Reply, Service, ServiceError, Session, Tag, Write,
};

use crate::command::CardCommand;

/// The cards of this node.
pub struct CardDav {
    pub(crate) service: Arc<Service>,
    /// Whether the edit of a program is merged if it had read an earlier version of the card.
    pub(crate) merges_cards: bool,
}

/// An address book program that was admitted. It has everything that it can ask of this node.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) service: Arc<Service>,
    /// See [`CardDav::new`].
    pub(crate) merges_cards: bool,
    pub(crate) caller: Caller,
    pub(crate) program: Program,
}

/// The result of the write of a card.
#[derive(Clone, Debug)]
pub(crate) struct CardWritten {
    /// True if the card did not exist before.
    pub is_new: bool,
    /// The tag of the stored card, if it says the same as the one that was sent.
    pub tag: Option<Tag>,
}

impl CardDav {
    /// The cards in `service`, which must have the feature [`FEATURE`](crate::FEATURE) and that of
    /// contacts. Without `merges_cards`, an edit of an earlier version of a card is refused.
    #[must_use]
    pub const fn new(service: Arc<Service>, merges_cards: bool) -> Self {
        Self {
            service,
            merges_cards,
        }
    }
}

impl Client {
    /// Returns a contact as the program gets it.
    pub(super) fn contact_view<'a>(
        &self,
        data: &DataView,
        entity: &'a Entity,
    ) -> Result<Cow<'a, Entity>, ServiceError> {
        if !self.merges_cards {
            // Strict preconditions need the same tags for everybody.
            return Ok(Cow::Borrowed(entity));
        }
        let group_card = |group| Ok(data.entity(&contact_id(group)?)?);
        self.program.view(entity, group_card)
    }

    /// Runs `command` on the entity `id`. Programs have no sessions.
    pub(super) async fn run(
        &self,
        id: &EntityId,
        command: CardCommand,
        preconditions: Preconditions,
    ) -> Result<Reply, ServiceError> {
        let mut write = Write::new(id.clone(), command);
        write.preconditions = preconditions;
        Ok(self
            .writes
            .write(&self.caller, Session::default(), write)
            .await?
            .0)
    }

    /// Returns the entity `id`, and its group if it stands for one.
    pub(super) async fn read_group(
        &self,
        id: &EntityId,
    ) -> Result<(Entity, Option<ContactGroup>), ServiceError> {
        let (data, entity) = self.reads.view_entity(id).await?;
        let group = data.resolve(|| Ok(load_group(&data, id.key(), &entity)?));
        let group = group.await?;
        Ok((entity, group))
    }
}

impl Deref for Client {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.service
    }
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
