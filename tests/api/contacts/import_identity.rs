//! An import mixes up no people, and takes back no edits.

use serde_json::{Value, json};

use super::import::card;
use crate::support::{
    nodes::TestNode,
    responses::{expect, send},
};

async fn post(server: &TestNode, query: &str, file: &str) -> Value {
    let media_type = if file.starts_with("BEGIN") {
        "text/vcard"
    } else {
        "text/csv"
    };
    let request = server.request("POST", &format!("/v1/contacts/import{query}"));
    let request = request.header("content-type", media_type);
    expect(send(request.body(file.to_owned())).await, 200).await
}

/// Returns how many cards were created, updated and unchanged.
async fn import(server: &TestNode, file: &str) -> [Value; 3] {
    let report = post(server, "", file).await;
    ["created", "updated", "unchanged"].map(|count| report[count].clone())
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

fn path(report: &Value, index: usize) -> String {
    format!("/v1/contacts/{}", text(&report["cards"][index]["id"]))
}

/// Returns name, title and numbers of each contact.
async fn book(server: &TestNode) -> Vec<String> {
    let page = expect(server.get("/v1/contacts").await, 200).await;
    let mut lines = Vec::new();
    for contact in page["items"].as_array().expect("items") {
        let mut line = vec![text(&contact["name"])];
        line.extend(contact["title"].as_str());
        let phones = contact["phones"].as_array().expect("phones");
        line.extend(phones.iter().map(|phone| text(&phone["number"])));
        lines.push(line.join(", "));
    }
    lines.sort();
    lines
}

async fn patch(server: &TestNode, path: &str, body: Value) {
    expect(server.json("PATCH", path, &body).await, 200).await;
}

/// Creates the contact `7`, and returns the export as a spreadsheet saves it.
async fn saved_export(server: &TestNode, name: &str) -> String {
    let phones =
        ["+442079460001", "01614960002", "5550003"].map(|number| json!({"number": number}));
    let contact =
        json!({"name": name, "title": "Cook", "phones": phones, "birthday": "1975-03-04"});
    expect(server.json("PUT", "/v1/contacts/7", &contact).await, 201).await;
    let response = server.get("/v1/contacts/export?format=csv").await;
    let bytes = response.bytes().await.expect("a body");
    let file = str::from_utf8(&bytes).expect("the export is UTF-8");
    assert!(file.contains(r#","=""01614960002""","#), "{file}");
    let file = file.strip_prefix('\u{feff}').expect("a byte order mark");
    file.replace(['=', '"'], "").replace(',', ";")
}

#[tokio::test]
async fn people_with_the_same_serial_number_get_different_ids_on_any_node() {
    let office = TestNode::start_api().await;
    let ship = TestNode::start_api().await;
    let forms: [fn(&str, &str) -> String; 6] = [
        |name, phone| format!("ID,Name,Home Phone\nN/A,{name},{phone}\n"),
        |name, phone| format!("ID,Name,Work Phone\nanna,{name},{phone}\n"),
        |name, phone| card(&format!("UID:null\r\nFN:{name}\r\nTEL:{phone}")),
        |name, phone| format!("ID,Name,Phone\n1,{name},{phone}\n"),
        |name, phone| format!("ID,Name,Mobile\nC-1042,{name},{phone}\n"),
        |name, phone| card(&format!("UID:1\r\nFN:{name}\r\nTEL:{phone}")),
    ];
    for form in forms {
        let first = post(&office, "", &form("Anna Berg", "5550100")).await;
        for (name, phone) in [
            ("Anna Kowalski", "5550100"),
            ("Jan Berg", "5550100"),
            ("Anna Berg", "5550199"),
        ] {
            let here = post(&office, "", &form(name, phone)).await;
            assert_eq!(here["created"], 1, "{here}");
            let there = post(&ship, "", &form(name, phone)).await;
            assert_eq!(path(&there, 0), path(&here, 0));
            assert_ne!(path(&there, 0), path(&first, 0));
        }
    }
}

#[tokio::test]
async fn relatives_and_colleagues_with_a_copied_uuid_are_other_people() {
    let server = TestNode::start_api().await;
    for name in ["Jan Berg", "Jana Berg", "Jan Berg Jr.", "Jan Kowalski"] {
        let uid = "UID:9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84";
        let file = card(&format!("{uid}\r\nFN:{name}\r\nTEL;TYPE=work:5550100"));
        assert_eq!(import(&server, &file).await, [1, 0, 0], "{name}");
        assert_eq!(import(&server, &file).await, [0, 0, 1], "{name}");
    }
}

#[tokio::test]
async fn a_file_takes_back_edits_and_deletions_only_with_restore() {
    let server = TestNode::start_api().await;
    let file = "ID,Name,Title,Phone\n1,Ada,Cook,5550100\n2,Bob,,5550101\n3,Eve,,5550102\n";
    let first = post(&server, "", file).await;
    let imported = book(&server).await;
    patch(
        &server,
        &path(&first, 0),
        json!({"title": "Chef", "phones": [], "note": "x"}),
    )
    .await;
    server.delete(&path(&first, 1)).await;
    let vectors = server.vectors();
    let again = post(&server, "", file).await;
    let is_edited = |index: usize| again["cards"][index]["edited_since"] == true;
    assert_eq!([0, 1, 2].map(is_edited), [true, true, false]);
    let renumbered = file.trim().replace('\n', "\n9");
    assert_eq!(import(&server, &renumbered).await, [0, 0, 3]);
    assert_eq!(server.vectors(), vectors);

    let changed = file.replace("5550100", "5550100 ::: 5550177");
    assert_eq!(import(&server, &changed).await, [0, 1, 2]);
    assert_eq!(book(&server).await, ["Ada, Chef, 5550177", "Eve, 5550102"]);

    post(&server, "?restore=true", file).await;
    assert_eq!(book(&server).await, imported);
    let ada = expect(server.get(&path(&first, 0)).await, 200).await;
    assert_eq!(ada["note"], "x", "the file has no such column");
}

#[tokio::test]
async fn a_merge_keeps_both_notes_and_its_cards_stay_deleted_with_it() {
    let server = TestNode::start_api().await;
    let file = "Name,Notes\nAda,one\nAda L.,two\n";
    let report = post(&server, "", file).await;
    let ada = path(&report, 0);
    let note_after = async |action: &str| {
        let path = format!("{ada}/{action}/{}", text(&report["cards"][1]["id"]));
        expect(server.json("POST", &path, &json!({})).await, 200).await["note"].take()
    };
    assert_eq!(note_after("merge").await, "one\n\ntwo");
    patch(&server, &ada, json!({"note": "one!\n\ntwo\nthree"})).await;
    assert_eq!(note_after("unmerge").await, "one!\nthree");
    note_after("merge").await;
    server.delete(&ada).await;
    assert_eq!(import(&server, file).await, [0, 0, 2]);
    post(&server, "?restore=true", file).await;
    assert_eq!(book(&server).await, ["Ada"]);
}

#[tokio::test]
async fn corrections_in_an_export_merge_with_the_edits_since() {
    let server = TestNode::start_api().await;
    let file = saved_export(&server, "Ana Berg").await;
    let edit = json!({"title": "Chef", "phones": {"new": {"number": "5550004"}}});
    patch(&server, "/v1/contacts/7", edit).await;
    assert_eq!(import(&server, &file).await, [0, 0, 1]);
    for number in ["01614960008", "01614960009"] {
        let corrected = file.replace("01614960002", number).replace("5550003", "");
        assert_eq!(import(&server, &corrected).await, [0, 1, 0]);
        assert_eq!(
            book(&server).await,
            [format!("Ana Berg, Chef, +442079460001, {number}, 5550004")]
        );
    }
    // Somebody else has edited another copy of the export.
    import(
        &server,
        &file.replace("Ana ", "Anna ").replace("Cook", "Baker"),
    )
    .await;
    assert_eq!(
        book(&server).await,
        ["Anna Berg, Baker, +442079460001, 01614960009, 5550004"]
    );
    let conflicts = expect(server.get("/v1/contacts/7/conflicts").await, 200).await;
    assert!(conflicts.to_string().contains("Chef"), "{conflicts}");
    server.delete("/v1/contacts/7").await;
    assert_eq!(import(&server, &file).await, [0, 0, 1]);
}

#[tokio::test]
async fn damage_by_a_spreadsheet_and_missing_columns_change_nothing() {
    let server = TestNode::start_api().await;
    let file = saved_export(&server, "Nguyễn An").await;
    for (cell, saved) in [
        ("ễ", "?"),
        ("01614960002", "1614960002"),
        ("+442079460001", "4,42079E+11"),
        ("1975-03-04", "04.03.1975"),
        ("1975-03-04", "3/4/1975"),
        ("Phone 2 - Value", "Unknown"),
        ("Organization Title", "Unknown"),
    ] {
        assert_eq!(
            import(&server, &file.replace(cell, saved)).await,
            [0, 0, 1],
            "{saved}"
        );
    }
}

#[tokio::test]
async fn a_copied_row_of_an_export_with_another_person_makes_a_contact() {
    let server = TestNode::start_api().await;
    let file = saved_export(&server, "Anna Berg").await;
    let before = book(&server).await;
    let (header, row) = file.split_once('\n').expect("two lines");
    let relative = row.replace("Anna", "Jan");
    let colleague = row.replace("Berg", "Lind");
    let twin = row.replace("Anna", "Anne");
    let file = format!("{header}\n{relative}{colleague}{row}{twin}");
    assert_eq!(import(&server, &file).await, [3, 0, 1]);
    assert_eq!(import(&server, &file).await, [0, 0, 4]);
    assert_eq!(book(&server).await[0], before[0]);
}

#[tokio::test]
async fn an_export_that_was_saved_in_another_charset_changes_nothing() {
    let server = TestNode::start_api().await;
    let file = saved_export(&server, "Èâàí Ïåòðîâ").await;
    let bytes = file
        .chars()
        .map(|c| u8::try_from(c).expect("the text is Latin-1"));
    let request = server.request("POST", "/v1/contacts/import");
    let request = request.header("content-type", "text/csv; charset=windows-1252");
    let report = expect(send(request.body(bytes.collect::<Vec<u8>>())).await, 200).await;
    assert_eq!(report["unchanged"], 1, "{report}");
}

#[tokio::test]
async fn similar_names_with_one_random_id_are_two_people() {
    let server = TestNode::start_api().await;
    let pairs = [
        ["Mr Smith,5550100", "Mrs Smith,5550100"],
        ["Lê Hùng,5550100", "Lê Hưng,5550101"],
        ["John Ek,5550100", "J. Ek,5550101"],
        ["Anna,5550100", "Anna Berg,5550101"],
    ];
    for (index, pair) in pairs.into_iter().enumerate() {
        for row in pair {
            let file = format!("ID,Name,Phone\n4f7be89c1b0d{index},{row}\n");
            assert_eq!(import(&server, &file).await, [1, 0, 0], "{row}");
        }
    }
}

#[tokio::test]
async fn namesakes_in_one_list_stay_apart() {
    let server = TestNode::start_api().await;
    let file = "ID,Name,Title\n1,Wei,Cook\n2,Wei,Cook\n3,Wei,Cook\nNULL,Li,Cook\nNULL,Li,Mate";
    assert_eq!(import(&server, file).await, [5, 0, 0]);
    assert_eq!(import(&server, &file.replace('\n', "\n9")).await, [0, 0, 5]);
    let changed = file.replace("2,Wei,Cook", "2,Wei,Chef");
    assert_eq!(import(&server, &changed).await, [0, 1, 4]);
}

#[tokio::test]
async fn a_contact_of_several_rows_keeps_all_notes() {
    let server = TestNode::start_api().await;
    let file = "ID,Name,Phone,Note\n1,Ada,5550100,one\n1,Ada,5550100,two\n2,Ada L.,,three\n";
    let report = post(&server, "", file).await;
    let ada = path(&report, 0);
    let merge = format!("{ada}/merge/{}", text(&report["cards"][2]["id"]));
    expect(server.json("POST", &merge, &json!({})).await, 200).await;
    assert_eq!(post(&server, "?restore=true", file).await["unchanged"], 3);
    import(
        &server,
        &file.replace(",one", ",uno").replace("three", "tre"),
    )
    .await;
    let contact = expect(server.get(&ada).await, 200).await;
    assert_eq!(contact["note"], "one\n\ntwo\n\nthree\n\nuno\n\ntre");
}

#[tokio::test]
async fn an_edit_that_a_changed_file_replaces_stays_as_a_conflict() {
    let server = TestNode::start_api().await;
    let ada = path(
        &post(&server, "", "ID,Name,Title,Note\n1,Ada,Cook,a\n").await,
        0,
    );
    patch(&server, &ada, json!({"note": "office"})).await;
    import(&server, "ID,Name,Title,Note\n1,Ada,Chef,b\n").await;
    let conflicts = expect(server.get(&format!("{ada}/conflicts")).await, 200)
        .await
        .to_string();
    assert!(
        conflicts.contains("office") && !conflicts.contains("Cook"),
        "{conflicts}"
    );
}

#[tokio::test]
async fn a_changed_last_name_in_an_export_changes_the_name_until_a_restore() {
    let server = TestNode::start_api().await;
    import(&server, "First Name,Last Name,Phone\nAnna,Berg,5550100\n").await;
    let response = server.get("/v1/contacts/export?format=csv").await;
    let file = response.text().await.expect("a body");
    import(&server, &file.replace(",Berg", ",Lind")).await;
    assert_eq!(import(&server, &file).await, [0, 0, 1]);
    assert_eq!(book(&server).await, ["Anna Lind, 5550100"]);
    post(&server, "?restore=true", &file).await;
    assert_eq!(book(&server).await, ["Anna Berg, 5550100"]);
}

#[tokio::test]
async fn a_card_without_uid_keeps_the_properties_of_another() {
    let server = TestNode::start_api().await;
    let lines = ["X-SKYPE:one", "X-SKYPE:two"];
    for line in lines {
        import(&server, &card(&format!("FN:Anna\r\n{line}"))).await;
    }
    let response = server.get("/v1/contacts/export").await;
    let file = response.text().await.expect("a body");
    assert!(lines.iter().all(|line| file.contains(line)), "{file}");
}
