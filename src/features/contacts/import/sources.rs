//! Compares a card with the other cards of its file.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_contacts_model::{Card, ImportedCards, RejectedCard, vcard::edit::CardOwner};
use grapevine_model::short_hash;

/// The cards of one import so far. The keys are hashes of contact ids.
#[derive(Default)]
pub(super) struct Sources {
    cards: BTreeMap<u128, ImportedCards>,
    /// The number of further rows that differ from that of a contact only in their id.
    repetitions: BTreeMap<u128, u64>,
}

impl Sources {
    /// Adds `card`, and returns all cards that `owner` got.
    pub(super) fn add(&mut self, owner: &CardOwner, card: &Card) -> ImportedCards {
        let id = owner.card_id();
        let cards = self.cards.entry(short_hash(id.as_bytes())).or_default();
        cards.add(&card.identity);
        cards.clone()
    }

    /// Returns true if the contact `id` got a card other than `card`.
    pub(super) fn has_others(&self, id: &str, card: &Card) -> bool {
        let cards = self.cards.get(&short_hash(id.as_bytes()));
        cards.is_some_and(|cards| cards.has_others(&card.identity))
    }

    /// Rows with different numbers are different people, even if all other cells are equal.
    pub(super) fn separate_equal_row(&mut self, card: &mut Card) {
        let first_id = card.identity.id.clone();
        while card.identity.is_numbered_row() && self.has_others(&card.identity.id, card) {
            let count = self
                .repetitions
                .entry(short_hash(first_id.as_bytes()))
                .or_default();
            *count += 1;
            card.identity.set_repetition(&first_id, *count);
        }
    }
}

/// If rows of our export have the same id, it belongs to the row that has kept its name.
pub(super) fn mark_copied_rows(cards: &mut [Result<Card, RejectedCard>]) {
    let mut originals = BTreeSet::new();
    for card in cards.iter_mut().flatten().rev() {
        match card.identity.has_exported_name(&card.draft) {
            Some(true) => {
                originals.insert(card.identity.id.clone());
            }
            Some(false) if originals.contains(&card.identity.id) => card.identity.set_copied(),
            _ => {}
        }
    }
}
