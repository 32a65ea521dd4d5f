//! Tests with the files of an office: joined, and with odd rows.

use crate::{
    Card, CardFile, RejectedCard,
    csv::{CsvOptions, RowReader},
};

/// Describes each card by its name and numbers, with `!` for a warning; a rejected one as `?`.
fn people(cards: &[Result<Card, RejectedCard>]) -> String {
    let person = |card: &Card| {
        let phones = card
            .draft
            .phones
            .iter()
            .flat_map(|phone| [" ", &phone.content]);
        let warnings = "!".repeat(card.rejected.len());
        format!(
            "{}{}{warnings}",
            card.draft.name,
            phones.collect::<String>()
        )
    };
    let people = cards
        .iter()
        .map(|card| card.as_ref().map_or_else(|_| "?".to_owned(), person));
    people.collect::<Vec<_>>().join("|")
}

fn cards(file: impl AsRef<[u8]>) -> Vec<Result<Card, RejectedCard>> {
    CardFile::read(file.as_ref(), None, 100)
        .expect("the file has cards")
        .cards
}

fn rows(file: impl AsRef<[u8]>) -> Vec<Result<Card, RejectedCard>> {
    let reader = RowReader::open(|| Ok(file.as_ref()), &CsvOptions::default());
    let mut reader = reader
        .expect("memory can be read")
        .expect("the file has a header");
    std::iter::from_fn(|| reader.next_card().expect("memory can be read")).collect()
}

#[test]
fn joined_files_may_differ_in_marks_and_line_breaks() {
    for mark in ["", "\u{feff}"] {
        let join = |template: &str, line_break: &str| {
            let start = template.replace('%', "Zoë").replace('\n', line_break);
            start + mark + &template.replace('%', "Åsa")
        };
        for line_break in ["\n", "\r\n", "\r"] {
            for end in ["", "\n", "\n\x1a"] {
                let card = format!("BEGIN:VCARD\nFN:%\nTEL:1\nEND:VCARD{end}");
                assert_eq!(people(&cards(join(&card, line_break))), "Zoë 1|Åsa 1");
            }
            assert_eq!(
                people(&rows(join("Name,Phone\n%,1\n", line_break))),
                "Zoë 1|Åsa 1"
            );
        }
    }
}

#[test]
fn a_line_of_a_card_has_its_own_charset_or_that_of_the_file() {
    for (line, charset, expected) in [
        (&b"FN:\xa325"[..], None, None),
        (b"FN:\xa325", Some("windows-1252"), Some("£25")),
        (b"FN;CHARSET=windows-1252:\xa325", None, Some("£25")),
        (
            b"FN;CHARSET=windows-1252:\xa325",
            Some("windows-1250"),
            Some("£25"),
        ),
        (
            b"FN;CHARSET=UTF-8:\xc2\xa325",
            Some("windows-1250"),
            Some("£25"),
        ),
        (b"FN;CHARSET=UTF-8:\xa325", None, None),
        (b"FN;QUOTED-PRINTABLE:=A325", None, None),
        (
            b"FN;QUOTED-PRINTABLE:=A325",
            Some("windows-1250"),
            Some("Ł25"),
        ),
    ] {
        let file = [
            b"BEGIN:VCARD\nFN:A\nEND:VCARD\nBEGIN:VCARD\n",
            line,
            b"\nEND:VCARD",
        ];
        match CardFile::read(&file.concat(), charset, 2) {
            Ok(file) => assert_eq!(Some(&*people(&file.cards[1..])), expected),
            Err(error) => {
                assert_eq!(expected, None);
                let message = error.to_string();
                assert!(
                    message.contains("card 2") && message.contains("--charset"),
                    "{message}"
                );
            }
        }
    }
}

#[test]
fn a_damaged_end_of_a_card_does_not_mix_two_people() {
    for (seam, expected) in [
        ("\nBEGIN:VCARD", "A 1!|B 2"),
        ("BEGIN:VCARD", "A 1!|B 2"),
        ("END:VCARDBEGIN:VCARD", "A 1|B 2"),
        ("\nend:vcard\n begin: vcard", "A 1|B 2"),
        (
            "\nNOTE;QUOTED-PRINTABLE:x=\nEND:VCARDBEGIN:VCARD",
            "A 1|B 2",
        ),
        ("\nAGENT:\nBEGIN:VCARD\nFN:C\nBEGIN:VCARD", "A 1!|B 2"),
        ("\nNOTE:BEGIN:VCARD\nEND:VCARD\nBEGIN:VCARD", "A 1|B 2"),
        ("", "?"),
    ] {
        let second = "VERSION:3.0\nFN:B\nTEL:2\nEND:VCARD";
        let file = format!("BEGIN:VCARD\nVERSION:3.0\nFN:A\nTEL:1{seam}\n{second}");
        assert_eq!(people(&cards(file)), expected, "{seam}");
    }
}

#[test]
fn backslashes_in_vcard_2_1_are_text() {
    for note in [r"S:\Sales\Offers", r"\\nas\new\reports\", r"C:\a\;D:\b"] {
        for head in ["NOTE", "NOTE;QUOTED-PRINTABLE"] {
            let file = format!("BEGIN:VCARD\nVERSION:2.1\nORG:A\\;B\\C\n{head}:{note}\nEND:VCARD");
            let draft = cards(file).remove(0).expect("the card is valid").draft;
            assert_eq!(draft.note.as_deref(), Some(note));
            assert_eq!(draft.organization.as_deref(), Some(r"A;B\C"));
        }
    }
}

#[test]
fn an_odd_row_affects_no_other_row() {
    let long = format!("A,1,{}", "x".repeat(1 << 20));
    for (odd, expected) in [
        (&b"\"A,1,x"[..], "A 1!"),
        (b"A \"Al\" B,1,5\" disk", "A \"Al\" B 1"),
        (b"\"A \"Al\", B\",1,x", "A \"Al\", B 1"),
        (b"\"A,1,x\nB,2,y\nC,3,5\"", "A 1!|B 2|C 3"),
        (b"A,1,\"x\nmore of the note", "A 1!|?"),
        (b"A,1,\"call\nBob, 5550100, at home\"", "A 1"),
        (b"\"A, 1, x\nB, 2\nC, 3, 5\"", "A 1!|B 2|C 3"),
        (b"A,1,x,y", "?"),
        (long.as_bytes(), "?"),
    ] {
        let file = [b"Name,Phone,Notes\n", odd, b"\nY,8,\n\"Z\",9,\"z\"\n"].concat();
        assert_eq!(people(&rows(file)), format!("{expected}|Y 8|Z 9"));
    }
}

#[test]
fn headers_are_found_below_a_title_and_between_joined_files() {
    for file in [
        "Staff, May\n\nName;Tel.\nA B;1\nC;2",
        "Name,Phone\nA B,1\nPhone,Company\n2,C",
        "Name,Phone\nA B,1\n\u{feff}C;2",
        "Staff,,\nfirst_name,lastName,PHONE-NUMBER\nA,B,1\nC,,2",
        "Name,Surname,Mobile No.\nA,B,1\nC,,2",
        "Name,Phone\nA B,1\nFirst,Last,Mobile\nC,,2",
        "Names,,\nFirst,Last,Mobile\nA,B,1\nC,,2",
        "Name,Phone,Phone\nA B,1,\nC,,2",
        "Name,Phone\nA B,1Name,Phone\nC,2",
        "Name,Phone\nA B,1Phone,Full Name\n2,C",
        "Name,Phone\nA B,1\u{feff}Phone;Name\n2;C",
        "Name,Phone\nA B,1\nID,Name,Phone\n7,C,2",
        "Staff\nName,Phone\nA B,1\nStaff\nName,Phone\nC,2",
    ] {
        assert_eq!(people(&rows(file)), "A B 1|C 2", "{file}");
    }
}

#[test]
fn the_columns_of_one_address_stay_together() {
    for (header, count) in [
        ("Street,City,Zip,Country", 1),
        ("Address,Address 2,Town,Postcode", 1),
        ("address_line_1,address_line_2,city,state", 1),
        ("Street,City,Street,City", 2),
        ("Street 1,City 1,Street 2,City 2", 2),
        ("Home Address,Home City,Street (work),City (work)", 2),
    ] {
        let card = rows(format!("Name,{header}\nA,1,2,3,4")).remove(0);
        let addresses = card.expect("the row is valid").draft.addresses;
        assert_eq!(addresses.len(), count, "{header}");
        let values = addresses
            .iter()
            .flat_map(|address| address.content.matches(char::is_numeric));
        assert_eq!(values.collect::<String>(), "1234", "{header}");
    }
}

#[test]
fn a_person_whose_values_are_names_of_columns_is_no_header() {
    for row in [
        "Nick,,Email",
        "Nick,Company,Email",
        "Lars,Person,Email",
        "Main Phone,Landline,",
        "Al,,x;Name;Phone;y;z",
    ] {
        let name = row.split(',').next().expect("there is a cell");
        let file = format!("Name,Kind,Preferred\n{row}\nB,,Phone\n{row}\nC,,");
        assert_eq!(people(&rows(file)), format!("{name}|B|{name}|C"));
    }
}

#[test]
fn a_valid_cell_with_several_lines_makes_no_other_person() {
    for (column, cell, expected) in [
        (
            "Phone,Address",
            "1,\"Main St 1\nBerlin,10115,Germany\"",
            "A 1!",
        ),
        ("Phone,Notes", "1,\"x\nB,2,y\nC,3,5\"", "A 1!"),
        ("Company", "\"Acme\nWidgets, Inc.\"", "A!"),
        ("Phone", "\"333\n444, evenings\"", "A 333 444, evenings!"),
    ] {
        assert_eq!(people(&rows(format!("Name,{column}\nA,{cell}"))), expected);
    }
}

#[test]
fn each_line_of_a_cell_is_a_number_or_an_address() {
    let file = "Name,Phone,Email\nA,\"111\r\n(home)\n222\next. 3\",\"a@x.org\nb@x.org\"";
    let draft = rows(file).remove(0).expect("the row is valid").draft;
    let elements = draft.phones.iter().chain(&draft.emails);
    let values: Vec<_> = elements.map(|element| &element.content).collect();
    assert_eq!(values, ["111 (home)", "222 ext. 3", "a@x.org", "b@x.org"]);
}

#[test]
fn a_possible_person_is_imported_or_rejected_with_its_text() {
    let card = "BEGIN:VCARD\nFN:A\nEND:VCARD\n";
    for (read, expected) in [
        (rows("Name,Phone\nA,1\nName;Puhelin\nBob;2"), "A 1|Bob"),
        (
            rows("Name,Phone\nA,1\n\u{feff}Nimi;Puhelin\nBob;2"),
            "A 1|?|?",
        ),
        (
            rows("Name,Phone\nA,1\u{feff}Nimi;Puhelin\nBob;2"),
            "A 1|?|?",
        ),
        (rows("Nimi,Puhelin\nBob,102\nName,Phone\nA,1"), "?|?|A 1"),
        (rows("Acme\nBob\n020 7946 0000\nName,Phone\nA,1"), "?|?|A 1"),
        (rows("Name:,Bob\nDate:,May\nName,Phone\nA,1"), "?|?|A 1"),
        (rows("Name\nBob\nName,Phone\nA,1"), "Bob|A 1"),
        (rows("Name,,\nBob,Sales,London\nA,Deck,1111111"), "Bob|A"),
        (rows("Nom,,\nBob,Sales,London\nA,Deck,1111111"), "Bob|A"),
        (cards(format!("{card}FN:Bob\nEND:VCARD\nFN:C")), "A|?|?"),
        (cards(format!("item1.FN:Bob\n{card}Regards")), "?|A"),
    ] {
        assert_eq!(people(&read), expected);
        assert!(format!("{read:?}").contains("Bob"), "{read:?}");
    }
}

#[test]
fn each_title_is_a_prefix_or_a_job_title() {
    let titles: Vec<_> = rows("First Name,Title\nA,Dr\nB,Mrs\nC,Manager")
        .into_iter()
        .flatten()
        .map(|card| {
            format!(
                "{}/{}",
                card.draft.name,
                card.draft.title.unwrap_or_default()
            )
        })
        .collect();
    assert_eq!(titles, ["Dr A/", "Mrs B/", "C/Manager"]);
}
