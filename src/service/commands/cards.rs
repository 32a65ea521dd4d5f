//! Changes of contacts by address book programs, which send whole cards.

use grapevine_contacts::{
    Change, Region,
    cards::{CardRead, CardTag, SentCard, SentGroup, has_uid, put_card, put_group_card},
};
use grapevine_crdt::{Entity, FieldCell};
use grapevine_model::EntityId;
use grapevine_store::Edit;

use super::{Reply, contacts::stamp};
use crate::{Preconditions, ServiceError, Tag, Tags};

/// Adds or replaces a card.
#[derive(Debug)]
pub struct PutCard {
    /// The name of the card.
    pub(crate) name: String,
    /// The card.
    pub(crate) sent: SentCard,
    /// Whether an edit of an earlier version is merged. Otherwise it is refused, as RFC 9110 says.
    pub(crate) merges: bool,
}

impl PutCard {
    pub(super) fn run(
        &self,
        id: &EntityId,
        edit: &Edit<'_>,
        preconditions: &Preconditions,
        region: Option<Region>,
    ) -> Result<(Vec<FieldCell>, Reply), ServiceError> {
        let read = self.read(id, edit.entity, preconditions)?;
        let card = (id.key(), self.name.as_str());
        let (cells, change) = put_card(card, edit.entity, &self.sent, &read, stamp(edit, region));
        let is_new = change == Change::Created;
        Ok((cells, Reply::Card { is_new }))
    }

    /// Returns what the program had read of the card, or the reason why it must not write it.
    fn read(
        &self,
        id: &EntityId,
        entity: &Entity,
        preconditions: &Preconditions,
    ) -> Result<CardRead, ServiceError> {
        let is_other = |uid| entity.is_visible() && !has_uid(id.key(), entity, uid);
        let is_other = self.sent.uid().is_some_and(is_other);
        if !self.merges || is_other {
            preconditions.check_write(|| Ok(card_tag(entity)))?;
        }
        if is_other {
            let detail = "another contact has this card; its UID must not change";
            return Err(ServiceError::conflict(Some("UID"), detail));
        }
        if preconditions.if_none_match.is_some() {
            return Ok(CardRead::Nothing);
        }
        let tag = self.tag(preconditions);
        let tag = tag.filter(|tag| tag.version().is_of(entity));
        Ok(tag.map_or(CardRead::Unknown, CardRead::Version))
    }

    /// Returns the tag that the program sent. The one in the card comes first, because it belongs
    /// to the text from which the program made the card. A program that resolves conflicts itself
    /// sends the newest one as the precondition.
    pub(crate) fn tag(&self, preconditions: &Preconditions) -> Option<CardTag> {
        let own = self.sent.tag().cloned();
        own.or_else(|| sent_tag(preconditions))
    }
}

/// The card of a group, without its members.
#[derive(Debug)]
pub struct PutGroupCard {
    /// The name of the card.
    pub(crate) name: String,
    /// The group.
    pub(crate) group: SentGroup,
    /// The `UID`s of members that no contact has yet.
    pub(crate) awaited: Vec<String>,
}

impl PutGroupCard {
    pub(super) fn run(
        &self,
        id: &EntityId,
        edit: &Edit<'_>,
        region: Option<Region>,
    ) -> (Vec<FieldCell>, Reply) {
        let card = (id.key(), self.name.as_str());
        let stamp = stamp(edit, region);
        let (cells, change) = put_group_card(card, edit.entity, &self.group, &self.awaited, stamp);
        let is_new = change == Change::Created;
        (cells, Reply::Card { is_new })
    }
}

/// Returns the tag of a card in a precondition.
pub(crate) fn sent_tag(preconditions: &Preconditions) -> Option<CardTag> {
    let tags = match &preconditions.if_match {
        Some(Tags::Listed(tags)) => tags.as_slice(),
        Some(Tags::Any) | None => &[],
    };
    let mut tags = tags.iter();
    tags.find_map(|tag| CardTag::from_text(&tag.text))
}

/// Returns the tag of the card that `entity` shows, if it shows one.
pub(super) fn card_tag(entity: &Entity) -> Option<Tag> {
    let tag = || Tag::new(CardTag::from_entity(entity).to_text());
    entity.is_visible().then(tag)
}
