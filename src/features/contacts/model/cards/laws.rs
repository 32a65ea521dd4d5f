//! Laws of cards, for all ways in which programs behave.

use grapevine_crdt::raw::{Dot, Entity, ReplicaId, Seq, Timestamp};
use proptest::{collection::vec, prelude::*};

use super::{CardCondition, CardSender, CardTag, CardWrite, Program, SentCard, served_card};
use crate::{
    CardVersion,
    editing::{conflicts::conflicts, edits::WriteStamp},
    vcard::valid::TAG_PROPERTY,
};

const ID: &str = "9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84";
/// The lines that a person edits. `#` stands for a digit.
const LINES: [&str; 13] = [
    "NOTE:note #",
    "TITLE:title #",
    "TEL;TYPE=work:1#",
    "TEL;TYPE=work:2#",
    "TEL;TYPE=Boat House:3#",
    "EMAIL;X-EVOLUTION-UI-SLOT=1;TYPE=HOME:#@example.org",
    "URL:https://#.example",
    "BDAY:181#-12-10",
    "CATEGORIES:group #",
    "X-PET:#",
    "REV:202#-01-01T00:00:00Z",
    "item1.TEL:4#\nitem1.X-ABLabel:Ship #",
    "item2.X-ABRELATEDNAMES:Ivo #\nitem2.X-ABLabel:Uncle #",
];

/// For each of [`LINES`] its digit; 0 if the card lacks it.
fn contents() -> impl Strategy<Value = String> {
    vec(0..3_u8, LINES.len()).prop_map(|digits| {
        let lines = LINES.iter().zip(digits).filter(|(_, digit)| *digit > 0);
        lines
            .map(|(line, digit)| line.replace('#', &digit.to_string()) + "\n")
            .collect()
    })
}

/// Sends a card as the write `seq` of `node`, and returns the `ETag` of the response.
fn put(
    entity: &mut Entity,
    (node, seq): (u8, u64),
    lines: &str,
    condition: CardCondition,
) -> Option<CardTag> {
    let text = format!("BEGIN:VCARD\nVERSION:3.0\nFN:Ada\nN:L;Ada;;;\n{lines}END:VCARD\n");
    let sent = SentCard::read(text.as_bytes()).expect("the card is valid");
    let mut sender = CardSender {
        program: Program::new("Evolution/3.46", "ada", [node; 2]),
        condition,
        returned: sent.tag().cloned(),
    };
    sender.expand(entity, CardTag::from_entity(entity));
    let stamp = WriteStamp {
        dot: Dot::new(ReplicaId::from_bytes([node; 16]), Seq::new(seq)),
        time: Timestamp::from_unix_ms(seq),
        collected: None,
        region: None,
    };
    let write = CardWrite {
        name: None,
        sent,
        sender,
        foreign_read: None,
    };
    entity.merge_under(None, write.cells(ID, entity, stamp).0);
    write
        .sent
        .tag_if_stored(ID, entity)
        .map(|tag| tag.compact())
}

/// Returns the lines of the served card that a person edits, sorted.
fn served(entity: &Entity) -> Vec<String> {
    let card = served_card(ID, entity, &CardTag::default(), CardVersion::V3);
    sorted(&card.expect("the contact is visible").replace("\r\n ", ""))
}

fn sorted(text: &str) -> Vec<String> {
    let frame = [
        "BEGIN:",
        "VERSION:",
        "UID:",
        "FN:",
        "N:",
        "END:",
        TAG_PROPERTY,
    ];
    let lines = text
        .lines()
        .filter(|line| !frame.iter().any(|prefix| line.starts_with(prefix)));
    let mut lines: Vec<String> = lines.map(str::to_owned).collect();
    lines.sort();
    lines
}

proptest! {
    #[test]
    fn a_card_with_one_writer_has_the_facts_of_its_last_put(
        steps in vec((contents(), any::<[bool; 2]>()), 1..7),
        keeps_unknown: bool,
    ) {
        let mut entity = Entity::default();
        let mut etag = None;
        let mut tag_line = String::new();
        for (seq, (lines, [has_condition, fetches])) in (1..).zip(steps) {
            let condition = match etag {
                _ if !has_condition => CardCondition::Missing,
                Some(tag) => CardCondition::Replaces(tag),
                None => CardCondition::Adds,
            };
            etag = put(&mut entity, (1, seq), &(lines.clone() + &tag_line), condition);
            prop_assert_eq!(served(&entity), sorted(&lines));
            prop_assert_eq!(conflicts(&entity), []);
            prop_assert!(etag.as_ref().is_some_and(|tag| tag.to_text().len() <= 126));
            if fetches && keeps_unknown {
                tag_line = format!("{TAG_PROPERTY}:{}\n", CardTag::from_entity(&entity).to_text());
            }
        }
    }

    #[test]
    fn merged_cards_have_one_revision_and_each_line_keeps_its_label(cards in vec(contents(), 2)) {
        let mut merged = Entity::default();
        for (node, lines) in (1..).zip(&cards) {
            let mut entity = Entity::default();
            put(&mut entity, (node, 1), lines, CardCondition::Adds);
            merged.merge(&entity);
        }
        let lines = served(&merged);
        prop_assert!(lines.iter().filter(|line| line.starts_with("REV:")).count() <= 1);
        for line in lines.iter().filter(|line| line.starts_with("item")) {
            let label = format!("{}.X-ABLabel:", &line[.."item1".len()]);
            let labels = lines.iter().filter(|line| line.starts_with(&label));
            let digits: Vec<_> = labels.map(|line| line.chars().last()).collect();
            prop_assert_eq!(digits, [line.chars().last()], "{:?}", lines);
        }
    }
}
