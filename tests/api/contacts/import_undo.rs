//! The dry run of an import, its group, and its undo.

use serde_json::{Value, json};

use crate::support::{
    nodes::TestNode,
    responses::{expect, send},
};

fn card(name: &str, lines: &str) -> String {
    format!(
        "BEGIN:VCARD\nVERSION:4.0\nUID:person-{name}@example.org\nFN:{name}\n{lines}END:VCARD\n"
    )
}

async fn import(server: &TestNode, query: &str, cards: &[String]) -> Value {
    let request = server.request("POST", &format!("/v1/contacts/import?{query}"));
    expect(send(request.body(cards.concat())).await, 200).await
}

async fn undo(server: &TestNode, report: &Value) -> Value {
    let id = report["import_id"]
        .as_str()
        .expect("the import has written");
    let request = server.request("POST", &format!("/v1/imports/{id}/undo"));
    expect(send(request).await, 200).await
}

async fn export(server: &TestNode, query: &str) -> String {
    let response = server.get(&format!("/v1/contacts/export?{query}")).await;
    response.text().await.expect("a body")
}

async fn items(server: &TestNode, path: &str) -> Vec<Value> {
    let page = expect(server.get(path).await, 200).await;
    page["items"].as_array().expect("a list").clone()
}

async fn book(server: &TestNode) -> Vec<Value> {
    items(
        server,
        "/v1/contacts?fields=name,title,note,phones,groups,photo",
    )
    .await
}

async fn names(server: &TestNode, query: &str) -> Vec<Value> {
    let contacts = items(server, &format!("/v1/contacts?{query}")).await;
    contacts.iter().map(|item| item["name"].clone()).collect()
}

async fn edit(server: &TestNode, method: &str, path: &str, body: Value) {
    let response = server.json(method, path, &body).await;
    assert!(response.status().is_success(), "{response:?}");
}

fn path(report: &Value, index: usize) -> String {
    format!(
        "/v1/contacts/{}",
        report["cards"][index]["id"].as_str().expect("an id")
    )
}

/// Changes Ada twice, with a photo and groups, and adds Bob twice.
fn second_file() -> Vec<String> {
    vec![
        card("Ada", "TITLE:Mate\nTEL:1001\nTEL:1002\nCATEGORIES:crew\n"),
        card("Bob", "TEL:2001\nCATEGORIES:crew\n"),
        card("Bob", "TEL:2001\nCATEGORIES:crew\n"),
        card("Bob", "TEL:2001\nNOTE:twice\n"),
        card(
            "Ada",
            "TITLE:Captain\nTEL:1001\nPHOTO:data:image/png;base64,bmV3ZXI=\n",
        ),
    ]
}

async fn import_ada(server: &TestNode) -> Value {
    let ada = card(
        "Ada",
        "TITLE:Cook\nTEL:1001\nPHOTO:data:image/png;base64,b2xk\n",
    );
    import(server, "", &[ada]).await
}

#[tokio::test]
async fn a_dry_run_writes_nothing_and_reports_the_same_as_the_import() {
    let server = TestNode::start_api().await;
    import_ada(&server).await;
    let before = book(&server).await;
    let mut cards = second_file();
    cards.extend((0..520).map(|number| card(&format!("P{number}"), "")));
    cards.push(card("Bob", "TEL:2001\nTITLE:In another batch\n"));
    cards.push("BEGIN:VCARD\nFN:Cut off\n".to_owned());
    let mut preview = import(&server, "dry_run=true", &cards).await;
    assert_eq!(book(&server).await, before);
    assert_eq!(items(&server, "/v1/imports").await.len(), 1);
    let reports = preview["cards"].as_array_mut().expect("a list").iter_mut();
    let people: Vec<Value> = reports
        .filter_map(|card| card.as_object_mut()?.remove("contact"))
        .collect();
    assert_eq!(people.len(), 20);
    assert_eq!(people[4]["title"], "Captain");
    let report = import(&server, "", &cards).await;
    for field in ["import_id", "group"] {
        assert!(preview[field].is_null());
        preview[field] = report[field].clone();
    }
    assert_eq!(preview, report);
    assert_eq!(undo(&server, &report).await["deleted"], 521);
    assert_eq!(names(&server, "").await, ["Ada"]);
}

#[tokio::test]
async fn each_import_puts_its_new_contacts_into_a_group_of_its_own() {
    let server = TestNode::start_api().await;
    let first = import_ada(&server).await;
    let second = import(&server, "name=crew.vcf", &second_file()).await;
    for (report, name) in [(&first, "Ada"), (&second, "Bob")] {
        let group = report["group"].as_str().expect("a group");
        assert_eq!(names(&server, &format!("group={group}")).await, [name]);
    }
    assert_eq!(
        names(&server, "q=imported").await,
        [] as [serde_json::Value; 0]
    );
    let page = expect(server.get("/v1/imports?limit=1").await, 200).await;
    assert_eq!(page["items"][0]["name"], "crew.vcf");
    assert_eq!(page["items"][0]["created"], 1);
    let next = page["next"].as_str().expect("a cursor");
    let older = items(&server, &format!("/v1/imports?cursor={next}")).await;
    assert_eq!(older[0]["id"], first["import_id"]);

    let vectors = server.vectors();
    for file in [second_file(), vec![export(&server, "").await]] {
        let again = import(&server, "", &file).await;
        assert!(again["import_id"].is_null() && again["group"].is_null());
    }
    assert_eq!(server.vectors(), vectors);
}

#[tokio::test]
async fn an_undone_file_imports_again_and_a_repeated_undo_changes_nothing() {
    let server = TestNode::start_api().await;
    import_ada(&server).await;
    let report = import(&server, "group=Deck", &second_file()).await;
    let imported = book(&server).await;
    for deleted in [1, 0] {
        let expected = json!({"deleted": deleted, "kept": [], "contacts_left_out": 0});
        assert_eq!(undo(&server, &report).await, expected);
        assert_eq!(book(&server).await, imported[..1]);
    }
    assert_eq!(items(&server, "/v1/trash").await[0]["name"], "Bob");
    assert_eq!(items(&server, "/v1/imports").await.len(), 1);
    let again = import(&server, "group=Deck", &second_file()).await;
    let id = report["import_id"].as_str().expect("an id");
    let late_undo = server.request("POST", &format!("/v1/imports/{id}/undo"));
    assert_eq!(send(late_undo).await.status(), 404);
    assert_eq!(book(&server).await, imported);
    assert_eq!(undo(&server, &again).await["deleted"], 1);
}

#[tokio::test]
async fn an_undo_keeps_and_lists_each_contact_that_was_changed_since() {
    let server = TestNode::start_api().await;
    let people = ["A", "B", "C", "D", "E", "F", "G", "Merged", "Unchanged"];
    let report = import(&server, "", &people.map(|name| card(name, "TEL:1\n"))).await;
    let path = |index| path(&report, index);
    edit(&server, "PATCH", &path(0), json!({"title": "Pilot"})).await;
    edit(&server, "PATCH", &path(1), json!({"phones": []})).await;
    edit(&server, "PATCH", &path(2), json!({"groups": ["Deck"]})).await;
    let photo = server.request("PUT", &(path(3) + "/photo")).body("image");
    expect(send(photo.header("content-type", "image/png")).await, 201).await;
    import(&server, "", &[card("E", "TEL:1\nX-SKILL:knots\n")]).await;
    let other = report["cards"][7]["id"].as_str().expect("an id");
    edit(&server, "POST", &(path(5) + "/merge/" + other), json!({})).await;
    expect(server.delete(&path(6)).await, 204).await;
    edit(&server, "POST", &(path(6) + "/restore"), json!({})).await;
    let changed = &book(&server).await[..7];
    for deleted in [1, 0] {
        let mut undone = undo(&server, &report).await;
        assert_eq!(undone["deleted"], deleted);
        let retained = undone["kept"].as_array_mut().expect("a list");
        retained.sort_by_key(|contact| contact["name"].to_string());
        assert_eq!(*retained, items(&server, "/v1/contacts?fields=name").await);
        assert_eq!(book(&server).await, changed);
    }
}

#[tokio::test]
async fn an_undo_leaves_the_other_members_of_a_chosen_group_also_after_a_rename() {
    let server = TestNode::start_api().await;
    let add = async |name: &str, group: &str| {
        let contact = json!({"name": name, "groups": [group]});
        edit(&server, "POST", "/v1/contacts", contact).await;
    };
    let rename = async |from: &str, to: &str| {
        let names = json!({"from": from, "to": to});
        edit(&server, "POST", "/v1/groups/rename", names).await;
    };
    add("Ada", "Old").await;
    rename("Old", "Crew").await;
    let cards = [card("Bob", "")];
    let report = import(&server, "group=Crew", &cards).await;
    add("Cleo", "Crew").await;
    rename("Crew", "Deck").await;
    let again = import(&server, "restore=true", &cards).await;
    assert_eq!(again["unchanged"], 1);
    assert_eq!(names(&server, "group=Deck").await, ["Ada", "Bob", "Cleo"]);
    assert_eq!(undo(&server, &report).await["kept"], json!([]));
    assert_eq!(names(&server, "group=Deck").await, ["Ada", "Cleo"]);
}

#[tokio::test]
async fn a_contact_without_room_for_the_group_is_imported_and_can_be_undone() {
    let server = TestNode::start_api().await;
    let groups: Vec<String> = (100..200).map(|number| number.to_string()).collect();
    let ada = card("Ada", &format!("CATEGORIES:{}\n", groups.join(",")));
    let report = import(&server, "", &[ada]).await;
    assert_eq!(book(&server).await[0]["groups"], json!(groups));
    assert_eq!(undo(&server, &report).await["deleted"], 1);
}

#[tokio::test]
async fn the_undo_of_a_restore_brings_back_a_deletion() {
    let server = TestNode::start_api().await;
    let cards = [card("Ada", ""), card("Bob", "")];
    let first = import(&server, "", &cards).await;
    expect(server.delete(&path(&first, 1)).await, 204).await;
    let restored = import(&server, "restore=true", &cards).await;
    assert_eq!([&restored["created"], &restored["unchanged"]], [1, 1]);
    undo(&server, &restored).await;
    assert_eq!(import(&server, "", &cards).await["unchanged"], 2);
    assert_eq!(names(&server, "").await, ["Ada"]);
}

#[tokio::test]
async fn joining_the_groups_that_waited_for_a_contact_is_part_of_its_import() {
    let server = TestNode::start_api().await;
    for name in ["Crew", "Deck"] {
        let group = card(name, "KIND:group\nMEMBER:urn:uuid:person-Ann@example.org\n");
        let put = server.request("PUT", &format!("/dav/contacts/{name}.vcf"));
        let put = put.header("content-type", "text/vcard").body(group);
        assert_eq!(send(put).await.status(), 201);
    }
    let report = import(&server, "group=", &[card("Ann", "")]).await;
    assert_eq!(book(&server).await[0]["groups"], json!(["Crew", "Deck"]));
    assert_eq!(undo(&server, &report).await["deleted"], 1);
}

#[tokio::test]
async fn a_round_trip_through_another_cluster_changes_no_contact() {
    for query in ["format=vcard3", "format=vcard4"] {
        let here = TestNode::start_api().await;
        let there = TestNode::start_api().await;
        let lines = "TEL;VALUE=uri;PREF=2:tel:1001\nGENDER:F\nCATEGORIES:crew\n";
        let report = import(&here, "", &[card("Ada", lines), card("Bob", "")]).await;
        let copy = import(&there, "", &[export(&here, query).await]).await;
        assert_eq!(
            book(&there).await[0]["groups"],
            json!([copy["group"], "crew"])
        );
        expect(here.delete(&path(&report, 1)).await, 204).await;
        let back = import(&here, "", &[export(&there, query).await]).await;
        assert_eq!(back["unchanged"], 2, "{query}: {back}");
        assert_eq!(undo(&here, &report).await["deleted"], 1);
    }
}

#[tokio::test]
async fn a_restore_removes_the_group_of_an_import_that_an_exported_row_has_lost() {
    let server = TestNode::start_api().await;
    import(&server, "group=Friends", &[card("Ada", "")]).await;
    let file = export(&server, "format=csv")
        .await
        .replace("Friends", "Work");
    let request = server.request("POST", "/v1/contacts/import?restore=true");
    expect(
        send(request.header("content-type", "text/csv").body(file)).await,
        200,
    )
    .await;
    assert_eq!(book(&server).await[0]["groups"], json!(["Work"]));
}

/// The node prepares 16 or more new contacts before their turn on the writer.
#[tokio::test]
async fn many_new_cards_enter_a_renamed_group_and_are_found_and_undone() {
    let server = TestNode::start_api().await;
    let ada = json!({"name": "Ada", "groups": ["Old"]});
    edit(&server, "POST", "/v1/contacts", ada).await;
    let rename = json!({"from": "Old", "to": "Crew"});
    edit(&server, "POST", "/v1/groups/rename", rename).await;
    let cards: Vec<String> = (10..30)
        .map(|index| card(&format!("Mate{index}"), "CATEGORIES:Crew\n"))
        .collect();
    let report = import(&server, "", &cards).await;
    assert_eq!(report["created"], 20);
    assert_eq!(names(&server, "q=mate17").await, ["Mate17"]);
    assert_eq!(names(&server, "group=Crew").await.len(), 21);
    assert_eq!(import(&server, "", &cards).await["unchanged"], 20);
    assert_eq!(undo(&server, &report).await["kept"], json!([]));
    assert_eq!(names(&server, "").await, ["Ada"]);
}
