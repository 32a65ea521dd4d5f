//! The dry run of an import, and its undo.

use serde_json::{Value, json};

use crate::support::{
    responses::{expect, send},
    server::TestServer,
    shards::is_sharded_run,
};

fn card(name: &str, lines: &str) -> String {
    format!(
        "BEGIN:VCARD\nVERSION:4.0\nUID:person-{name}@example.org\nFN:{name}\n{lines}END:VCARD\n"
    )
}

async fn import(server: &TestServer, query: &str, cards: &[String]) -> Value {
    let request = server.request("POST", &format!("/v1/contacts/import?{query}"));
    expect(send(request.body(cards.concat())).await, 200).await
}

async fn undo(server: &TestServer, report: &Value) -> Value {
    let id = report["import_id"]
        .as_str()
        .expect("the import has written");
    let request = server.request("POST", &format!("/v1/imports/{id}/undo"));
    expect(send(request).await, 200).await
}

async fn items(server: &TestServer, path: &str) -> Vec<Value> {
    let page = expect(server.get(path).await, 200).await;
    page["items"].as_array().expect("a list").clone()
}

async fn book(server: &TestServer) -> Vec<Value> {
    items(
        server,
        "/v1/contacts?fields=name,title,note,phones,groups,photo",
    )
    .await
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

async fn import_ada(server: &TestServer) -> Value {
    let ada = card(
        "Ada",
        "TITLE:Cook\nTEL:1001\nPHOTO:data:image/png;base64,b2xk\n",
    );
    import(server, "", &[ada]).await
}

#[tokio::test]
async fn a_dry_run_writes_nothing_and_reports_the_same_as_the_import() {
    let server = TestServer::start().await;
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
    assert!(preview["import_id"].is_null());
    preview["import_id"] = report["import_id"].clone();
    assert_eq!(preview, report);
    assert_eq!(undo(&server, &report).await["deleted"], 521);
    assert_eq!(book(&server).await, before);
}

#[tokio::test]
async fn an_undone_file_imports_again_and_a_repeated_undo_changes_nothing() {
    let server = TestServer::start().await;
    let first = import_ada(&server).await;
    let second = import(&server, "name=crew.vcf", &second_file()).await;
    let imported = book(&server).await;
    let listed = &items(&server, "/v1/imports").await[0];
    assert_eq!(listed["name"], "crew.vcf");
    assert_eq!(listed["updated"], second["updated"]);
    let undone = undo(&server, &second).await;
    assert_eq!([&undone["deleted"], &undone["reverted"]], [1, 1]);
    assert_eq!(undone["kept"], json!([]));
    assert_eq!(items(&server, "/v1/trash").await[0]["name"], "Bob");
    assert_eq!(items(&server, "/v1/imports").await.len(), 1);
    let third = import(&server, "", &second_file()).await;
    assert_eq!(third["cards"], second["cards"]);
    assert_eq!(undo(&server, &second).await["deleted"], 0);
    assert_eq!(book(&server).await, imported);
    undo(&server, &third).await;
    undo(&server, &first).await;
    assert!(book(&server).await.is_empty());
}

#[tokio::test]
async fn an_undo_keeps_and_lists_later_edits() {
    let server = TestServer::start().await;
    import_ada(&server).await;
    let mut ada = book(&server).await.remove(0);
    let mut cards = second_file();
    cards.push(card("Cleo", ""));
    let report = import(&server, "", &cards).await;
    let patch = json!({"title": "Pilot"});
    for index in [0, 1] {
        expect(
            server.json("PATCH", &path(&report, index), &patch).await,
            200,
        )
        .await;
    }
    expect(server.delete(&path(&report, 5)).await, 204).await;
    let bob = book(&server).await.remove(1);
    let undone = undo(&server, &report).await;
    let expected = [&bob, &ada]
        .map(|contact| json!({"id": contact["id"], "name": contact["name"], "fields": ["title"]}));
    assert_eq!(undone["kept"], json!(expected));
    ada["title"] = json!("Pilot");
    assert_eq!(book(&server).await, [ada, bob]);
    assert_eq!(import(&server, "", &cards).await["created"], 1);
}

#[tokio::test]
async fn the_undo_of_a_restore_brings_back_edits_and_deletions() {
    let server = TestServer::start().await;
    let cards = [card("Ada", "TITLE:Cook\n"), card("Bob", "TITLE:Cook\n")];
    let first = import(&server, "", &cards).await;
    let patch = json!({"title": "Pilot"});
    for index in [0, 1] {
        expect(
            server.json("PATCH", &path(&first, index), &patch).await,
            200,
        )
        .await;
    }
    expect(server.delete(&path(&first, 1)).await, 204).await;
    let edited = book(&server).await;
    let restored = import(&server, "restore=true", &cards).await;
    assert_eq!([&restored["created"], &restored["updated"]], [1, 1]);
    undo(&server, &restored).await;
    assert_eq!(book(&server).await, edited);
    assert_eq!(
        items(&server, "/v1/trash").await[0]["contact"]["title"],
        "Pilot"
    );
    assert_eq!(import(&server, "", &cards).await["unchanged"], 2);
}

#[tokio::test]
async fn a_contact_whose_old_values_are_forgotten_is_reported_as_failed() {
    for is_off in [false, true] {
        let versions = if is_off { 0 } else { 20 };
        let server =
            TestServer::start_limited(|store| store.history.versions = versions, |_| {}).await;
        import_ada(&server).await;
        let report = import(&server, "", &second_file()).await;
        // The nodes of a sharded run have the default limits.
        for number in (0..20).filter(|_| !is_off || is_sharded_run()) {
            let patch = json!({"note": number.to_string()});
            expect(server.json("PATCH", &path(&report, 0), &patch).await, 200).await;
        }
        let ada = book(&server).await.remove(0);
        let undone = undo(&server, &report).await;
        assert_eq!([&undone["deleted"], &undone["reverted"]], [1, 0]);
        assert_eq!(undone["failed"][0]["name"], "Ada");
        assert_eq!(undo(&server, &report).await["failed"], undone["failed"]);
        assert_eq!(book(&server).await, [ada]);
    }
}
