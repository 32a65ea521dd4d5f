//! The laws of export: an exported contact is the same after it is imported again.

#![allow(clippy::disallowed_methods, reason = "the tests read sample files")]

use std::{fs, path::Path};

use grapevine_crdt::raw::{Dot, Entity, ReplicaId, Seq, Timestamp};
use proptest::{collection::vec, prelude::*};
use serde_json::{Value, json};

use super::edit::import_alone;
use crate::{
    Card, CardFile, CardVersion, ContactDraft, WriteStamp, editing::edits, export_card,
    read_contact,
};

const VERSIONS: [CardVersion; 2] = [CardVersion::V3, CardVersion::V4];

fn stamp() -> WriteStamp<'static> {
    WriteStamp {
        dot: Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1)),
        time: Timestamp::from_unix_ms(1),
        collected: None,
        region: None,
    }
}

fn imported(card: &Card) -> Entity {
    let mut entity = Entity::default();
    for cell in import_alone(&entity, card, stamp())
        .expect("the card is within the limits")
        .0
    {
        entity.merge_cell(cell);
    }
    entity
}

fn cards(bytes: &[u8]) -> Vec<Card> {
    let file = CardFile::read(bytes, None, 100).expect("the file has cards");
    file.cards.into_iter().filter_map(Result::ok).collect()
}

/// Returns the contact without its version, which depends on the writes that made it.
fn visible(id: &str, entity: &Entity) -> Value {
    let contact = read_contact(id, entity).expect("the contact is visible");
    let mut visible = serde_json::to_value(contact).expect("a contact is JSON");
    visible["version"].take();
    visible
}

fn lines(text: &str) -> Vec<String> {
    let unfolded = text.replace("\r\n ", "");
    let mut lines: Vec<String> = unfolded.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

/// Exports a contact, imports it into an empty one, and compares both.
fn check(id: &str, entity: &Entity) {
    let before = visible(id, entity);
    for version in VERSIONS {
        let text = export_card(id, entity, version).expect("the contact is visible");
        assert!(text.split("\r\n").all(|line| line.len() <= 75), "{text}");
        let cards = cards(text.as_bytes());
        assert_eq!(cards.len(), 1, "{text}");
        assert_eq!(cards[0].rejected, [], "{text}");
        assert_eq!(cards[0].identity.id, id, "{text}");
        let there = imported(&cards[0]);
        let mut after = visible(id, &there);
        // In another version, a raw line may become a field, and a field may become a raw line.
        after["vcard"] = before["vcard"].clone();
        for time in ["created_at", "updated_at"] {
            after[time] = before[time].clone();
        }
        assert_eq!(after, before, "{text}");
        // A second export and import change nothing more.
        let again = export_card(id, &there, version).expect("the contact is visible");
        let there = imported(&self::cards(again.as_bytes())[0]);
        let third = export_card(id, &there, version).expect("the contact is visible");
        assert_eq!(lines(&third), lines(&again));
    }
}

fn sample_cards() -> Vec<(String, Card)> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../tests/data/vcards");
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("the test data exists") {
        let path = entry.expect("the directory can be read").path();
        if path.extension().is_some_and(|extension| extension == "vcf") {
            let bytes = fs::read(&path).expect("the file can be read");
            found.extend(cards(&bytes).into_iter().map(|card| {
                let version = card.raw.first().map(|raw| raw.version.clone());
                (version.unwrap_or_default(), card)
            }));
        }
    }
    found
}

#[test]
fn sample_cards_are_unchanged_after_import_and_export() {
    for (_, card) in sample_cards() {
        check(&card.identity.id, &imported(&card));
    }
}

#[test]
fn kept_lines_of_sample_cards_are_exported_unchanged_in_the_same_version() {
    for (from, card) in sample_cards() {
        let entity = imported(&card);
        for version in VERSIONS {
            let text =
                export_card(&card.identity.id, &entity, version).expect("the contact is visible");
            let written = lines(&text);
            let back = cards(text.as_bytes()).remove(0);
            // Every property is still there.
            for raw in &card.raw {
                let start = raw.property.clone();
                let named = |line: &String| {
                    let end = line.find([':', ';']).unwrap_or(line.len());
                    let name = line[..end].rsplit('.').next().unwrap_or_default();
                    name.eq_ignore_ascii_case(&start)
                };
                let count = |lines: &[String]| lines.iter().filter(|line| named(line)).count();
                let had = card.raw.iter().filter(|raw| raw.property == start).count();
                assert!(count(&written) >= had, "{start} in {text}");
                if from == version.name() && !raw.line.contains("QUOTED-PRINTABLE") {
                    let same = |other: &&crate::RawProperty| other.line == raw.line;
                    assert!(back.raw.iter().any(|other| same(&other)), "{}", raw.line);
                }
            }
        }
    }
}

#[test]
fn an_export_has_the_edited_values_and_not_those_of_the_card() {
    let text = "BEGIN:VCARD\nVERSION:3.0\nUID:u\nFN;X-A=1:Ada\nTEL;X-A=1;TYPE=home:1\nTEL;X-A=2:2\nORG:A;B\nEND:VCARD";
    let card = cards(text.as_bytes()).remove(0);
    let mut entity = imported(&card);
    let contact = read_contact(&card.identity.id, &entity).expect("the contact is visible");
    let patch = json!({"name": "Ada L.", "phones": [{"id": contact.phones[1].id, "number": "2"}, {"number": "3"}]});
    let draft = ContactDraft::patched(&contact, &patch).expect("the patch is valid");
    let stamp = WriteStamp {
        dot: Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(2)),
        time: Timestamp::from_unix_ms(2),
        collected: None,
        region: None,
    };
    for cell in edits::put(&entity, &draft, stamp).0 {
        entity.merge_cell(cell);
    }
    check(&card.identity.id, &entity);
    let text =
        export_card(&card.identity.id, &entity, CardVersion::V4).expect("the contact is visible");
    let expected = [
        "BEGIN:VCARD",
        "END:VCARD",
        "FN;X-A=1:Ada L.",
        "N;X-GRAPEVINE-FIELD=name:;Ada L.;;;",
        "ORG:A;B",
        "TEL:3",
        "TEL;X-A=2:2",
        "UID:u",
        "VERSION:4.0",
    ];
    assert_eq!(lines(&text), expected);
}

/// Imports a card with these lines, applies `patch`, and returns the lines of its export.
fn lines_after(card: &str, patch: impl Fn(&crate::Contact) -> Value) -> Vec<String> {
    let text = format!("BEGIN:VCARD\nVERSION:3.0\nUID:u\nFN:Ada\nN:L;Ada;;;\n{card}\nEND:VCARD");
    let card = cards(text.as_bytes()).remove(0);
    let id = &card.identity.id;
    let mut entity = imported(&card);
    let contact = read_contact(id, &entity).expect("the contact is visible");
    let draft = ContactDraft::patched(&contact, &patch(&contact)).expect("the patch is valid");
    let stamp = WriteStamp {
        dot: Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(2)),
        time: Timestamp::from_unix_ms(2),
        ..stamp()
    };
    for cell in edits::put(&entity, &draft, stamp).0 {
        entity.merge_cell(cell);
    }
    let text = export_card(id, &entity, CardVersion::V3).expect("the contact is visible");
    let frame = ["BEGIN:", "VERSION:", "UID:", "FN:", "N:", "END:"];
    let mut lines = lines(&text);
    lines.retain(|line| !frame.iter().any(|start| line.starts_with(start)));
    lines
}

#[test]
fn organization_and_department_are_edited_separately() {
    for (card, patch, line) in [
        ("ORG:A;B", json!({"organization": "X"}), "ORG:X;B"),
        ("ORG:A;B;C", json!({"organization": "X;"}), "ORG:X\\;;B;C"),
        ("ORG:A;B;", json!({"department": "Y; Z"}), "ORG:A;Y;Z"),
        ("ORG:A;B;", json!({"note": null}), "ORG:A;B;"),
        ("ORG:A;B", json!({"organization": null}), "ORG:;B"),
        ("ORG:A;B", json!({"department": null}), "ORG:A"),
        ("ORG:;B", json!({"organization": "X"}), "ORG:X;B"),
        ("ORG:A\nORG:;B", json!({"organization": "X"}), "ORG:X;B"),
    ] {
        assert_eq!(lines_after(card, |_| patch.clone()), [line], "{card}");
    }
}

#[test]
fn an_edited_entry_keeps_its_group_and_its_parameters() {
    let apple = "item1.TEL;type=pref:1\nitem1.X-ABLabel:Boat";
    for (card, change, expected) in [
        (
            "TEL;TYPE=CELL,PREF;X-A=1:1",
            json!({"number": "2"}),
            "TEL;TYPE=CELL,PREF;X-A=1:2",
        ),
        (
            "TEL;TYPE=CELL,PREF;X-A=1:1",
            json!({"label": "home"}),
            "TEL;TYPE=home;TYPE=PREF;X-A=1:1",
        ),
        ("TEL;VALUE=uri:tel:1", json!({"number": "2"}), "TEL:2"),
        (
            apple,
            json!({"number": "2"}),
            "item1.TEL;type=pref:2 item1.X-ABLabel:Boat",
        ),
        (
            apple,
            json!({"label": "Ship"}),
            "item1.TEL;type=pref:1 item1.X-ABLabel:Ship",
        ),
        (apple, json!({"label": null}), "item1.TEL;type=pref:1"),
    ] {
        let patch = |contact: &crate::Contact| json!({"phones": {&contact.phones[0].id: change}});
        assert_eq!(lines_after(card, patch).join(" "), expected);
    }
    let card = "item1.ADR;TYPE=home;LABEL=Old 1:;;Old 1;Oslo;;;\nitem1.X-ABADR:no";
    let patch = |contact: &crate::Contact| json!({"addresses": {&contact.addresses[0].id: {"street": "New 2"}}});
    assert_eq!(
        lines_after(card, patch),
        ["item1.ADR;TYPE=home:;;New 2;Oslo;;;", "item1.X-ABADR:no"]
    );
}

#[test]
fn an_export_has_the_edited_name_parts_and_not_those_of_the_card() {
    let text = "BEGIN:VCARD\nVERSION:3.0\nUID:u\nFN:Ada\nN;SORT-AS=L:Lovelace;Ada;;;\nEND:VCARD";
    let card = cards(text.as_bytes()).remove(0);
    let entity = imported(&card);
    check(&card.identity.id, &entity);
    let current = read_contact(&card.identity.id, &entity).expect("the contact is visible");
    for (patch, line) in [
        (
            json!({"name_parts": {"given": "Augusta"}}),
            "N:Lovelace;Augusta;;;",
        ),
        (
            json!({"name_parts": null}),
            "N;X-GRAPEVINE-FIELD=name:;Ada;;;",
        ),
        (json!({"note": "x"}), "N;SORT-AS=L:Lovelace;Ada;;;"),
    ] {
        let draft = ContactDraft::patched(&current, &patch).expect("the patch is valid");
        let stamp = WriteStamp {
            dot: Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(2)),
            time: Timestamp::from_unix_ms(2),
            collected: None,
            region: None,
        };
        let mut edited = entity.clone();
        for cell in edits::put(&entity, &draft, stamp).0 {
            edited.merge_cell(cell);
        }
        check(&card.identity.id, &edited);
        let text = export_card(&card.identity.id, &edited, CardVersion::V3)
            .expect("the contact is visible");
        let names = lines(&text)
            .into_iter()
            .filter(|line| line.starts_with('N') && !line.starts_with("NOTE"));
        assert_eq!(names.collect::<Vec<_>>(), [line]);
    }
}

#[test]
fn importing_a_changed_card_replaces_the_name_parts_and_keeps_addresses() {
    let card = |name: &str, street: &str| {
        let text = format!(
            "BEGIN:VCARD\nVERSION:3.0\nUID:u\nFN:x\nN:{name}\nADR:;;{street};;;;\nEND:VCARD"
        );
        cards(text.as_bytes()).remove(0)
    };
    let mut entity = imported(&card("Byron;Ada", "1"));
    let changed = card("Lovelace;Ada", "2");
    let stamp = WriteStamp {
        dot: Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(2)),
        time: Timestamp::from_unix_ms(2),
        collected: None,
        region: None,
    };
    for cell in import_alone(&entity, &changed, stamp)
        .expect("the card is within the limits")
        .0
    {
        entity.merge_cell(cell);
    }
    let contact = visible(&changed.identity.id, &entity);
    assert_eq!(contact["name_parts"]["family"], "Lovelace");
    assert_eq!(contact["addresses"][0]["street"], "1");
    assert_eq!(contact["addresses"][1]["street"], "2");
    check(&changed.identity.id, &entity);
}

#[test]
fn a_quoted_printable_name_is_unchanged_after_export_and_import() {
    for value in ["=C3=91;a\\", "\\", "a\\;b=3Bc;\\\\4-\\", "x;  y=2C  z,w;;"] {
        let text = format!(
            "BEGIN:VCARD\nVERSION:2.1\nFN:x\nN;ENCODING=QUOTED-PRINTABLE;CHARSET=UTF-8:{value}\nEND:VCARD"
        );
        let card = cards(text.as_bytes()).remove(0);
        assert!(card.draft.name_parts.is_some());
        check(&card.identity.id, &imported(&card));
    }
}

#[test]
fn a_contact_with_an_id_that_is_no_uuid_is_found_again_by_an_import() {
    let entity = create_entity(&json!({"name": "Ada"}));
    check("ada", &entity);
    let text = export_card("ada", &entity, CardVersion::V3).expect("the contact is visible");
    assert!(text.contains("X-GRAPEVINE-ID:ada\r\n"), "{text}");
}

fn create_entity(json: &Value) -> Entity {
    let draft = ContactDraft::from_json(None, json).expect("the contact is valid");
    let mut entity = Entity::default();
    for cell in edits::put(&entity, &draft, stamp()).0 {
        entity.merge_cell(cell);
    }
    entity
}

/// A text that is trimmed and not empty, with all characters that have a meaning in vCard.
fn text() -> impl Strategy<Value = String> {
    "[a-zA-Z0-9é,;:\\\\\"=+ .-]{1,40}".prop_filter_map("blank", |text| {
        let text = text.trim();
        (!text.is_empty()).then(|| text.to_owned())
    })
}

fn label() -> impl Strategy<Value = Option<String>> {
    prop_oneof![
        Just(None),
        prop::sample::select(vec![
            "home",
            "work fax",
            "cell",
            "Summer house",
            "pref",
            "x-a"
        ])
        .prop_map(|label| Some(label.to_owned())),
        text().prop_map(Some),
    ]
}

fn number() -> impl Strategy<Value = String> {
    text().prop_filter("an import removes the scheme", |text| {
        let lower = text.to_lowercase();
        !lower.starts_with("tel:") && !lower.starts_with("mailto:")
    })
}

/// All parts in the shape of a contact, or none.
fn name_parts() -> impl Strategy<Value = Option<Value>> {
    let parts = vec(prop::option::of(text()), 5);
    prop::option::of(parts.prop_filter_map("no part", |parts| {
        let json = json!({
            "family": parts[0], "given": parts[1], "additional": parts[2], "prefix": parts[3], "suffix": parts[4],
        });
        parts.iter().any(Option::is_some).then_some(json)
    }))
}

fn postal_address() -> impl Strategy<Value = Value> {
    let lines = || vec(text(), 1..3).prop_map(|lines| lines.join("\n"));
    let parts = vec(prop::option::of(lines()), 7);
    (label(), parts).prop_filter_map("no part", |(label, parts)| {
        let json = json!({
            "label": label, "street": parts[0], "locality": parts[1], "region": parts[2], "postal_code": parts[3],
            "country": parts[4], "po_box": parts[5], "extended": parts[6],
        });
        parts.iter().any(Option::is_some).then_some(json)
    })
}

fn contact() -> impl Strategy<Value = Value> {
    let elements = || vec((label(), number()), 0..4);
    let optional = || prop::option::of(text());
    let note = prop::option::of(vec(text(), 1..4).prop_map(|lines| lines.join("\n")));
    let days = vec!["1815-12-10", "--02-29"];
    let birthday = prop::option::of(prop::sample::select(days));
    let address = prop::option::of(vec(text(), 1..3).prop_map(|lines| lines.join("\n")));
    (
        (text(), optional(), optional(), address, note, birthday),
        name_parts(),
        elements(),
        elements(),
        elements(),
        vec(postal_address(), 0..4),
        vec(text(), 0..3),
    )
        .prop_map(|(scalars, parts, phones, emails, urls, addresses, groups)| {
            let (name, organization, title, address, note, birthday) = scalars;
            let phones: Vec<Value> = phones
                .iter()
                .map(|(label, number)| json!({"label": label, "number": number}))
                .collect();
            let emails: Vec<Value> = emails
                .iter()
                .map(|(label, address)| json!({"label": label, "address": address}))
                .collect();
            let urls: Vec<Value> = urls
                .iter()
                .map(|(label, url)| json!({"label": label, "url": url}))
                .collect();
            json!({
                "name": name, "name_parts": parts, "organization": organization, "title": title, "address": address, "note": note,
                "birthday": birthday, "phones": phones, "emails": emails, "urls": urls, "addresses": addresses,
                "groups": groups,
            })
        })
}

/// A line of a card of any version.
fn line() -> impl Strategy<Value = String> {
    let heads = vec![
        "FN",
        "FN;LANGUAGE=en",
        "N",
        "N;SORT-AS=\"a,b\"",
        "N;ENCODING=QUOTED-PRINTABLE;CHARSET=UTF-8",
        "N;CHARSET=UTF-8",
        "TEL",
        "TEL;TYPE=home,pref",
        "TEL;PREF=1;TYPE=\"voice,work\"",
        "TEL;HOME;FAX",
        "item1.EMAIL",
        "item1.X-ABLabel",
        "EMAIL;TYPE=INTERNET",
        "NOTE",
        "NOTE;ENCODING=QUOTED-PRINTABLE;CHARSET=UTF-8",
        "TITLE;QUOTED-PRINTABLE",
        "BDAY",
        "ADR",
        "ADR;TYPE=home",
        "ADR;TYPE=work,postal,parcel",
        "item1.ADR",
        "ADR;LABEL=\"a;b\"",
        "ADR;X-GRAPEVINE-FIELD=address",
        "ADR;TYPE=work,pref",
        "ADR;HOME;CHARSET=UTF-8;ENCODING=QUOTED-PRINTABLE",
        "URL",
        "URL;TYPE=home",
        "item1.URL",
        "URL;VALUE=uri;PREF=1",
        "PHOTO;ENCODING=b;TYPE=PNG",
        "PHOTO;JPEG;BASE64",
        "CATEGORIES",
        "CATEGORIES;X-A=1",
        "ORG",
        "ORG;X-A=1",
        "UID",
        "X-ANYTHING;X-B=\"a;b:c\"",
        "KIND",
        "GENDER",
        "REV",
        "LANG",
    ];
    let value = prop_oneof![
        "[a-z=;,\\\\\"é 0-9+-]{0,24}",
        Just("1815-12-10".to_owned()),
        Just("=C3=91=3B=0D=0Aa=5C".to_owned()),
        Just("https://a.example/?b=1,2;c".to_owned()),
        Just("iVBORw0KGgo=".to_owned()),
        Just("data:image/png;base64,iVBORw0KGgo=".to_owned()),
        Just("a;b;c;d;e".to_owned()),
        Just("a\\,  b;c,d;;\\n;e\\\\;f".to_owned()),
        Just("Tidewell;Maren;Ilse\\, Runa;Dr.;PhD".to_owned()),
        Just(";;Street 1;Town;;1234;Land".to_owned()),
        Just(";a\\nb\\, c;Street 1,2nd floor;Town;;1234;".to_owned()),
        Just(";;12\\;  Square;;;;".to_owned()),
    ];
    (prop::sample::select(heads), value).prop_map(|(head, value)| format!("{head}:{value}\r\n"))
}

fn check_card(version: &str, lines: &str) {
    let text = format!("BEGIN:VCARD\r\nVERSION:{version}\r\nFN:x\r\n{lines}END:VCARD\r\n");
    for card in cards(text.as_bytes()) {
        check(&card.identity.id, &imported(&card));
    }
}

#[test]
fn a_card_with_two_names_is_unchanged_after_export_and_import() {
    check_card(
        "2.1",
        "N;SORT-AS=\"a,b\":\r\nN:data:image/png;base64,iVBORw0KGgo=\r\n",
    );
}

proptest! {
    #[test]
    fn a_contact_is_unchanged_after_export_and_import(contact in contact()) {
        check("0199a5c1-1111-7111-8111-111111111111", &create_entity(&contact));
    }

    #[test]
    fn an_imported_card_is_unchanged_after_export_and_import(
        version in prop::sample::select(vec!["2.1", "3.0", "4.0"]),
        lines in vec(line(), 0..12),
    ) {
        check_card(version, &lines.concat());
    }
}
