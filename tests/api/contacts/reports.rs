//! Problems that people reported with other address books (`tests/data/reports/NOTICE`) do not
//! occur here.

use std::{fs, path::Path};

use serde_json::{Value, json};

use crate::support::{
    nodes::TestNode,
    responses::{expect, send},
};

mod forms;
mod values;

fn file(name: &str) -> Vec<u8> {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/reports");
    fs::read(data.join(name)).expect("the test data is there")
}

async fn import_as(server: &TestNode, content_type: &str, bytes: impl Into<Vec<u8>>) -> Value {
    let request = server.request("POST", "/v1/contacts/import?group=");
    let request = request.header("content-type", content_type);
    expect(send(request.body(bytes.into())).await, 200).await
}

async fn import(server: &TestNode, name: &str) -> Value {
    let is_csv = Path::new(name)
        .extension()
        .is_some_and(|extension| extension == "csv");
    let content_type = if is_csv { "text/csv" } else { "text/vcard" };
    import_as(server, content_type, file(name)).await
}

/// Returns how many cards were created, updated, unchanged and rejected.
fn counts(report: &Value) -> [u64; 4] {
    ["created", "updated", "unchanged", "rejected"]
        .map(|count| report[count].as_u64().unwrap_or_else(|| panic!("{report}")))
}

async fn list(server: &TestNode, query: &str) -> Vec<Value> {
    let page = expect(server.get(&format!("/v1/contacts{query}")).await, 200).await;
    page["items"].as_array().expect("items").clone()
}

fn names(contacts: &[Value]) -> Vec<&str> {
    let names = contacts.iter().map(|contact| &contact["name"]);
    names.map(|name| name.as_str().expect("a name")).collect()
}

fn card(lines: &[&str]) -> String {
    let lines = lines.join("\r\n");
    format!("BEGIN:VCARD\r\nVERSION:3.0\r\n{lines}\r\nEND:VCARD\r\n")
}

#[tokio::test]
async fn a_card_that_another_program_wrote_later_belongs_to_the_same_person() {
    let server = TestNode::start_api().await;
    let report = import(&server, "ios-update-duplicates-whole-book.vcf").await;
    assert_eq!(counts(&report), [1, 0, 1, 0], "{report}");
    assert_eq!(names(&list(&server, "").await), ["Mia Sand"]);
    for same in [
        // Lines in another order, with other types and groups, in an old version, or with accents
        // composed in another way.
        card(&[
            "TEL;TYPE=CELL:+45 20 00 00 01",
            "FN:Mia Sand",
            "N:Sand;Mia;;;",
        ]),
        card(&[
            "FN:Mia Sand",
            "N:Sand;Mia",
            "item1.TEL:+45 2000 0001",
            "X-ABShowAs:PERSON",
        ]),
        "BEGIN:VCARD\nVERSION:2.1\nN:Sand;Mia\nFN:Mia Sand\nTEL;CELL:+45 20000001\nEND:VCARD\n"
            .to_owned(),
    ] {
        let report = import_as(&server, "text/vcard", same.clone()).await;
        assert_eq!(report["created"], 0, "{same}");
    }
    assert_eq!(list(&server, "").await.len(), 1);
    let other = card(&["FN:Mia Sand", "N:Sand;Mia;;;", "TEL:+45 20 00 00 02"]);
    import_as(&server, "text/vcard", other).await;
    assert_eq!(
        list(&server, "").await.len(),
        2,
        "another person can have the same name"
    );
}

#[tokio::test]
async fn two_people_with_one_uid_are_two_people() {
    let server = TestNode::start_api().await;
    let name = "two-people-one-uid-mixed.vcf";
    assert_eq!(counts(&import(&server, name).await), [2, 0, 0, 0]);
    let people = list(&server, "").await;
    assert_eq!(names(&people), ["Chipo Banda", "Nils Ahlgren"]);
    assert_eq!(people[0]["phones"].as_array().map(Vec::len), Some(1));
    assert_eq!(people[0]["note"], Value::Null);
    assert_eq!(counts(&import(&server, name).await), [0, 0, 2, 0]);
    // A couple shares a lot of data.
    let couple = card(&["UID:u", "FN:Ida Berg", "TEL;TYPE=HOME:5550100"])
        + &card(&["UID:u", "FN:Jan Berg", "TEL;TYPE=HOME:5550100"]);
    assert_eq!(
        counts(&import_as(&server, "text/vcard", couple).await),
        [2, 0, 0, 0]
    );
    // The other card is in another file.
    let other = card(&["UID:e472ea61", "FN:Tove Lind", "TEL:5550123"]);
    assert_eq!(
        counts(&import_as(&server, "text/vcard", other).await),
        [1, 0, 0, 0]
    );
    // A person who marries or gets another number stays the same person.
    for changed in [
        card(&["UID:u", "FN:Ida Lund", "TEL;TYPE=HOME:5550100"]),
        card(&["UID:u", "FN:Ida Lund", "TEL;TYPE=HOME:5550199"]),
    ] {
        let report = import_as(&server, "text/vcard", changed).await;
        assert_eq!(counts(&report), [0, 1, 0, 0], "{report}");
    }
    assert_eq!(
        names(&list(&server, "").await),
        [
            "Chipo Banda",
            "Ida Lund",
            "Jan Berg",
            "Nils Ahlgren",
            "Tove Lind"
        ]
    );
}

#[tokio::test]
async fn contacts_stay_merged_when_their_file_is_imported_again() {
    let server = TestNode::start_api().await;
    let name = "merged-duplicate-comes-back.vcf";
    assert_eq!(counts(&import(&server, name).await), [2, 0, 0, 0]);
    let third = card(&["UID:third", "FN:Noor Haddad", "TITLE:Baker"]);
    import_as(&server, "text/vcard", third.clone()).await;
    let merge = async |one: &str, other: &str| {
        let path = format!("/v1/contacts/{one}/merge/{other}");
        expect(server.json("POST", &path, &json!({})).await, 200).await
    };
    let found = list(&server, "").await;
    let ids: Vec<&str> = found
        .iter()
        .filter_map(|contact| contact["id"].as_str())
        .collect();
    merge(ids[0], ids[1]).await;
    merge(ids[2], ids[0]).await;
    assert_eq!(counts(&import(&server, name).await), [0, 0, 2, 0]);
    assert_eq!(
        import_as(&server, "text/vcard", third).await["unchanged"],
        1
    );
    let before = list(&server, "").await;
    assert_eq!(before.len(), 1);
    // New data in such a card is added, and existing data comes first.
    let changed = card(&["UID:third", "FN:Noor Haddad", "TITLE:Cook", "TEL:5550188"]);
    assert_eq!(
        import_as(&server, "text/vcard", changed).await["updated"],
        1
    );
    let after = list(&server, "").await;
    assert_eq!(after.len(), 1);
    assert_eq!(after[0]["phones"].as_array().map(Vec::len), Some(2));
}

/// Returns the fields of a contact that have a value, without its times and its kept lines.
fn filled_fields(contact: &Value) -> Value {
    let mut contact = contact.clone();
    let fields = contact.as_object_mut().expect("an object");
    let silent = [
        "id",
        "version",
        "created_at",
        "updated_at",
        "revived",
        "conflicts",
        "vcard",
    ];
    fields.retain(|name, value| {
        !silent.contains(&name.as_str()) && !value.is_null() && *value != json!([])
    });
    contact
}

#[tokio::test]
async fn a_group_card_makes_no_contact_and_its_members_get_the_group() {
    let server = TestNode::start_api().await;
    let name = "apple-group-becomes-a-person.vcf";
    let report = import(&server, name).await;
    assert_eq!(counts(&report), [1, 0, 0, 0], "{report}");
    assert_eq!(
        (&report["groups"], &report["cards"][1]["status"]),
        (&json!(1), &json!("group"))
    );
    assert_eq!(names(&list(&server, "?group=Choir").await), ["Gina Rossi"]);
    assert_eq!(names(&list(&server, "").await), ["Gina Rossi"]);
    let gina = "/v1/contacts/11111111-2222-4333-8444-555555555501";
    expect(
        server.json("PATCH", gina, &json!({"groups": []})).await,
        200,
    )
    .await;
    assert_eq!(counts(&import(&server, name).await), [0, 0, 1, 0]);
    assert!(
        list(&server, "?group=Choir").await.is_empty(),
        "Gina has left the group"
    );
    // A group in vCard 4.0 that comes before its members, one of whom has no card.
    let file = "BEGIN:VCARD\nVERSION:4.0\nKIND:group\nFN:Crew\nMEMBER:urn:uuid:11111111-2222-4333-8444-555555555503\n\
        MEMBER:mailto:x@example.org\nNOTE:x\nEND:VCARD\n\
        BEGIN:VCARD\nVERSION:4.0\nUID:urn:uuid:11111111-2222-4333-8444-555555555503\nFN:Ole\nCATEGORIES:Old\nEND:VCARD\n";
    let report = import_as(&server, "text/vcard", file).await;
    assert_eq!(
        list(&server, "?group=Crew").await[0]["groups"],
        json!(["Crew", "Old"])
    );
    let refused = report["cards"][0]["rejected"]
        .as_array()
        .expect("refused values");
    assert_eq!(refused.len(), 2, "{report}");
}

#[tokio::test]
async fn people_are_found_by_nickname_and_by_any_part_of_a_name_without_spaces() {
    let server = TestNode::start_api().await;
    import(&server, "nickname-not-found.vcf").await;
    import(&server, "given-name-without-space-not-found.vcf").await;
    import_as(
        &server,
        "text/vcard",
        card(&["FN:김민준"]) + &card(&["FN:สมชาย ใจดี"]),
    )
    .await;
    for (query, name) in [
        ("Peggy", "Margaret Holm"),
        ("花子", "佐藤花子"),
        ("佐藤", "佐藤花子"),
        ("佐藤 花子", "佐藤花子"),
        ("山田太郎", "山田 太郎"),
        ("山田", "山田 太郎"),
        ("太郎", "山田 太郎"),
        ("민준", "김민준"),
        ("สมชายใจดี", "สมชาย ใจดี"),
    ] {
        assert_eq!(
            names(&list(&server, &format!("?q={query}")).await),
            [name],
            "{query}"
        );
    }
    assert_eq!(list(&server, "?q=peggy").await[0]["nickname"], "Peggy");
}

/// Returns every address book in the test data, with its content type and its name.
fn all_files() -> Vec<(&'static str, String, Vec<u8>)> {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
    let mut files = Vec::new();
    for directory in ["vcards", "reports"] {
        for entry in fs::read_dir(data.join(directory)).expect("the test data is there") {
            let path = entry.expect("the directory can be read").path();
            let content_type = match path.extension().and_then(|extension| extension.to_str()) {
                _ if path.ends_with("utf16-without-mark.vcf") => "text/vcard; charset=utf-16be",
                Some("vcf") => "text/vcard",
                Some("csv") => "text/csv",
                _ => continue,
            };
            let bytes = fs::read(&path).expect("the file can be read");
            files.push((content_type, path.display().to_string(), bytes));
        }
    }
    files
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn importing_a_file_again_or_its_exports_on_any_node_changes_nothing() {
    let one = TestNode::start_api().await;
    for (content_type, name, bytes) in all_files() {
        import_as(&one, content_type, bytes.clone()).await;
        let root = one.vectors();
        let again = import_as(&one, content_type, bytes).await;
        assert_eq!(counts(&again)[..2], [0, 0], "{name}: {again}");
        assert_eq!(one.vectors(), root, "{name}");
    }
    let people = list(&one, "?limit=1000").await;
    let mut exports = Vec::new();
    for (format, content_type) in [
        ("vcard3", "text/vcard"),
        ("vcard4", "text/vcard"),
        ("csv", "text/csv"),
    ] {
        let path = format!("/v1/contacts/export?format={format}");
        exports.push((
            content_type,
            format,
            one.get(&path).await.text().await.expect("text"),
        ));
    }
    let root = one.vectors();
    for (content_type, format, file) in &exports {
        let report = import_as(&one, content_type, file.clone()).await;
        assert_eq!(
            counts(&report),
            [0, 0, people.len() as u64, 0],
            "{format}: {report}"
        );
        assert_eq!(one.vectors(), root, "{format}");
    }
    // A CSV file has no photos and no lines that cards keep for export.
    let comparable = |people: &[Value], format: &str| {
        let mut people: Vec<Value> = people.iter().map(filled_fields).collect();
        for person in people.iter_mut().filter(|_| format == "csv") {
            person.as_object_mut().expect("an object").remove("photo");
        }
        people
    };
    for order in [&[0, 1, 2][..], &[1, 2, 0], &[2]] {
        let other = TestNode::start_api().await;
        for (step, export) in order.iter().enumerate() {
            let (content_type, format, file) = &exports[*export];
            let report = import_as(&other, content_type, file.clone()).await;
            let expected = if step == 0 {
                [people.len() as u64, 0]
            } else {
                [0, 0]
            };
            assert_eq!(counts(&report)[..2], expected, "{format}: {report}");
            let there = list(&other, "?limit=1000").await;
            assert_eq!(
                comparable(&there, format),
                comparable(&people, format),
                "{format}"
            );
        }
    }
}
