//! The program that sends a card, and the version of the card that it had.
//!
//! A program that gets a tag in the response to its write does not fetch the card. Its copy then
//! keeps the old `X-GRAPEVINE-VERSION`, or has none. So the contact stores a *receipt* for each
//! program: the facts that it sent last. The next edit of the same copy is compared with them.
//!
//! Two simpler ways fail with vdirsyncer. Without an `ETag`, it takes its own write for a change on
//! the server. And `If-Match` does not name its base, because it resolves a conflict by sending its
//! old text with the newest tag.

use std::{borrow::Cow, collections::BTreeSet};

use grapevine_crdt::raw::{Dot, Entity, Field, FieldCell, FieldKey, LwwMapView, VersionVector};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use super::tag::{CardRead, CardTag, Fact, Facts, hash};
use crate::{
    editing::edits::WriteStamp,
    fields::{
        attributes::{AUTHORS, RECEIPT_PREFIX, TOUCHED, encode_value, is_contact, stored_field},
        membership::Membership,
    },
};

const FORMAT: u8 = 1;
/// The maximum number of receipts of one card. The oldest is deleted.
const MAX_RECEIPTS: usize = 8;
/// Programs that copy cards without reading them.
const COPYING: [&str; 2] = ["vdirsyncer", "pimsync"];
/// Programs that use `CATEGORIES`, and would show the card of a group as a person.
const WITHOUT_GROUP_CARDS: [&str; 2] = ["thunderbird", "evolution"];

/// An address book program on one device, as far as its requests tell it apart from others.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Program {
    /// The `User-Agent` in lower case and without digits, so that it survives an update.
    agent: String,
    /// The user name of its login.
    user: String,
    /// A digest of its access token; zero if it has none.
    token: [u8; 2],
    /// The id of the card that it sends, if that is written to another contact. Each such card has
    /// a receipt of its own.
    foreign_card: String,
}

impl Program {
    /// The program with this `User-Agent`, user name and digest of an access token.
    #[must_use]
    pub fn new(agent: &str, user: &str, token: [u8; 2]) -> Self {
        let agent = agent.chars().filter(|c| !c.is_ascii_digit());
        Self {
            agent: agent.collect::<String>().to_lowercase(),
            user: user.to_owned(),
            token,
            foreign_card: String::new(),
        }
    }

    /// Returns true if the program gets a card for each group. Otherwise it gets only the cards
    /// that a program has written.
    #[must_use]
    pub fn wants_group_cards(&self) -> bool {
        !self.is_among(&WITHOUT_GROUP_CARDS) && !self.copies_cards()
    }

    /// Returns the contact `entity` as the program gets it. `group_card` reads the card of a group.
    ///
    /// A program that copies cards takes each change of a card for an edit by somebody else. So a
    /// contact does not show it the groups whose cards it writes itself.
    pub fn view<'a, E>(
        &self,
        entity: &'a Entity,
        mut group_card: impl FnMut(String) -> Result<Option<Entity>, E>,
    ) -> Result<Cow<'a, Entity>, E> {
        if !self.copies_cards() || !is_contact(entity) {
            return Ok(Cow::Borrowed(entity));
        }
        let receipt = FieldKey::Attribute(self.receipt_attribute().into());
        // A change of a membership writes these too.
        let mut hidden = vec![AUTHORS.to_owned(), TOUCHED.to_owned()];
        for membership in Membership::read_all(entity) {
            if group_card(membership.group())?.is_some_and(|card| card.field(&receipt).is_some()) {
                hidden.push(membership.attribute);
            }
        }
        let mut view = entity.clone();
        view.retain(|key, _| {
            key.attribute()
                .is_none_or(|name| hidden.iter().all(|other| other != name))
        });
        Ok(if view.is_visible() {
            Cow::Owned(view)
        } else {
            Cow::Borrowed(entity)
        })
    }

    /// Returns true if the program returns every line that the person did not delete.
    pub(super) fn copies_cards(&self) -> bool {
        self.is_among(&COPYING)
    }

    /// Returns true if nothing tells the program apart from another one.
    pub(super) fn is_anonymous(&self) -> bool {
        self.agent.is_empty() && self.user.is_empty() && self.token == [0; 2]
    }

    fn is_among(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.agent.contains(name))
    }

    fn receipt_attribute(&self) -> String {
        let token = u16::from_be_bytes(self.token).to_string();
        let id = u32::from_be_bytes(hash(&[&self.agent, &self.user, &token, &self.foreign_card]));
        format!("{RECEIPT_PREFIX}{id:08x}")
    }
}

/// The precondition of a write.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub enum CardCondition {
    /// The program replaces the card with this tag.
    Replaces(CardTag),
    /// The program adds the card.
    Adds,
    /// There is none, or its tag is not from this cluster.
    #[default]
    Missing,
}

/// The writer of a card, and all that it says about the version that it edited.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct CardSender {
    /// The address book program that sent the card, known by its `User-Agent`, login and token.
    pub program: Program,
    /// The precondition says whether the program adds a card or replaces a certain version.
    pub condition: CardCondition,
    /// The tag in the text of the card.
    pub returned: Option<CardTag>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Receipt {
    /// A hash of the tag in the text of the card.
    returned: Option<Fact>,
    sent: CardTag,
}

impl Receipt {
    fn decode(field: &Field) -> Option<Self> {
        codec::decode_versioned(FORMAT, field.winner().bytes()?).ok()
    }
}

impl CardSender {
    /// Completes a precondition that has only a digest. The facts may be on the card that was sent,
    /// on the present card `now`, or in a receipt.
    pub fn expand(&mut self, entity: &Entity, now: CardTag) {
        if let CardCondition::Replaces(tag) = &mut self.condition {
            let receipts = entity.attributes(RECEIPT_PREFIX);
            let receipts = receipts.filter_map(|(_, field)| Receipt::decode(field));
            let known = [now, tag.unchanged_part(entity)]
                .into_iter()
                .chain(self.returned.clone());
            tag.expand(known.chain(receipts.map(|receipt| receipt.sent)));
        }
    }

    /// Returns what the program had read of the card `entity`.
    ///
    /// The tag in the text comes before the precondition, because a program that resolves conflicts
    /// itself sends the newest tag as the precondition of an older text.
    #[must_use]
    pub fn read(&self, entity: &Entity) -> CardRead {
        // Without the tag in the text, any other program may have fetched the card since.
        let is_attributable = self.returned.is_some() || self.program.copies_cards();
        let mut receipt = self.receipt(entity);
        // Without a precondition, only a newer tag in the text shows that the program has fetched.
        let is_last_copy = |(receipt, _): &mut (Receipt, Dot)| {
            matches!(self.condition, CardCondition::Missing)
                && !self.program.is_anonymous()
                && (self.returned.is_none() || receipt.returned == self.returned_hash())
        };
        if let Some((receipt, _)) = receipt.take_if(is_last_copy) {
            return CardRead::Version(receipt.sent);
        }
        let receipt = receipt
            .filter(|(receipt, _)| is_attributable && receipt.returned == self.returned_hash());
        let tag = match (&self.condition, &self.returned, receipt) {
            (CardCondition::Replaces(tag), Some(returned), _) if returned == tag => {
                returned.clone()
            }
            (CardCondition::Replaces(tag), _, Some((receipt, dot))) if tag.version.covers(dot) => {
                receipt.sent
            }
            (CardCondition::Adds, _, Some((receipt, _))) if !entity.is_visible() => receipt.sent,
            (CardCondition::Replaces(tag), _, Some(_)) if tag.digests.is_none() => tag.clone(),
            (CardCondition::Replaces(tag), None, _) | (_, Some(tag), _) => tag.clone(),
            (CardCondition::Adds, None, _) => return CardRead::Nothing,
            (CardCondition::Missing, None, _) => return CardRead::Unknown,
        };
        match self.condition {
            _ if tag.digests.is_none() && tag.version.is_of(entity) => CardRead::Version(tag),
            CardCondition::Adds => CardRead::Nothing,
            CardCondition::Replaces(_) | CardCondition::Missing => CardRead::Unknown,
        }
    }

    /// Returns the card that the program sent before, if it sends an edit of that card although its
    /// precondition is older: it got no response, or one without a tag. `facts` returns all facts
    /// on the card, and those that the program does not generate.
    pub(super) fn resent(
        &self,
        entity: &Entity,
        facts: impl FnOnce() -> [Facts; 2],
    ) -> Option<CardTag> {
        let (receipt, dot) = self.receipt(entity)?;
        if self.program.is_anonymous() || receipt.returned != self.returned_hash() {
            return None;
        }
        let last = receipt.sent;
        let is_resent = match &self.condition {
            CardCondition::Adds => !entity.is_visible() || last.version.is_empty(),
            // An edit may come from a second device with the same identity, and must not revert the
            // edit of the first. But no program sends a card without edits, unless it undoes one.
            CardCondition::Replaces(tag) if !tag.version.covers(dot) => {
                let [sent, typed] = facts();
                let mut retained = tag
                    .facts
                    .keys()
                    .filter(|fact| last.facts.contains_key(*fact));
                (self.returned.is_some() || last.version == tag.version)
                    && typed.keys().all(|fact| tag.facts.contains_key(fact))
                    && retained.all(|fact| sent.contains_key(fact))
            }
            CardCondition::Replaces(_) | CardCondition::Missing => false,
        };
        is_resent.then_some(last)
    }

    /// Prepares the write of the card `id` to another contact. That is like adding the card there.
    pub(super) fn redirect(&mut self, id: &str) {
        let named = self.tags().next().cloned();
        self.returned = named;
        self.condition = CardCondition::Adds;
        id.clone_into(&mut self.program.foreign_card);
    }

    /// Returns all tags that the program sent.
    pub fn tags(&self) -> impl Iterator<Item = &CardTag> {
        let condition = match &self.condition {
            CardCondition::Replaces(tag) => Some(tag),
            CardCondition::Adds | CardCondition::Missing => None,
        };
        self.returned.iter().chain(condition)
    }

    /// Returns the number of writes that the program had read and that `vector` does not have.
    #[must_use]
    pub fn lacking(&self, vector: &VersionVector) -> u64 {
        self.tags().map(|tag| tag.version.missing(vector)).sum()
    }

    /// Returns the card that the program sent last; an empty one if there is no receipt.
    pub(super) fn last_sent(&self, entity: &Entity) -> CardTag {
        let receipt = self.receipt(entity);
        receipt.map_or_default(|(receipt, _)| receipt.sent)
    }

    /// Adds the receipt for the card `sent` to the `cells` of a write.
    pub(super) fn add_receipt(
        &self,
        entity: &Entity,
        (read, mut sent): (&CardRead, CardTag),
        cells: &mut Vec<FieldCell>,
        stamp: WriteStamp<'_>,
    ) {
        if let CardRead::Version(read) = read {
            sent.version = read.version.clone();
            if cells.is_empty() && sent.has_same_content(read) {
                return;
            }
        }
        let returned = self.returned_hash();
        let receipt = Receipt { returned, sent };
        let is_stored = self
            .receipt(entity)
            .is_some_and(|(stored, _)| stored == receipt);
        let is_useless =
            matches!(self.condition, CardCondition::Missing) && self.program.is_anonymous();
        if is_useless || (cells.is_empty() && is_stored) {
            return;
        }
        let bytes = encode_value(FORMAT, &receipt);
        let own = self.program.receipt_attribute();
        let map = LwwMapView::new(entity);
        let mut new = map.set(&own, &bytes, stamp.dot, stamp.time);
        let others = entity.attributes(RECEIPT_PREFIX);
        let others: BTreeSet<_> = others
            .filter(|(name, field)| *name != own && field.winner().bytes().is_some())
            .map(|(name, field)| (field.winner().rank, name))
            .collect();
        for (_, oldest) in others.iter().rev().skip(MAX_RECEIPTS - 1) {
            new.extend(map.unset(oldest, stamp.dot, stamp.time));
        }
        cells.retain(|cell| new.iter().all(|other| other.field != cell.field));
        cells.extend(new);
    }

    fn receipt(&self, entity: &Entity) -> Option<(Receipt, Dot)> {
        let field = stored_field(entity, &self.program.receipt_attribute())?;
        Some((Receipt::decode(field)?, field.winner().dot))
    }

    fn returned_hash(&self) -> Option<Fact> {
        self.returned.as_ref().map(|tag| hash(&[&tag.to_text()]))
    }
}
