//! The card of a contact or of a group, as a program gets it.

use std::{borrow::Cow, cell::OnceCell, collections::BTreeSet};

use grapevine_contacts::{
    CardVersion,
    cards::{CardTag, ContactGroup, has_own_card, served_card, uid_of_card},
    commands::contact_id,
    search::load_group,
};
use grapevine_crdt::raw::Entity;
use grapevine_service::{DataView, ServiceError, Tag};

use crate::{command::header_tag, service::Client};

/// The card of a contact or of a group.
pub(crate) struct ServedCard<'a> {
    data: &'a DataView,
    id: &'a str,
    entity: Cow<'a, Entity>,
    /// The group, if it is the card of one.
    group: Option<ContactGroup>,
    tag: OnceCell<CardTag>,
}

impl<'a> ServedCard<'a> {
    /// Reads the card `id`; `None` if there is none.
    pub(crate) fn read(
        data: &'a DataView,
        client: &Client,
        id: &'a str,
        entity: &'a Entity,
    ) -> Result<Option<Self>, ServiceError> {
        let caller = &client.caller;
        let mut group = load_group(data, id, entity)?;
        if let Some(group) = group.as_mut().filter(|_| caller.scope().is_limited()) {
            let may_see =
                |id: &String| contact_id(id.clone()).is_ok_and(|id| caller.rights().may_see(&id));
            group.members.retain(may_see);
        }
        let entity = client.contact_view(data, entity)?;
        let has_members = group
            .as_ref()
            .is_some_and(|group| !group.members.is_empty());
        Ok((has_members || has_own_card(&entity)).then(|| Self {
            data,
            id,
            entity,
            group,
            tag: OnceCell::new(),
        }))
    }

    fn card_tag(&self) -> &CardTag {
        self.tag.get_or_init(|| match &self.group {
            Some(group) => group.tag(&self.entity),
            None => CardTag::from_entity(&self.entity),
        })
    }

    /// Returns the tag, which names this version of the card on every node.
    pub(crate) fn tag(&self) -> Tag {
        header_tag(self.card_tag())
    }

    /// Returns the card as text.
    pub(crate) fn text(&self, version: CardVersion) -> String {
        let id = self.id;
        let entity = &*self.entity;
        let tag = self.card_tag();
        match &self.group {
            Some(group) => group.card((id, entity), &self.uids(&group.members), tag, version),
            None => served_card(id, entity, tag, version).unwrap_or_default(),
        }
    }

    /// Returns the `UID`s of members. A member that cannot be read is left out, so call
    /// [`DataView::check`] afterwards.
    fn uids(&self, members: &BTreeSet<String>) -> Vec<String> {
        let uid = |member: &String| {
            let entity = self.data.entity(&contact_id(member.clone()).ok()?);
            Some(uid_of_card(member, &entity.ok()??))
        };
        let uids = || members.iter().filter_map(uid).collect();
        let complete = self.data.read_ahead(members.len(), uids);
        complete.ok().flatten().unwrap_or_else(uids)
    }
}
