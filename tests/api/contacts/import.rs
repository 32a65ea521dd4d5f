//! Import of vCards in the styles of several programs.

use std::{fs, path::PathBuf};

use serde_json::{Value, json};

use crate::support::{
    nodes::TestNode,
    responses::{expect, expect_problem, send},
};

const FILES: [(&str, usize); 8] = [
    ("android.vcf", 6),
    ("evolution.vcf", 1),
    ("gmail.vcf", 1),
    ("iphone.vcf", 1),
    ("gmail-several.vcf", 3),
    ("outlook.vcf", 1),
    ("plain-3.0.vcf", 2),
    ("plain-4.0.vcf", 1),
];

fn file(name: &str) -> Vec<u8> {
    let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data/vcards");
    fs::read(directory.join(name)).expect("the test data is there")
}

pub(crate) async fn import(server: &TestNode, bytes: impl Into<Vec<u8>>) -> Value {
    let request = server
        .request("POST", "/v1/contacts/import?group=")
        .header("content-type", "text/vcard");
    expect(send(request.body(bytes.into())).await, 200).await
}

/// Returns the contacts that the file `name` makes.
async fn contacts(name: &str) -> Vec<Value> {
    let server = TestNode::start_api().await;
    let report = import(&server, file(name)).await;
    let mut contacts = Vec::new();
    for card in report["cards"].as_array().expect("cards") {
        let id = card["id"].as_str().unwrap_or_else(|| panic!("{card}"));
        let contact = expect(server.get(&format!("/v1/contacts/{id}")).await, 200).await;
        assert_eq!(contact["name"], card["name"]);
        assert_eq!(contact["vcard"], card["kept"]);
        contacts.push(contact);
    }
    contacts
}

fn numbers(contact: &Value) -> Vec<(&str, &str)> {
    let phones = contact["phones"].as_array().expect("phones").iter();
    phones
        .map(|phone| {
            let label = phone["label"].as_str().unwrap_or_default();
            (label, phone["number"].as_str().expect("a number"))
        })
        .collect()
}

/// Returns the parts of an address that have a value.
fn address(contact: &Value, index: usize) -> Value {
    let mut address = contact["addresses"][index].clone();
    let parts = address.as_object_mut().expect("an address");
    parts.retain(|name, part| name != "id" && !part.is_null());
    address
}

fn retained(contact: &Value) -> Vec<&str> {
    let names = contact["vcard"].as_array().expect("names").iter();
    names.map(|name| name.as_str().expect("a name")).collect()
}

#[tokio::test]
async fn every_sample_file_is_imported_and_a_second_import_changes_nothing() {
    let server = TestNode::start_api().await;
    let other = TestNode::start_api().await;
    for (name, cards) in FILES {
        let first = import(&server, file(name)).await;
        assert_eq!(first["created"], cards, "{name}: {first}");
        assert_eq!(first["rejected"], 0, "{name}");
        let root = server.vectors();
        let second = import(&server, file(name)).await;
        assert_eq!(second["unchanged"], cards, "{name}: {second}");
        assert_eq!(server.vectors(), root, "{name}");
        let there = import(&other, file(name)).await;
        for (card, like) in first["cards"]
            .as_array()
            .expect("cards")
            .iter()
            .zip(there["cards"].as_array().expect("cards"))
        {
            assert_eq!(card["id"], like["id"], "{name}");
            assert!(card.get("rejected").is_none(), "{name}: {card}");
        }
    }
}

#[tokio::test]
async fn android_vcard_21_with_quoted_printable_and_charsets() {
    let cards = contacts("android.vcf").await;
    assert_eq!(
        cards[0]["name"], "ferry@harbour.example",
        "a card without a name gets its e-mail address as name"
    );
    assert_eq!(cards[0]["groups"], json!(["My Contacts"]));
    assert_eq!(cards[2]["name"], "Þóra Ýr Ásdal");
    assert_eq!(numbers(&cards[2]), [("cell", "5550140")]);
    assert_eq!(
        cards[3]["name"], "Василиса Пчёлкина",
        "a soft line break within a name"
    );
    assert_eq!(
        numbers(&cards[3]),
        [
            ("cell", "5550141"),
            ("home", "5550142"),
            ("cell", "5550143"),
            ("home", "5550144")
        ]
    );
    let note = cards[3]["note"].as_str().expect("a note");
    assert!(
        note.starts_with("Приносит мёд по пятницам") && !note.contains('='),
        "{note}"
    );
    assert_eq!(
        retained(&cards[3])
            .iter()
            .filter(|name| **name == "NOTE")
            .count(),
        2
    );
    assert_eq!(
        numbers(&cards[4]),
        [
            ("cell", "5550141"),
            ("work", "5550141"),
            ("work fax", "5550141")
        ]
    );
    assert_eq!(cards[4]["emails"][0]["address"], "ozgur@bakery.example");
    assert_eq!(cards[4]["emails"][1]["address"], "henüzöğrenemediğimadres");
    assert_eq!(cards[4]["organization"], "Güneş Fırını ve Çörekçisi");
    assert!(retained(&cards[4]).contains(&"PHOTO"));
    let urls: Vec<&Value> = (0..2)
        .map(|index| &cards[4]["urls"][index]["url"])
        .collect();
    assert_eq!(urls, ["www.bakery.example", "http://www.bakery.example"]);
    assert!(
        !retained(&cards[4]).contains(&"URL"),
        "a field has all of the URL"
    );
    let organization = cards[5]["organization"].as_str().expect("all of them");
    assert!(organization.starts_with("Συνεταιρισμός Ελαιοπαραγωγών Κάτω Λιμανιού; "));
    assert_eq!(
        retained(&cards[5])
            .iter()
            .filter(|name| **name == "ORG")
            .count(),
        3
    );
}

#[tokio::test]
async fn evolution_vcard_30_with_folding_and_a_uuid() {
    let card = &contacts("evolution.vcf").await[0];
    assert_eq!(card["id"], "9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84");
    assert_eq!(card["name"], "Dr. Maren Ilse, Runa Tidewell PhD");
    assert_eq!(card["organization"], "Seamark");
    assert_eq!(card["department"], "Surveys; Chart Room");
    assert_eq!(card["title"], "Tide Analyst");
    assert_eq!(card["birthday"], "1974-09-17");
    assert_eq!(
        numbers(card),
        [("cell", "207-555-0102"), ("work", "207-555-0101")]
    );
    assert_eq!(card["emails"][0]["address"], "maren@seamark.example");
    assert_eq!(card["emails"][0]["label"], "work");
    assert_eq!(card["urls"][0]["url"], "http://www.seamark.example");
    assert_eq!(
        address(card, 0),
        json!({"label": "home", "po_box": "Box 41", "street": "8 Cormorant Terrace", "locality": "Gullhaven",
            "region": "Outer Banks", "postal_code": "04999", "country": "Free Northern Isles"})
    );
    assert_eq!(card["address"], Value::Null);
    assert!(
        !retained(card).contains(&"ADR"),
        "a field has all of the address"
    );
    assert_eq!(card["groups"], json!(["VIP"]));
    let note = card["note"].as_str().expect("a note");
    assert!(note.starts_with(
        "She keeps the tide tables of the northern islands, and calls them \"the book\" when"
    ));
    assert!(note.ends_with("if the wind allows it."));
    assert_eq!(
        card["name_parts"],
        json!({"family": "Tidewell", "given": "Maren", "additional": "Ilse, Runa", "prefix": "Dr.", "suffix": "PhD"})
    );
    for name in [
        "UID",
        "X-AIM",
        "URL",
        "X-EVOLUTION-SPOUSE",
        "REV",
        "X-COUCHDB-APPLICATION-ANNOTATIONS",
    ] {
        assert!(retained(card).contains(&name), "{name}");
    }
    assert!(
        !retained(card).contains(&"TITLE"),
        "a field has all of the title"
    );
}

#[tokio::test]
async fn gmail_vcard_30_with_groups_and_lines_within_an_address() {
    let card = &contacts("gmail.vcf").await[0];
    assert_eq!(card["name"], "Dr. Maren Ilse, Runa Tidewell PhD");
    assert_eq!(
        address(card, 0),
        json!({"label": "home", "extended": "Cormorant Terrace\nFlat 2\nOld Quay, Gullhaven 04999\nFree Northern Isles"})
    );
    assert_eq!(card["emails"][0]["label"], "home");
    assert_eq!(
        numbers(card),
        [("cell", "207-555-0101"), ("home", "207-555-0102")]
    );
    let note = card["note"].as_str().expect("a note");
    assert!(
        note.contains("\"the book\"") && note.ends_with("allows it.\nTea: green"),
        "{note}"
    );
    assert_eq!(
        retained(card)
            .iter()
            .filter(|name| **name == "X-ABLABEL")
            .count(),
        2
    );
    assert!(retained(card).contains(&"X-PHONETIC-FIRST-NAME"));
}

#[tokio::test]
async fn iphone_vcard_30_with_custom_labels_and_a_photo() {
    let card = &contacts("iphone.vcf").await[0];
    assert_eq!(card["name"], "Dr. Maren Ilse Runa Tidewell PhD");
    assert_eq!(card["birthday"], "1974-09-18");
    assert_eq!(
        numbers(card),
        [
            ("cell", "207-555-0101"),
            ("home", "207-555-0102"),
            ("work", "207-555-0103"),
            ("home fax", "207-555-0104"),
            ("work fax", "207-555-0105"),
            ("pager", "207-555-0106"),
            ("AssistantPhone", "207-555-0107"),
        ]
    );
    assert_eq!(
        [
            &card["addresses"][0]["street"],
            &card["addresses"][1]["street"]
        ],
        ["Cormorant Terrace 8,", "Pier 3\nSignal Tower\nRoom 12"]
    );
    assert_eq!(card["addresses"][1]["label"], "work");
    for name in ["PHOTO", "PRODID", "X-ABADR", "ADR", "URL"] {
        assert!(retained(card).contains(&name), "{name}");
    }
}

#[tokio::test]
async fn outlook_vcard_21_with_bare_types() {
    let card = &contacts("outlook.vcf").await[0];
    assert_eq!(card["name"], "Mr. Tobias Quillfeather Jr.");
    assert_eq!(card["organization"], "Inkworks");
    assert_eq!(card["birthday"], "1931-07-04");
    assert_eq!(
        numbers(card),
        [
            ("work", "(802) 555-0111"),
            ("home", "(802) 555-0112"),
            ("cell", "(802) 555-0114"),
            ("work fax", "(802) 555-0113"),
        ]
    );
    assert_eq!(card["emails"][0]["address"], "tobias@inkworks.example");
    assert_eq!(
        card["note"],
        "Open orders\t\nTwo atlases in linen.\nThe captain's log isn't dry yet.\nCall on Monday"
    );
    assert_eq!(
        address(card, 0),
        json!({"label": "work", "extended": "Back Office", "street": "17 Vellum Row", "locality": "Paper Falls",
            "region": "VT", "postal_code": "05999", "country": "USA"})
    );
    for name in [
        "KEY",
        "PHOTO",
        "LABEL",
        "X-MS-TEL",
        "X-MS-OL-DESIGN",
        "FBURL",
        "ROLE",
    ] {
        assert!(retained(card).contains(&name), "{name}");
    }
}

#[tokio::test]
async fn plain_vcards_30_and_40_are_imported() {
    let cards = contacts("plain-3.0.vcf").await;
    assert_eq!(cards[0]["name"], "Ansel Thornapple");
    assert_eq!(
        address(&cards[0], 0),
        json!({"label": "work", "street": "310 Cider Lane", "locality": "Pippin", "region": "WA",
            "postal_code": "98999-0310", "country": "U.S.A."})
    );
    assert_eq!(cards[0]["emails"][1]["address"], "ansel@mail.example");
    assert_eq!(cards[1]["organization"], "Meadow Seeds Corp.");
    assert_eq!(cards[1]["addresses"][0]["locality"], "Clover Hill");
    let card = &contacts("plain-4.0.vcf").await[0];
    assert_eq!(card["name"], "Odile Brisevent");
    assert_eq!(card["birthday"], "--11-05");
    assert_eq!(
        numbers(card),
        [
            ("work", "+1-506-555-0131;ext=27"),
            ("work cell video text", "+1-506-555-0132")
        ]
    );
    assert_eq!(card["organization"], "Atelier Girouette");
    for name in [
        "N",
        "ANNIVERSARY",
        "GENDER",
        "LANG",
        "GEO",
        "KEY",
        "TZ",
        "TEL",
    ] {
        assert!(retained(card).contains(&name), "{name}");
    }
    assert_eq!(card["name_parts"]["suffix"], "arch. dipl, Ph.D.");
    let url = &card["urls"][0];
    assert_eq!(
        (&url["label"], &url["url"]),
        (&json!("home"), &json!("http://odile.example"))
    );
    let plain = &contacts("gmail-several.vcf").await;
    assert_eq!(plain[2]["name"], "Wren Saltmarsh");
}

pub(crate) fn card(lines: &str) -> String {
    format!("BEGIN:VCARD\r\nVERSION:3.0\r\n{lines}\r\nEND:VCARD\r\n")
}

#[tokio::test]
async fn cards_that_cannot_be_imported_are_reported_and_the_others_are_imported() {
    let server = TestNode::start_api().await;
    let photo = format!("FN:Photo\r\nPHOTO;ENCODING=b:{}", "A".repeat(100));
    let file = [
        card("FN:Good\r\nnot a property"),
        card("X-NOTHING:1"),
        card(&photo),
        "BEGIN:VCARD\r\nFN:Torn\r\n".to_owned(),
    ]
    .concat();
    let report = import(&server, file).await;
    let cards = &report["cards"];
    assert_eq!(report["created"], 2, "{report}");
    assert_eq!(report["rejected"], 2, "{report}");
    assert_eq!(cards[0]["rejected"][0]["property"], "not a property");
    assert_eq!(cards[1]["status"], "rejected");
    assert!(
        cards[1]["problem"]
            .as_str()
            .expect("a problem")
            .contains("FN")
    );
    assert_eq!(cards[2]["kept"], json!(["PHOTO"]));
    assert!(
        cards[3]["problem"]
            .as_str()
            .expect("a problem")
            .contains("END:VCARD")
    );
}

#[tokio::test]
async fn files_that_are_not_vcards_are_refused() {
    let server = TestNode::start_api().await;
    let post = |body: Vec<u8>, content_type: &'static str| {
        let request = server
            .request("POST", "/v1/contacts/import")
            .header("content-type", content_type);
        send(request.body(body))
    };
    for garbage in [
        &b""[..],
        b"hello",
        b"\xff\xfe\xfd",
        b"\x00\x01",
        b"END:VCARD\r\nBEGIN:VCALENDAR",
    ] {
        expect_problem(
            post(garbage.to_vec(), "text/vcard").await,
            422,
            Some("body"),
        )
        .await;
    }
    for content_type in [
        "application/json",
        "multipart/form-data; boundary=x",
        "text/vcard; charset=klingon",
    ] {
        let response = post(card("FN:Ada").into_bytes(), content_type).await;
        expect_problem(response, 415, Some("Content-Type")).await;
    }
    let listed = expect(server.get("/v1/contacts").await, 200).await;
    assert_eq!(listed["items"], json!([]));
}

#[tokio::test]
async fn a_declared_charset_is_used_and_an_undeclared_one_is_refused() {
    let server = TestNode::start_api().await;
    let latin = b"BEGIN:VCARD\r\nVERSION:3.0\r\nFN:Andr\xe9\r\nEND:VCARD\r\n".to_vec();
    let silent = server.request("POST", "/v1/contacts/import");
    expect_problem(send(silent.body(latin.clone())).await, 422, Some("body")).await;
    let request = server
        .request("POST", "/v1/contacts/import")
        .header("content-type", "text/x-vcard; charset=\"ISO-8859-1\"");
    let report = expect(send(request.body(latin)).await, 200).await;
    assert_eq!(report["cards"][0]["name"], "André");
}

#[tokio::test]
async fn a_changed_card_updates_its_contact_and_the_same_card_keeps_an_edit() {
    let server = TestNode::start_api().await;
    let uid = "UID:not-a-uuid\r\n";
    let first = card(&format!("{uid}FN:Ada\r\nTEL;TYPE=home:1\r\nREV:1"));
    let report = import(&server, first.clone()).await;
    let id = report["cards"][0]["id"].as_str().expect("an id").to_owned();
    assert!(
        report["cards"][0]["kept"]
            .as_array()
            .expect("names")
            .contains(&json!("UID"))
    );
    let at = format!("/v1/contacts/{id}");
    let patch = json!({"title": "Countess", "name": "Ada L."});
    expect(server.json("PATCH", &at, &patch).await, 200).await;
    assert_eq!(import(&server, first).await["unchanged"], 1);
    assert_eq!(expect(server.get(&at).await, 200).await["name"], "Ada L.");
    let second = card(&format!(
        "{uid}FN:Ada Lovelace\r\nTEL;TYPE=home:1\r\nTEL:2\r\nREV:2"
    ));
    let report = import(&server, second).await;
    assert_eq!(report["updated"], 1, "{report}");
    let contact = expect(server.get(&at).await, 200).await;
    assert_eq!(contact["name"], "Ada Lovelace");
    assert_eq!(contact["title"], "Countess");
    assert_eq!(numbers(&contact), [("home", "1"), ("", "2")]);
    assert_eq!(retained(&contact), ["UID", "REV"]);
}

#[tokio::test]
async fn two_cards_of_one_contact_in_one_file_are_imported_in_order() {
    let server = TestNode::start_api().await;
    let file =
        card("UID:u\r\nFN:Ada\r\nTEL:1") + &card("UID:u\r\nFN:Ada Lovelace\r\nTEL:1\r\nTEL:2");
    let report = import(&server, file.clone()).await;
    assert_eq!(report["cards"][0]["status"], "created");
    assert_eq!(report["cards"][1]["status"], "updated");
    let id = report["cards"][1]["id"].as_str().expect("an id").to_owned();
    let contact = expect(server.get(&format!("/v1/contacts/{id}")).await, 200).await;
    assert_eq!(numbers(&contact), [("", "1"), ("", "2")]);
    assert_eq!(import(&server, file).await["unchanged"], 2);
    let twice = import(&server, card("FN:Eve").repeat(3)).await;
    assert_eq!(
        (&twice["created"], &twice["unchanged"]),
        (&json!(1), &json!(2))
    );
}

#[tokio::test]
async fn a_put_keeps_the_lines_of_a_card_that_are_left_for_export() {
    let server = TestNode::start_api().await;
    let report = import(&server, card("UID:u\r\nFN:Ada\r\nX-SPOUSE:William")).await;
    let at = format!(
        "/v1/contacts/{}",
        report["cards"][0]["id"].as_str().expect("an id")
    );
    let put = expect(
        server.json("PUT", &at, &json!({"name": "Ada L."})).await,
        200,
    )
    .await;
    assert_eq!(retained(&put), ["UID", "X-SPOUSE"]);
    server.delete(&at).await;
    let put = expect(server.json("PUT", &at, &json!({"name": "Eve"})).await, 201).await;
    assert_eq!(retained(&put), [""; 0]);
}

#[tokio::test]
async fn several_cards_of_one_contact_change_it_on_each_import() {
    let server = TestNode::start_api().await;
    let first = card("UID:u\r\nFN:Ada\r\nREV:1");
    let file = [first.clone(), card("UID:u\r\nFN:Ada\r\nREV:2")].concat();
    import(&server, file.clone()).await;
    let root = server.vectors();
    assert_eq!(import(&server, file.clone()).await["unchanged"], 2);
    // The node also recognises the first of the two cards alone.
    assert_eq!(import(&server, first).await["unchanged"], 1);
    assert_eq!(import(&server, file).await["unchanged"], 2);
    assert_eq!(server.vectors(), root);
}
