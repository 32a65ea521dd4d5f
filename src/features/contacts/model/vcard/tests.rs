//! Tests with cards that real programs write, and with damaged ones.

#![allow(clippy::disallowed_methods, reason = "the tests read sample files")]

use std::{fs, path::Path};

use proptest::{collection::vec, prelude::*};

use super::*;
use crate::MAX_RAW_PROPERTY_BYTES;

/// Checks that every line of every card is reported exactly once: as a field, as kept without a
/// field, or as rejected.
fn check_account(bytes: &[u8]) -> usize {
    let Ok(file) = CardFile::read(bytes, None, 100) else {
        return 0;
    };
    let charset = FileCharset::new(bytes, None).expect("it is text");
    let mut raw_card = RawCards::new(charset.open(bytes).expect("it is text"), charset);
    let mut lines = 0;
    for card in &file.cards {
        let raw_card = raw_card
            .next()
            .expect("memory can be read")
            .expect("there is a card");
        let Ok(card) = card else { continue };
        let is_version = |line: &&Line| {
            let property = Property::read(&line.text);
            line.problem.is_none() && property.is_some_and(|property| property.name == "VERSION")
        };
        let versions = raw_card.lines.iter().filter(is_version).count();
        let only_raw = card.raw.iter().filter(|raw| raw.field.is_none());
        let reported = card.taken_names.len() + only_raw.count() + card.rejected.len();
        assert_eq!(reported, raw_card.lines.len() - versions, "{card:?}");
        lines += reported;
    }
    lines
}

#[test]
fn every_line_of_a_sample_card_is_reported() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../tests/data/vcards");
    let mut lines = 0;
    for entry in fs::read_dir(directory).expect("the test data exists") {
        let path = entry.expect("the directory can be read").path();
        if path.extension().is_some_and(|extension| extension == "vcf") {
            lines += check_account(&fs::read(path).expect("the file can be read"));
        }
    }
    assert_eq!(lines, SAMPLE_LINES);
}

/// The number of properties of the sample cards without VERSION, counted independently of this
/// code.
const SAMPLE_LINES: usize = 167;

#[test]
fn a_line_is_kept_if_its_field_does_not_hold_all_of_it() {
    let text = "BEGIN:VCARD\nVERSION:3.0\nFN:Ada\nTEL;TYPE=HOME:1\nTEL;TYPE=home,pref:2\nORG:A;B;\nEND:VCARD";
    let file = CardFile::read(text.as_bytes(), None, 1).expect("the file can be read");
    let card = file.cards[0].as_ref().expect("the card is valid");
    assert_eq!(card.taken_names, ["FN", "TEL", "TEL", "ORG"]);
    let raw: Vec<_> = card
        .raw
        .iter()
        .map(|raw| (raw.line.as_str(), raw.field.as_deref()))
        .collect();
    assert_eq!(
        raw,
        [
            ("TEL;TYPE=home,pref:2", Some("phones")),
            ("ORG:A;B;", Some("organization"))
        ]
    );
}

#[test]
fn properties_beyond_the_limits_are_reported_or_kept() {
    let photo = "A".repeat(MAX_RAW_PROPERTY_BYTES);
    let text = format!("BEGIN:VCARD\nFN:Ada\nPHOTO;ENCODING=b:{photo}\nEND:VCARD");
    let file = CardFile::read(text.as_bytes(), None, 1).expect("the file can be read");
    let card = file.cards[0].as_ref().expect("the card is valid");
    assert_eq!(card.rejected.len(), 1);
    assert_eq!(card.rejected[0].property, "PHOTO");
    let numbers = (0..MAX_ELEMENTS + 5).fold(String::new(), |lines, number| {
        lines + &format!("TEL:{number}\n")
    });
    let text = format!("BEGIN:VCARD\nFN:Ada\n{numbers}END:VCARD");
    let file = CardFile::read(text.as_bytes(), None, 1).expect("the file can be read");
    let card = file.cards[0].as_ref().expect("the card is valid");
    assert_eq!((card.draft.phones.len(), card.raw.len()), (MAX_ELEMENTS, 5));
}

/// Lines as programs write them, and damaged lines.
fn line() -> impl Strategy<Value = Vec<u8>> {
    let head = prop::sample::select(vec![
        "FN",
        "N",
        "TEL;TYPE=\"x,home\"",
        "item1.EMAIL",
        "NOTE;ENCODING=QUOTED-PRINTABLE",
        "BDAY",
        "ADR;HOME",
        "PHOTO;BASE64",
        "AGENT",
        "BEGIN",
        "END",
        "VERSION",
        "CATEGORIES",
        "UID",
        "ORG;CHARSET=Shift_JIS",
        "x.X-ABLabel",
        "TEL;;=",
        "",
        ";",
        "GENDER",
        "TZ",
        "KIND;JSCOMPS=\"s,\\\"",
        "TEL;PREF=1,2",
    ]);
    let value = prop_oneof![
        vec(any::<u8>(), 0..24),
        "[a-z=;:,\\\\\"\u{e9} 0-9-]{0,24}".prop_map(String::into_bytes),
        Just(b"VCARD".to_vec()),
        Just(b"=C3=91=".to_vec()),
    ];
    (head, any::<bool>(), value).prop_map(|(head, colon, value)| {
        [
            head.as_bytes(),
            if colon { b":" } else { b"" },
            &value,
            b"\r\n",
        ]
        .concat()
    })
}

proptest! {
    #[test]
    fn damaged_cards_are_read_without_a_panic_and_every_line_is_reported(lines in vec(line(), 0..12)) {
        let file = [b"BEGIN:VCARD\r\nFN:x\r\n", &lines.concat()[..], b"\r\nEND:VCARD\r\n"].concat();
        check_account(&file);
    }

    #[test]
    fn any_bytes_can_be_read_without_a_panic(bytes in vec(any::<u8>(), 0..200)) {
        check_account(&bytes);
    }
}
