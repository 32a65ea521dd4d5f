//! The record of imports in a contact: which cards it got, and the values of the last one. It is an
//! attribute, so it reaches every node with the contact, and stays with it in the trash.

use grapevine_crdt::raw::{Cell, Entity};
use serde::{Deserialize, Serialize};

use super::{card::CardIdentity, facts::Facts};
use crate::{
    fields::attributes::stored_field,
    identity::uid::{SUM_BYTES, first},
};

/// Maximum number of cards that a contact remembers.
const MAX_SOURCES: usize = 64;
const SOURCE_BYTES: usize = 2 * SUM_BYTES;

/// Cards that a contact was made from, the latest last. For each card: a hash of how it was read,
/// and the hash of its text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedCards(Vec<[u8; SOURCE_BYTES]>);

impl ImportedCards {
    /// Adds a card. It replaces another reading of the same text.
    pub fn add(&mut self, card: &CardIdentity) {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&card.text).update(&card.reading);
        let mut source = [0; SOURCE_BYTES];
        source[..SUM_BYTES].copy_from_slice(&first(&hasher.finalize()));
        source[SUM_BYTES..].copy_from_slice(&card.text);
        self.push(source);
    }

    /// Returns true if there is any card other than `card`.
    #[must_use]
    pub fn has_others(&self, card: &CardIdentity) -> bool {
        self.0.iter().any(|source| !source.ends_with(&card.text))
    }

    fn push(&mut self, source: [u8; SOURCE_BYTES]) {
        self.0
            .retain(|other| other[SUM_BYTES..] != source[SUM_BYTES..]);
        if self.0.len() == MAX_SOURCES {
            self.0.remove(0);
        }
        self.0.push(source);
    }
}

/// The stored form is the number of cards in one byte, the cards, and the facts. So its length is
/// odd. A record from a dump may have only the cards.
#[derive(Debug, Default)]
pub(crate) struct ImportRecord {
    cards: ImportedCards,
    /// The values of the last card; `None` if they are not known.
    pub(crate) facts: Option<Facts>,
}

impl ImportRecord {
    /// Reads `attribute`, also of a deleted contact. The cards of concurrent imports all count.
    pub(crate) fn read(entity: &Entity, attribute: &str) -> Self {
        let mut record = Self::default();
        let Some(field) = stored_field(entity, attribute) else {
            return record;
        };
        let cells = field.conflicts().iter().chain([field.winner()]);
        for bytes in cells.filter_map(Cell::bytes) {
            let parts = bytes.split_first().filter(|_| bytes.len() % 2 == 1);
            let parts = parts.and_then(|(count, rest)| {
                rest.split_at_checked(usize::from(*count) * SOURCE_BYTES)
            });
            for source in parts.map_or(bytes, |(cards, _)| cards).as_chunks().0 {
                record.cards.push(*source);
            }
            record.facts = parts.map(|(_, facts)| Facts::from_bytes(facts));
        }
        record
    }

    /// Returns the stored form after the import of `cards`, of which the last has `facts`.
    pub(crate) fn encode_with(mut self, cards: &ImportedCards, facts: &Facts) -> Vec<u8> {
        for source in &cards.0 {
            self.cards.push(*source);
        }
        let count = u8::try_from(self.cards.0.len()).expect("`MAX_SOURCES` fits into a byte");
        [&[count], self.cards.0.as_flattened(), facts.as_bytes()].concat()
    }

    /// Returns true if the last of `cards` was imported, and was read in the same way.
    pub(crate) fn has_last(&self, cards: &ImportedCards) -> bool {
        cards
            .0
            .last()
            .is_none_or(|last| self.cards.0.contains(last))
    }

    /// Returns true if the text of `card` was imported, in any charset and with any column map.
    pub(crate) fn has_text(&self, card: &CardIdentity) -> bool {
        self.cards
            .0
            .iter()
            .any(|source| source.ends_with(&card.text))
    }

    /// Like [`Self::has_text`], for the last import.
    pub(crate) fn ends_with(&self, card: &CardIdentity) -> bool {
        self.cards.0.as_flattened().ends_with(&card.text)
    }
}
