//! A file of contacts, read as vCards and as CSV. Each card is imported into a new contact.

use grapevine_contacts::{
    Card, CardFile, WriteStamp,
    csv::{CsvOptions, RowReader},
    read_contact,
    vcard::edit::import_alone,
};
use grapevine_crdt::raw::{Dot, Entity, ReplicaId, Seq, Timestamp};

const MAX_CARDS: usize = 100;

pub(super) fn run(bytes: &[u8]) {
    for charset in [None, Some("iso-8859-1"), Some("utf-16le")] {
        let Ok(file) = CardFile::read(bytes, charset, MAX_CARDS) else {
            continue;
        };
        assert!(file.cards.len() <= MAX_CARDS);
        for card in file.cards.into_iter().flatten() {
            import(&card);
        }
    }
    if let Ok(Ok(mut rows)) = RowReader::open(|| Ok(bytes), &CsvOptions::default()) {
        let cards = std::iter::from_fn(|| rows.next_card().expect("memory can be read"));
        cards
            .take(MAX_CARDS)
            .flatten()
            .for_each(|card| import(&card));
    }
}

/// Checks that an import is refused or gives a contact, and that a second import changes nothing.
fn import(card: &Card) {
    let mut entity = Entity::default();
    let stamp = |seq| WriteStamp {
        dot: Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(seq)),
        time: Timestamp::from_unix_ms(1_000_000 + seq),
        collected: None,
        region: None,
    };
    let Ok((cells, _)) = import_alone(&entity, card, stamp(1)) else {
        return;
    };
    for cell in cells {
        entity.merge_cell(cell);
    }
    assert!(read_contact(&card.identity.id, &entity).is_some());
    let again = import_alone(&entity, card, stamp(2));
    assert!(again.is_ok_and(|(cells, _)| cells.is_empty()));
}
