//! Tests of cards that programs send back, after somebody else has changed the contact.

use grapevine_crdt::raw::{Dot, Entity, ReplicaId, Seq, Timestamp};
use proptest::prelude::*;

use super::*;
use crate::{
    Change, Contact, ContactDraft, WriteStamp,
    contact::read_draft,
    editing::{conflicts::conflicts, edits::put},
    read_contact,
    vcard::valid::TAG_PROPERTY,
};

const NAME: &str = "9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84.vcf";
const ID: &str = "9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84";

/// As a phone writes it, with properties that no field holds.
const CARD: &str = "BEGIN:VCARD\r\nVERSION:3.0\r\nPRODID:-//Apple Inc.//iPhone OS 17.5//EN\r\nN:Lovelace;Ada;;;\r\n\
                    FN:Ada Lovelace\r\nORG:Engines;\r\nitem1.TEL;type=CELL;type=VOICE;type=pref:+44 20 7946 0000\r\n\
                    item1.X-ABLabel:_$!<Mobile>!$_\r\nEMAIL;type=INTERNET;type=HOME:ada@example.org\r\n\
                    PHOTO;ENCODING=b;TYPE=JPEG:/9j/4AAQ\r\nX-SOCIALPROFILE;type=x:https://x.example/ada\r\n\
                    CATEGORIES:friends\r\nREV:2025-05-01T08:00:00Z\r\nUID:9D2B61F0-4A7C-3E58-B1C6-D0937F5E2A84\r\n\
                    END:VCARD\r\n";

fn write(name: &str, sent: SentCard, read: &CardRead) -> CardWrite {
    let condition = match read {
        CardRead::Version(tag) => CardCondition::Replaces(tag.clone()),
        CardRead::Nothing => CardCondition::Adds,
        CardRead::Unknown => CardCondition::Missing,
    };
    CardWrite {
        name: Some(name.to_owned()),
        sender: CardSender {
            program: Program::default(),
            condition,
            returned: sent.tag().cloned(),
        },
        sent,
        foreign_read: None,
    }
}

/// A contact on one node.
#[derive(Clone, Default)]
struct Fixture {
    entity: Entity,
    writes: u64,
}

impl Fixture {
    fn from_card(card: &str) -> Self {
        let mut fixture = Self::default();
        assert_eq!(fixture.put(card, &CardRead::Nothing), Change::Created);
        fixture
    }

    fn stamp(&mut self) -> WriteStamp<'static> {
        self.writes += 1;
        WriteStamp {
            dot: Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(self.writes)),
            time: Timestamp::from_unix_ms(self.writes),
            collected: None,
            region: None,
        }
    }

    fn put(&mut self, card: &str, read: &CardRead) -> Change {
        let sent = SentCard::read(card.as_bytes()).expect("the card is valid");
        let stamp = self.stamp();
        let (cells, change) = write(NAME, sent, read).cells(ID, &self.entity, stamp);
        for cell in cells {
            self.entity.merge_cell(cell);
        }
        change
    }

    /// Somebody else edits the contact.
    fn edit(&mut self, edit: impl FnOnce(&mut ContactDraft)) {
        let mut draft = read_draft(&self.entity).expect("the contact is visible");
        edit(&mut draft);
        let stamp = self.stamp();
        for cell in put(&self.entity, &draft, stamp).0 {
            self.entity.merge_cell(cell);
        }
    }

    fn contact(&self) -> Contact {
        read_contact(ID, &self.entity).expect("the contact is visible")
    }

    fn read(&self) -> CardRead {
        CardRead::Version(CardTag::from_entity(&self.entity))
    }

    fn served(&self, version: CardVersion) -> String {
        let tag = CardTag::from_entity(&self.entity);
        served_card(ID, &self.entity, &tag, version).expect("the contact is visible")
    }

    fn phones(&self) -> Vec<String> {
        let phones = self.contact().phones.into_iter();
        phones.map(|phone| phone.number).collect()
    }
}

/// An edit of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Edit {
    Leave,
    Set,
    Delete,
}

const FIELDS: [(&str, &str); 4] = [
    ("nickname", "NICKNAME"),
    ("organization", "ORG"),
    ("title", "TITLE"),
    ("note", "NOTE"),
];

fn edits() -> impl Strategy<Value = [Edit; FIELDS.len()]> {
    let edit = prop_oneof![Just(Edit::Leave), Just(Edit::Set), Just(Edit::Delete)];
    prop::array::uniform4(edit)
}

proptest! {
    /// Law: each edit of a program is shown. An edit by somebody else is shown too, unless the
    /// program edited the same field; then the value is a conflict.
    #[test]
    fn no_edit_is_lost(phone in edits(), others in edits(), is_tagged: bool, is_four: bool) {
        let lines = FIELDS.map(|(_, property)| format!("{property}:old\r\n")).concat();
        let mut fixture = Fixture::from_card(&CARD.replace("ORG:Engines;\r\n", &lines));
        let version = if is_four { CardVersion::V4 } else { CardVersion::V3 };
        let read = fixture.read();
        let card = fixture.served(version);
        fixture.edit(|draft| {
            for ((field, _), edit) in FIELDS.into_iter().zip(others) {
                match edit {
                    Edit::Leave => {}
                    Edit::Set => draft.set_scalar(field, Some("other".to_owned())),
                    Edit::Delete => draft.set_scalar(field, None),
                }
            }
        });
        let mut card = if is_tagged { card } else { without_unknown(&card) };
        for ((_, property), edit) in FIELDS.into_iter().zip(phone) {
            let line = format!("{property}:old\r\n");
            match edit {
                Edit::Leave => {}
                Edit::Set => card = card.replace(&line, &format!("{property}:phone\r\n")),
                Edit::Delete => card = card.replace(&line, ""),
            }
        }
        fixture.put(&card, &read);
        let draft = read_draft(&fixture.entity).expect("the contact is visible");
        let conflicts = conflicts(&fixture.entity);
        for (index, (field, _)) in FIELDS.into_iter().enumerate() {
            let expected = match (phone[index], others[index]) {
                (Edit::Set, _) => Some("phone"),
                (Edit::Leave, Edit::Leave) => Some("old"),
                // A deletion does not win over a value that the program had not seen.
                (Edit::Leave | Edit::Delete, Edit::Set) => Some("other"),
                (Edit::Delete, _) | (Edit::Leave, Edit::Delete) => None,
            };
            prop_assert_eq!(draft.scalar(field), expected, "{}", field);
            let lost = conflicts.iter().any(|conflict| conflict.field == field && conflict.lost.value == "other");
            prop_assert_eq!(lost, (phone[index], others[index]) == (Edit::Set, Edit::Set));
        }
    }
}

/// Returns the lines without the tag, sorted.
fn lines(card: &str) -> Vec<String> {
    let card = card.replace("\r\n ", "");
    let lines = card.lines().filter(|line| !line.starts_with(TAG_PROPERTY));
    let mut lines: Vec<String> = lines.map(str::to_owned).collect();
    lines.sort();
    lines
}

/// Returns the card as a program sends it that drops what it does not know.
fn without_unknown(card: &str) -> String {
    let card = card.replace("\r\n ", "");
    let unknown = [TAG_PROPERTY, "X-SOCIALPROFILE", "CATEGORIES"];
    let known = card
        .lines()
        .filter(|line| !unknown.iter().any(|prefix| line.starts_with(prefix)));
    known.flat_map(|line| [line, "\r\n"]).collect()
}

#[test]
fn a_card_comes_back_with_every_property_that_was_sent() {
    let fixture = Fixture::from_card(CARD);
    assert_eq!(lines(&fixture.served(CardVersion::V3)), lines(CARD));
    let plain = "BEGIN:VCARD\r\nVERSION:4.0\r\nFN:Ada\r\nKIND:individual\r\nTEL;VALUE=uri;PREF=1:tel:+1-555\r\n\
                 X-FOO;A=\"b;c\":d\r\nRELATED:urn:uuid:1\r\nUID:urn:uuid:9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84\r\nN:;Ada;;;\r\n\
                 END:VCARD\r\n";
    let fixture = Fixture::from_card(plain);
    assert_eq!(lines(&fixture.served(CardVersion::V4)), lines(plain));
}

#[test]
fn a_card_that_nobody_changed_changes_nothing() {
    let mut fixture = Fixture::from_card(CARD);
    fixture.edit(|draft| draft.note = Some("a note".to_owned()));
    for version in [CardVersion::V3, CardVersion::V4] {
        let before = fixture.contact();
        let card = fixture.served(version);
        for card in [card.clone(), without_unknown(&card)] {
            let read = fixture.read();
            fixture.put(&card, &read);
            let mut after = fixture.contact();
            after.version = before.version.clone();
            after.updated_at = before.updated_at.clone();
            after.vcard.clone_from(&before.vcard);
            assert_eq!(after, before);
            assert_eq!(conflicts(&fixture.entity), []);
        }
    }
}

#[test]
fn edits_of_different_fields_by_a_phone_and_by_somebody_else_both_stay() {
    let mut fixture = Fixture::from_card(CARD);
    let read = fixture.read();
    let card = fixture.served(CardVersion::V3);
    fixture.edit(|draft| {
        draft.note = Some("met in London".to_owned());
        draft.organization = None;
        draft.phones[0].content = "+44 1".to_owned();
    });
    let card = card.replace("ada@example.org", "ada@new.example");
    fixture.put(&card, &read);
    let contact = fixture.contact();
    assert_eq!(contact.note.as_deref(), Some("met in London"));
    assert_eq!(contact.organization, None);
    assert_eq!(fixture.phones(), ["+44 1"]);
    let emails: Vec<_> = contact
        .emails
        .iter()
        .map(|email| email.address.as_str())
        .collect();
    assert_eq!(emails, ["ada@new.example"]);
    assert_eq!(contact.conflicts, 0);
}

#[test]
fn a_number_that_the_phone_deleted_goes_and_one_that_it_had_not_seen_stays() {
    let mut fixture = Fixture::from_card(CARD);
    let read = fixture.read();
    let card = fixture.served(CardVersion::V4);
    fixture.edit(|draft| {
        let mut new = draft.phones[0].clone();
        new.id = None;
        new.content = "+1 555".to_owned();
        draft.phones.push(new);
    });
    let lines = card.split_inclusive("\r\n");
    let card: String = lines
        .filter(|line| !line.contains("+44 20 7946 0000"))
        .collect();
    fixture.put(&card, &read);
    assert_eq!(fixture.phones(), ["+1 555"]);
}

#[test]
fn two_edits_of_one_field_make_a_conflict() {
    let mut fixture = Fixture::from_card(CARD);
    let read = fixture.read();
    let card = fixture.served(CardVersion::V3);
    fixture.edit(|draft| draft.name = "Ada Byron".to_owned());
    fixture.put(&card.replace("FN:Ada Lovelace", "FN:Countess Ada"), &read);
    assert_eq!(fixture.contact().name, "Countess Ada");
    let conflicts = conflicts(&fixture.entity);
    assert_eq!(conflicts.len(), 1, "{conflicts:?}");
    assert_eq!(conflicts[0].lost.value, "Ada Byron");
}

#[test]
fn a_program_deletes_only_what_it_keeps() {
    let mut fixture = Fixture::from_card(CARD);
    let read = fixture.read();
    let card = fixture.served(CardVersion::V3);
    fixture.put(
        &without_unknown(&card).replace("ORG:Engines;\r\n", ""),
        &read,
    );
    let served = fixture.served(CardVersion::V3);
    assert!(served.contains("X-SOCIALPROFILE") && served.contains("CATEGORIES:friends"));
    assert_eq!(fixture.contact().organization, None);
    // The program returned the tag, so it would have returned the other property too.
    let read = fixture.read();
    fixture.put(
        &served.replace("X-SOCIALPROFILE;type=x:https://x.example/ada\r\n", ""),
        &read,
    );
    let served = fixture.served(CardVersion::V3);
    assert!(!served.contains("X-SOCIALPROFILE"), "{served}");
}

#[test]
fn a_card_of_an_unknown_version_deletes_nothing_and_what_it_replaces_becomes_a_conflict() {
    let mut fixture = Fixture::from_card(CARD);
    let card = CARD
        .replace("Ada Lovelace", "Ada B")
        .replace("ORG:Engines;\r\n", "");
    fixture.put(&card, &CardRead::Unknown);
    let contact = fixture.contact();
    assert_eq!(
        (contact.name.as_str(), contact.organization.as_deref()),
        ("Ada B", Some("Engines"))
    );
    let lost: Vec<_> = conflicts(&fixture.entity)
        .into_iter()
        .map(|conflict| conflict.lost.value)
        .collect();
    assert_eq!(lost, ["Ada Lovelace"]);
}

#[test]
fn a_program_that_adds_a_card_again_deletes_nothing() {
    let mut fixture = Fixture::from_card(CARD);
    fixture.edit(|draft| draft.note = Some("a note".to_owned()));
    let card = CARD
        .replace("+44 20 7946 0000", "+44 1")
        .replace("ORG:Engines;\r\n", "");
    assert_eq!(fixture.put(&card, &CardRead::Nothing), Change::Updated);
    assert_eq!(fixture.phones(), ["+44 1", "+44 20 7946 0000"]);
    let contact = fixture.contact();
    assert_eq!(contact.note.as_deref(), Some("a note"));
    assert_eq!(contact.organization.as_deref(), Some("Engines"));
}

#[test]
fn a_card_keeps_a_name_and_a_uid_that_do_not_belong_together() {
    let name = "1f.vcf";
    let uid = "pas-id-7";
    let id = contact_of_card(name).expect("the name is valid");
    let card = CARD.replace("9D2B61F0-4A7C-3E58-B1C6-D0937F5E2A84", uid);
    let sent = SentCard::read(card.as_bytes()).expect("the card is valid");
    let mut fixture = Fixture::default();
    let stamp = fixture.stamp();
    let write = write(name, sent, &CardRead::Nothing);
    for cell in write.cells(&id, &fixture.entity, stamp).0 {
        fixture.entity.merge_cell(cell);
    }
    assert_eq!(card_name(&id, &fixture.entity), name);
    assert!(has_uid(&id, &fixture.entity, uid) && !has_uid(&id, &fixture.entity, "other"));
    let tag = CardTag::from_entity(&fixture.entity);
    let served = served_card(&id, &fixture.entity, &tag, CardVersion::V3).expect("it is visible");
    let uids: Vec<&str> = served
        .lines()
        .filter(|line| line.starts_with("UID"))
        .collect();
    assert_eq!(uids, ["UID:pas-id-7"]);
}

#[test]
fn a_tag_is_read_back_and_other_texts_are_none() {
    let tag = CardTag::from_entity(&Fixture::from_card(CARD).entity);
    let text = tag.to_text();
    assert!(text.len() < 150, "{text}");
    assert_eq!(CardTag::from_text(&text), Some(tag));
    for other in ["", "a", &text[1..], &"A".repeat(100_000)] {
        assert_eq!(CardTag::from_text(other), None);
    }
}

#[test]
fn a_filter_finds_cards_by_properties_and_parameters() {
    let text = |text: &str, kind, negate| {
        let text = text.to_owned();
        TextMatch { text, kind, negate }
    };
    let property = |name: &str, texts| PropertyFilter {
        name: name.to_owned(),
        texts,
        ..PropertyFilter::default()
    };
    let matches = |filter: PropertyFilter| {
        let properties = vec![filter];
        CardFilter {
            needs_all: false,
            properties,
        }
        .matches(CARD)
    };
    assert!(matches(property(
        "FN",
        vec![text("ada", MatchKind::StartsWith, false)]
    )));
    assert!(!matches(property(
        "FN",
        vec![text("ada", MatchKind::Equals, false)]
    )));
    assert!(matches(property(
        "FN",
        vec![text("x", MatchKind::Contains, true)]
    )));
    assert!(matches(property("TEL", Vec::new())) && !matches(property("NOTE", Vec::new())));
    let missing = PropertyFilter {
        is_missing: true,
        ..property("NOTE", Vec::new())
    };
    assert!(matches(missing));
    for (kind, found) in [("cell", true), ("work", false)] {
        let typed = ParameterFilter {
            name: "TYPE".to_owned(),
            is_missing: false,
            text: Some(text(kind, MatchKind::Equals, false)),
        };
        let filter = PropertyFilter {
            parameters: vec![typed],
            ..property("TEL", Vec::new())
        };
        assert_eq!(matches(filter), found);
    }
}

#[test]
fn a_number_that_a_program_edited_keeps_its_parameters_in_a_later_edit() {
    let mut fixture = Fixture::from_card(CARD);
    let read = fixture.read();
    let card = fixture.served(CardVersion::V3);
    fixture.put(&card.replace("+44 20 7946 0000", "+44 1"), &read);
    fixture.edit(|draft| draft.phones[0].content = "+44 2".to_owned());
    let served = fixture.served(CardVersion::V3);
    assert!(served.contains("type=pref:+44 2\r\n"), "{served}");
}

#[test]
fn an_address_that_is_only_a_label_keeps_its_type_in_an_edit() {
    let card = CARD.replace("ORG:Engines;", "LABEL;TYPE=work:Old Street 1");
    let mut fixture = Fixture::from_card(&card);
    fixture.edit(|draft| draft.address = Some("New Street 2\nLondon".to_owned()));
    for (version, line) in [
        (CardVersion::V3, "LABEL;TYPE=work:New Street 2\\nLondon"),
        (CardVersion::V4, "ADR;TYPE=work;LABEL=\"New Street 2"),
    ] {
        let served = fixture.served(version);
        assert!(served.contains(line) && !served.contains("Old"), "{served}");
    }
}

#[test]
fn two_phones_on_two_nodes_edit_different_parts_of_an_address() {
    let address = "item2.ADR;type=HOME;type=pref:;;Old 1;Oslo;;1000;\r\nitem2.X-ABADR:no\r\nORG:";
    let card = CARD.replace("ORG:", address);
    let mut office = Fixture::from_card(&card);
    let mut ship = Fixture {
        writes: 10,
        ..office.clone()
    };
    let read = office.read();
    office.put(&card.replace("Old 1", "New 2"), &read);
    ship.put(&card.replace(";1000;", ";2000;"), &read);
    office.entity.merge(&ship.entity);
    assert_eq!(conflicts(&office.entity), []);
    let served = office.served(CardVersion::V3);
    let lines: Vec<&str> = served
        .lines()
        .filter(|line| line.contains("Oslo"))
        .collect();
    assert_eq!(lines, ["item2.ADR;type=HOME;type=pref:;;New 2;Oslo;;2000;"]);
}
