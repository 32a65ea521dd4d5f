//! An old export undoes no newer work, and the edits in a file still count.

use std::{fs, time::Duration};

use serde_json::{Value, json};

use crate::support::{
    nodes::{Kind, TestCluster, TestNode},
    responses::{expect, send},
    shards::is_sharded_run,
};

const ID: &str = "9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84";
const ADA: &str = "/v1/contacts/9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84";
const ADA_CARD: &str = "/dav/contacts/9d2b61f0-4a7c-3e58-b1c6-d0937f5e2a84.vcf";
const MARK: &str = "X-GRAPEVINE-EXPORTED";
const YEAR: Duration = Duration::from_hours(365 * 24);

#[derive(Clone, Copy, Debug)]
enum Source {
    Api,
    Phone,
    Card,
    Row,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Work {
    Edit,
    Clear,
    Rename,
    ChangePhone,
    Photo,
    RemovePhoto,
    Property,
    Delete,
    EditAndDelete,
    Merge,
}

impl Work {
    const ALL: [Self; 10] = [
        Self::Edit,
        Self::Clear,
        Self::Rename,
        Self::ChangePhone,
        Self::Photo,
        Self::RemovePhoto,
        Self::Property,
        Self::Delete,
        Self::EditAndDelete,
        Self::Merge,
    ];

    async fn apply(self, node: &TestNode) {
        match self {
            Self::Edit => patch(node, json!({"title": "Chef"})).await,
            Self::Clear => patch(node, json!({"title": null, "phones": [], "groups": []})).await,
            Self::Rename => {
                let parts = json!({"given": "Eva", "family": "Lind"});
                patch(node, json!({"name": "Eva Lind", "name_parts": parts})).await;
            }
            Self::ChangePhone => {
                let id = ada(node).await["phones"][0]["id"].take();
                patch(node, json!({"phones": [{"id": id, "number": "555 0199"}]})).await;
            }
            Self::Photo => set_photo(node, "new").await,
            Self::RemovePhoto => {
                let response = node.delete(&format!("{ADA}/photo")).await;
                assert!(response.status().is_success());
            }
            Self::Property => {
                let card = node.get(ADA_CARD).await.text().await.expect("a card");
                let card = card.replace("X-SKYPE:ada\r\n", "");
                put_card(node, card.replace("END:VCARD", "X-SKYPE:eva\r\nEND:VCARD")).await;
            }
            Self::Delete => assert_eq!(node.delete(ADA).await.status(), 204),
            Self::EditAndDelete => {
                patch(node, json!({"title": "Chef", "phones": []})).await;
                assert_eq!(node.delete(ADA).await.status(), 204);
            }
            Self::Merge => {
                let path = "/v1/contacts/other";
                let other = json!({"name": "A. Lind", "note": "two"});
                expect(node.json("PUT", path, &other).await, 201).await;
                let merge = format!("{path}/merge/{ID}");
                expect(node.json("POST", &merge, &json!({})).await, 200).await;
                let edit = json!({"title": null, "phones": []});
                expect(node.json("PATCH", path, &edit).await, 200).await;
            }
        }
    }
}

async fn without_history() -> TestNode {
    let node = TestNode::start_api();
    node.store(|store| store.history.versions = 0).await
}

async fn ada(node: &TestNode) -> Value {
    expect(node.get(ADA).await, 200).await
}

async fn patch(node: &TestNode, body: Value) {
    expect(node.json("PATCH", ADA, &body).await, 200).await;
}

async fn set_photo(node: &TestNode, content: &str) {
    let request = node.request("PUT", &format!("{ADA}/photo"));
    let bytes = [b"\x89PNG\r\n\x1a\n", content.as_bytes()].concat();
    let request = request.header("content-type", "image/png").body(bytes);
    assert!(send(request).await.status().is_success());
}

async fn put_card(node: &TestNode, card: String) {
    let request = node.request("PUT", ADA_CARD);
    let response = send(request.header("content-type", "text/vcard").body(card)).await;
    assert!(response.status().is_success());
}

async fn conflicts(node: &TestNode) -> String {
    let response = node.get(&format!("{ADA}/conflicts")).await;
    expect(response, 200).await.to_string()
}

/// Creates Ada, and edits her once, so that an export differs from the file that she came from.
async fn create(node: &TestNode, source: Source) {
    let card = format!(
        "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:{ID}\r\nFN:Ada Berg\r\nTITLE:Mate\r\nNOTE:one\r\n\
         TEL;TYPE=cell,pref:555 0100\r\nCATEGORIES:crew\r\nX-SKYPE:ada\r\nEND:VCARD\r\n"
    );
    match source {
        Source::Api => {
            let phones = json!([{"number": "555 0100", "label": "The boat"}]);
            let ada =
                json!({"name": "Ada Berg", "note": "one", "phones": phones, "groups": ["crew"]});
            expect(node.json("PUT", ADA, &ada).await, 201).await;
        }
        Source::Phone => put_card(node, card).await,
        Source::Card => drop(import(node, "", &card).await),
        Source::Row => {
            let file = format!("Id,Name,Note,Phone,Groups\n{ID},Ada Berg,one,555 0100,crew\n");
            import(node, "", &file).await;
        }
    }
    patch(node, json!({"title": "Cook"})).await;
    set_photo(node, "old").await;
}

/// Returns an export with unfolded lines.
async fn export(node: &TestNode, format: &str) -> String {
    let path = format!("/v1/contacts/export?format={format}");
    let text = node.get(&path).await.text().await.expect("a file");
    text.replace("\r\n ", "")
}

/// Returns the file as 0.7.0 wrote it, or as a phone that drops unknown properties returns it.
fn unmarked(file: &str) -> String {
    let lines = file.split_inclusive('\n');
    lines.filter(|line| !line.starts_with(MARK)).collect()
}

async fn import(node: &TestNode, query: &str, file: &str) -> Value {
    let is_card = file.starts_with("BEGIN");
    let media_type = if is_card { "text/vcard" } else { "text/csv" };
    let request = node.request("POST", &format!("/v1/contacts/import?{query}"));
    let request = request.header("content-type", media_type);
    expect(send(request.body(file.to_owned())).await, 200).await
}

/// Checks that `file` writes nothing, and that a dry run says so. Returns `edited_since`.
async fn assert_unchanged(node: &TestNode, file: &str, case: &str) -> bool {
    let vectors = node.vectors();
    let planned = import(node, "dry_run=true", file).await;
    let report = import(node, "", file).await;
    for report in [&planned, &report] {
        let counts = ["created", "updated", "rejected"].map(|count| &report[count]);
        assert_eq!(counts, [0, 0, 0], "{case}: {report}");
    }
    assert_eq!(node.vectors(), vectors, "{case}");
    let edited_since = &report["cards"][0]["edited_since"];
    assert_eq!(planned["cards"][0]["edited_since"], *edited_since, "{case}");
    *edited_since == true
}

async fn check_old_exports(source: Source) {
    for work in Work::ALL {
        let node = TestNode::start_api().await;
        create(&node, source).await;
        let three = export(&node, "vcard3").await;
        let four = export(&node, "vcard4").await;
        let rows = export(&node, "csv").await;
        let case = format!("{source:?}, {work:?}");
        assert!(!assert_unchanged(&node, &four, &case).await, "{case}");
        work.apply(&node).await;
        let from_phone = unmarked(&three).replace("555 0100", "555-0100");
        for file in [
            &three,
            &four,
            &unmarked(&three),
            &unmarked(&four),
            &from_phone,
        ] {
            let is_edited = assert_unchanged(&node, file, &format!("{case}, {file}")).await;
            assert!(is_edited || work == Work::Property, "{case}");
        }
        assert_unchanged(&node, &rows, &case).await;
        if work != Work::Merge {
            import(&node, "restore=true", &three).await;
            assert!(!assert_unchanged(&node, &three, &case).await, "{case}");
            let restored = ada(&node).await;
            assert_eq!(
                [&restored["name"], &restored["title"]],
                ["Ada Berg", "Cook"]
            );
        }
    }
}

#[tokio::test]
async fn an_old_export_undoes_nothing_in_a_contact_of_the_api() {
    check_old_exports(Source::Api).await;
}

#[tokio::test]
async fn an_old_export_undoes_nothing_in_a_contact_of_a_phone() {
    check_old_exports(Source::Phone).await;
}

#[tokio::test]
async fn an_old_export_undoes_nothing_in_an_imported_card() {
    check_old_exports(Source::Card).await;
}

#[tokio::test]
async fn an_old_export_undoes_nothing_in_an_imported_row() {
    check_old_exports(Source::Row).await;
}

#[tokio::test]
async fn an_old_export_undoes_nothing_a_year_later_on_a_node_with_another_clock() {
    for work in Work::ALL {
        let cluster = TestCluster::with_nodes(Kind::Manual, &["fast", "slow"]).await;
        let (fast, slow) = (&cluster.nodes[0], &cluster.nodes[1]);
        create(fast, Source::Api).await;
        let file = export(fast, "vcard3").await;
        let rows = export(fast, "csv").await;
        cluster.sync().await;
        work.apply(slow).await;
        cluster.pause(YEAR).await;
        let trash = expect(slow.get("/v1/trash").await, 200).await;
        assert_eq!(trash["items"], json!([]), "{work:?}");
        for node in [fast, slow] {
            assert_unchanged(node, &file, &format!("{work:?}")).await;
            assert_unchanged(node, &rows, &format!("{work:?} as CSV")).await;
        }
        if work == Work::Delete {
            // With another id, the card is that of a new contact.
            let copy = file.replace(ID, "copy");
            assert_eq!(import(slow, "", &copy).await["created"], 1);
            assert_eq!(import(slow, "restore=true", &file).await["created"], 1);
            assert!(ada(slow).await["photo"].is_object());
        }
    }
}

#[tokio::test]
async fn old_exports_of_the_sample_cards_undo_nothing() {
    let node = TestNode::start_api().await;
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/vcards");
    for entry in fs::read_dir(directory).expect("the test data is there") {
        let path = entry.expect("the directory can be read").path();
        if path.extension().is_some_and(|extension| extension == "vcf") {
            let request = node.request("POST", "/v1/contacts/import");
            let request = request.header("content-type", "text/vcard");
            send(request.body(fs::read(path).expect("the file can be read"))).await;
        }
    }
    let files = [export(&node, "vcard3").await, export(&node, "vcard4").await];
    let book = expect(node.get("/v1/contacts?limit=1000").await, 200).await;
    for contact in book["items"].as_array().expect("items") {
        let path = format!("/v1/contacts/{}", contact["id"].as_str().expect("an id"));
        let edit = json!({"title": "Pilot", "note": null, "phones": [], "addresses": []});
        expect(node.json("PATCH", &path, &edit).await, 200).await;
    }
    for file in files {
        assert_unchanged(&node, &file, "marked").await;
        assert_unchanged(&node, &unmarked(&file), "unmarked").await;
    }
}

#[tokio::test]
async fn the_edits_in_an_old_export_apply_and_the_edits_since_stay() {
    for (source, has_mark) in [
        (Source::Phone, true),
        (Source::Phone, false),
        (Source::Card, true),
        (Source::Card, false),
    ] {
        let node = TestNode::start_api().await;
        create(&node, source).await;
        let file = export(&node, "vcard3").await;
        let file = if has_mark { file } else { unmarked(&file) };
        for work in [Work::Edit, Work::ChangePhone, Work::Photo, Work::Property] {
            work.apply(&node).await;
        }
        let newer = export(&node, "vcard3").await;

        let edited = file.replace("NOTE:one", "NOTE:two\r\nX-ICQ:7");
        assert_eq!(import(&node, "", &edited).await["updated"], 1);
        let lines = |file: &str| {
            let mut lines: Vec<_> = unmarked(file).lines().map(str::to_owned).collect();
            lines.sort();
            lines
        };
        assert_eq!(
            lines(&export(&node, "vcard3").await),
            lines(&newer.replace("NOTE:one", "NOTE:two\r\nX-ICQ:7")),
            "{source:?}, {has_mark}"
        );
        assert_eq!(ada(&node).await["conflicts"], 0);

        import(&node, "", &edited.replace("Cook", "Baker")).await;
        assert_eq!(ada(&node).await["title"], "Baker");
        assert!(conflicts(&node).await.contains("Chef"));
        for file in [&file, &edited] {
            assert_unchanged(&node, file, &format!("{source:?}, {has_mark}")).await;
        }
    }
}

#[tokio::test]
async fn an_export_can_be_edited_back_to_a_former_value() {
    let node = TestNode::start_api().await;
    create(&node, Source::Card).await;
    let file = export(&node, "vcard4").await;
    import(&node, "", &file.replace("Cook", "Mate")).await;
    let ada = ada(&node).await;
    assert_eq!(
        (&ada["title"], &ada["conflicts"]),
        (&json!("Mate"), &json!(0))
    );
}

#[tokio::test]
async fn the_exports_of_another_cluster_update_a_contact_only_forwards() {
    let here = TestNode::start_api().await;
    let there = without_history().await;
    create(&here, Source::Api).await;
    let mut files = Vec::new();
    for title in ["Pilot", "Mate", "Baker", "Chef"] {
        patch(&here, json!({"title": title})).await;
        files.push(export(&here, "vcard3").await);
    }
    for (file, title) in [(1, "Mate"), (0, "Mate"), (3, "Chef"), (2, "Chef")] {
        import(&there, "", &files[file]).await;
        assert_eq!(ada(&there).await["title"], title);
    }
    assert!(!ada(&there).await.to_string().contains(MARK));

    // Each side edits another field, and the other cluster returns to a former value.
    patch(&here, json!({"note": "two"})).await;
    for name in ["A", "B", "A"] {
        patch(&there, json!({"nickname": name})).await;
        import(&here, "", &export(&there, "vcard4").await).await;
        let ada = ada(&here).await;
        assert_eq!([&ada["nickname"], &ada["note"]], [name, "two"]);
        assert_eq!(ada["conflicts"], 0);
    }
}

#[tokio::test]
async fn the_export_of_another_cluster_imports_again_after_an_undo() {
    let here = TestNode::start_api().await;
    let there = TestNode::start_api().await;
    create(&here, Source::Api).await;
    let file = export(&here, "vcard3").await;
    let report = import(&there, "", &file).await;
    let id = report["import_id"].as_str().expect("an id");
    let undo = format!("/v1/imports/{id}/undo");
    expect(there.json("POST", &undo, &json!({})).await, 200).await;
    assert_eq!(import(&there, "", &file).await["created"], 1);
}

#[tokio::test]
async fn a_value_that_may_be_old_becomes_a_conflict() {
    // The replicas behind a gateway keep their history.
    if is_sharded_run() {
        return;
    }
    for source in [Source::Api, Source::Card] {
        let node = without_history().await;
        create(&node, source).await;
        let file = unmarked(&export(&node, "vcard3").await);
        patch(&node, json!({"title": "Chef", "phones": [], "groups": []})).await;
        set_photo(&node, "the newest").await;
        let before = ada(&node).await;
        import(&node, "", &file.replace("NOTE:one", "NOTE:two")).await;
        let after = ada(&node).await;
        for field in ["title", "phones", "groups", "photo"] {
            assert_eq!(after[field], before[field], "{source:?}");
        }
        assert_eq!(after["note"], "two");
        assert_eq!(after["conflicts"], 2);
        assert!(conflicts(&node).await.contains("Cook"));
    }
}

#[tokio::test]
async fn a_value_that_may_be_old_brings_nobody_back() {
    for source in [Source::Api, Source::Card] {
        for work in [Work::EditAndDelete, Work::Merge] {
            let node = without_history().await;
            create(&node, source).await;
            let file = unmarked(&export(&node, "vcard3").await);
            work.apply(&node).await;
            assert!(assert_unchanged(&node, &file, &format!("{source:?}, {work:?}")).await);
        }
    }
}

#[tokio::test]
async fn a_restore_removes_a_photo_that_the_export_did_not_have() {
    let node = TestNode::start_api().await;
    create(&node, Source::Api).await;
    Work::RemovePhoto.apply(&node).await;
    let file = export(&node, "vcard3").await;
    Work::Photo.apply(&node).await;
    assert!(assert_unchanged(&node, &file, "a new photo").await);
    import(&node, "restore=true", &file).await;
    assert_eq!(ada(&node).await["photo"], Value::Null);
}

#[tokio::test]
async fn a_phone_that_sends_an_exported_card_stores_no_mark() {
    let here = TestNode::start_api().await;
    create(&here, Source::Api).await;
    let there = TestNode::start_api().await;
    put_card(&there, export(&here, "vcard3").await).await;
    assert_eq!(export(&there, "vcard3").await.matches(MARK).count(), 1);
}
