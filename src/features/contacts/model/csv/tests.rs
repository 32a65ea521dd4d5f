//! Tests with files that real programs write, and with damaged ones.

use grapevine_crdt::raw::{Dot, Entity, ReplicaId, Seq, Timestamp};
use proptest::{collection::vec, prelude::*};
use serde_json::{Value, json};

use super::*;
use crate::{
    Card, ContactDraft, RejectedCard, WriteStamp, editing::edits, fields::element::Kind,
    read_contact, vcard::edit::import_alone,
};

pub(super) fn read(
    file: impl AsRef<[u8]>,
    map: &str,
) -> Result<Vec<Result<Card, RejectedCard>>, InvalidCsv> {
    let map = ColumnMap::read(map).expect("the map is valid");
    let options = CsvOptions {
        map,
        ..CsvOptions::default()
    };
    let reader = RowReader::open(|| Ok(file.as_ref()), &options);
    let mut reader = reader.map_err(|error| InvalidCsv::Header(error.to_string()))??;
    reader.check_columns()?;
    let mut rows = Vec::new();
    while let Some(row) = reader.next_card().expect("memory can be read") {
        rows.push(row);
    }
    Ok(rows)
}

fn one(text: &str) -> Card {
    let mut rows = read(text, "").expect("the file is valid");
    assert_eq!(rows.len(), 1);
    rows.remove(0).expect("the row is valid")
}

fn stamp() -> WriteStamp<'static> {
    WriteStamp {
        dot: Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1)),
        time: Timestamp::from_unix_ms(1),
        collected: None,
        region: None,
    }
}

#[test]
fn rejected_rows_are_reported_with_their_number_in_a_spreadsheet() {
    let rows = read(
        "Name,Notes\nAda\n ,\n,x\nEve,\n\"a\nb\",1\nx,1,,\ny,1,2\n",
        "",
    )
    .expect("the file is valid");
    let problems: Vec<Option<&str>> = rows
        .iter()
        .map(|row| row.as_ref().err().map(|row| row.problem.as_str()))
        .collect();
    let nobody = "row 4 needs a name, an organization, an e-mail address or a phone number: x";
    let wide = "row 8 has 3 columns, and the header has 2";
    // Empty rows are skipped. Empty cells at the end may be missing or too many.
    assert_eq!(problems, [None, Some(nobody), None, None, None, Some(wide)]);
    let nobody = read("Notes,Birthday\na,\n", "").expect_err("no column identifies a person");
    assert!(
        nobody.to_string().contains("the header needs a column"),
        "{nobody}"
    );
}

#[test]
fn the_columns_of_google_are_known() {
    let card = one(
        "First Name,Middle Name,Last Name,Labels,E-mail 1 - Label,E-mail 1 - Value,Phone 1 - Label,Phone 1 - Value,\
         Address 1 - Formatted,Address 1 - Street,Organization Name,Birthday,Website 1 - Type,Website 1 - Value\n\
         Ada,,Lovelace,* myContacts ::: Friends,* Home,ada@example.org,Mobile,1 ::: 2,\"St James's\nLondon\",x,Engines,1815-12-10,Blog,https://a.example/\n",
    );
    assert_eq!(card.draft.name, "Ada Lovelace");
    let parts = card.draft.name_parts.as_ref().expect("the name has parts");
    assert_eq!(parts.family.as_deref(), Some("Lovelace"));
    assert_eq!(parts.given.as_deref(), Some("Ada"));
    assert_eq!(parts.additional, None);
    let groups: Vec<&String> = card.draft.groups.iter().collect();
    assert_eq!(groups, ["Friends", "myContacts"]);
    assert_eq!(card.draft.emails[0].label.as_deref(), Some("Home"));
    let numbers: Vec<&str> = card
        .draft
        .phones
        .iter()
        .map(|phone| phone.content.as_str())
        .collect();
    assert_eq!(numbers, ["1", "2"]);
    let url = &card.draft.urls[0];
    assert_eq!(
        (url.label.as_deref(), url.content.as_str()),
        (Some("Blog"), "https://a.example/")
    );
    assert_eq!(card.draft.address, None, "the address has parts");
    let visible = Kind::Address.to_json(None, &card.draft.addresses[0].content);
    assert_eq!(
        (&visible["street"], &visible["locality"]),
        (&json!("x"), &Value::Null)
    );
    assert_eq!(card.draft.birthday.as_deref(), Some("1815-12-10"));
    assert_eq!(card.rejected, []);
}

#[test]
fn the_columns_of_outlook_are_known_and_an_unclear_date_is_reported() {
    let card = one(
        "Title;First Name;Last Name;Suffix;Company;Job Title;Business Street;Business City;Home City;Business Phone;\
         Home Fax;E-mail Address;Birthday;Categories;Anniversary;Web Page\n\
         Mr.;Tobias;Quillfeather;Jr.;Inkworks;Manager;17 Vellum Row;Paper Falls;Albany;(802) 555-0111;2;m@example.org;\
         7/4/1931;Friends;0/0/00;http://m.example\n",
    );
    assert_eq!(card.draft.name, "Mr. Tobias Quillfeather Jr.");
    let parts = card.draft.name_parts.as_ref().expect("the name has parts");
    assert_eq!(parts.prefix.as_deref(), Some("Mr."));
    assert_eq!(parts.suffix.as_deref(), Some("Jr."));
    assert_eq!(card.draft.title.as_deref(), Some("Manager"));
    let addresses = card.draft.addresses.iter();
    let addresses = addresses.map(|address| {
        Value::Object(Kind::Address.to_json(address.label.as_deref(), &address.content))
    });
    let addresses: Vec<Value> = addresses.collect();
    assert_eq!(
        (
            &addresses[0]["label"],
            &addresses[0]["street"],
            &addresses[0]["locality"]
        ),
        (
            &json!("work"),
            &json!("17 Vellum Row"),
            &json!("Paper Falls")
        )
    );
    assert_eq!(
        (&addresses[1]["label"], &addresses[1]["locality"]),
        (&json!("home"), &json!("Albany"))
    );
    assert_eq!(card.draft.phones[0].label.as_deref(), Some("work"));
    assert_eq!(card.draft.phones[1].label.as_deref(), Some("home fax"));
    assert_eq!(card.draft.urls[0].content, "http://m.example");
    let rejected: Vec<&str> = card
        .rejected
        .iter()
        .map(|rejected| rejected.property.as_str())
        .collect();
    assert_eq!(rejected, ["Birthday"]);
}

#[test]
fn a_column_map_decides_what_columns_mean() {
    let rows = read(
        "Nom,Tel,Notes\nAda,1,x\n",
        "Nom=name;Tel=phone:home;Notes=-",
    )
    .expect("the file is valid");
    let card = rows[0].as_ref().expect("the row is valid");
    assert_eq!((card.draft.name.as_str(), &card.draft.note), ("Ada", &None));
    assert_eq!(card.draft.phones[0].label.as_deref(), Some("home"));
    let missing = read("Name\nAda\n", "Nom=name").expect_err("the header has no such column");
    assert!(missing.to_string().contains("\"nom\""), "{missing}");
    for bad in ["Nom", "Nom=nom", "Nom=name:x"] {
        assert!(ColumnMap::read(bad).is_err(), "{bad}");
    }
}

#[test]
fn equal_rows_get_the_same_id_and_only_a_random_id_is_used() {
    let id = |text: &str| one(text).identity.id;
    assert_eq!(
        id("Name,Notes\nAda,x\n"),
        id("Name,Other,Notes\n\"Ada\",,x\n")
    );
    assert_ne!(id("Name,Notes\nAda,x\n"), id("Name,Notes\nAda,y\n"));
    assert_eq!(id("Id,Name\n4f7be89c1b0d,Ada\n"), "4f7be89c1b0d");
    assert_ne!(id("Id,Name\na b,Ada\n"), id("Id,Name\na b,Eve\n"));
}

fn assert_survives_export_and_import(contact: &Value) {
    let draft = ContactDraft::from_json(None, contact).expect("the contact is valid");
    let mut entity = Entity::default();
    for cell in edits::put(&entity, &draft, stamp()).0 {
        entity.merge_cell(cell);
    }
    let row = export_row("ada", &entity).expect("the contact is visible");
    let file = String::from_utf8([csv_header(), row].concat()).expect("the export is UTF-8");
    let mut there = Entity::default();
    let imported = import_alone(&there, &one(&file), stamp());
    for cell in imported.expect("the contact is within the limits").0 {
        there.merge_cell(cell);
    }
    assert_eq!(read_contact("ada", &there), read_contact("ada", &entity));
}

#[test]
fn an_exported_contact_whose_values_are_column_names_is_not_a_header() {
    assert_survives_export_and_import(&json!({"name": "Surname", "note": "Phone"}));
}

fn text() -> impl Strategy<Value = String> {
    "[a-zé,;\"\n+=0-9 ]{1,20}".prop_filter_map("blank", |text| {
        let text = text.trim().replace('\n', " ");
        (!text.is_empty()).then_some(text)
    })
}

proptest! {
    #[test]
    fn a_contact_is_unchanged_after_export_and_import_as_csv(
        name in text(),
        scalars in vec(prop::option::of(text()), 4),
        parts in vec(prop::option::of(text()), 5),
        phones in vec((prop::option::of(text()), text()), 0..8),
        emails in vec((prop::option::of(text()), text()), 0..3),
        urls in vec((prop::option::of(text()), text()), 0..7),
        addresses in vec((prop::option::of(text()), vec(prop::option::of(text()), 6), text()), 0..6),
        groups in vec(text(), 0..3),
    ) {
        let elements = |list: &[(Option<String>, String)], content: &str| -> Vec<Value> {
            list.iter().map(|(label, text)| json!({"label": label, content: text})).collect()
        };
        let addresses = addresses.iter().map(|(label, parts, street)| json!({
            "label": label, "street": street, "locality": parts[0], "region": parts[1], "postal_code": parts[2],
            "country": parts[3], "po_box": parts[4], "extended": parts[5],
        }));
        let addresses: Vec<Value> = addresses.collect();
        let contact = json!({
            "name": name, "name_parts": {"family": parts[0], "given": parts[1], "additional": parts[2], "prefix": parts[3],
            "suffix": parts[4]}, "organization": scalars[0], "title": scalars[1], "address": scalars[2], "note": scalars[3],
            "phones": elements(&phones, "number"), "emails": elements(&emails, "address"),
            "urls": elements(&urls, "url"), "addresses": addresses, "groups": groups,
        });
        assert_survives_export_and_import(&contact);
    }

    #[test]
    fn any_bytes_can_be_read_without_a_panic(
        bytes in vec(any::<u8>(), 0..200),
        text in "([\",; é\r\n\u{feff}]|Name|Phone|5550100|sep=){0,30}",
    ) {
        for file in [&bytes, text.as_bytes()] {
            let _refused = read(file, "#1=name");
        }
        read(format!("Name,Phone\nAda,5550101\n{text}"), "").expect("no row refuses a file");
    }

    #[test]
    fn a_row_with_any_quotes_does_not_change_its_neighbours(odd in "[\",a ]{0,12}", is_quoted: bool) {
        let eve = if is_quoted { "\"Eve\",\"5550102\"" } else { "Eve,5550102" };
        let file = format!("Name,Phone\nAda,5550101\n{odd}\n{eve}\n");
        let rows = read(file, "").expect("no row refuses a file");
        let last = rows.last().expect("there are rows").as_ref().expect("the row is valid");
        assert_eq!((&*last.draft.name, &*last.draft.phones[0].content), ("Eve", "5550102"));
    }
}
