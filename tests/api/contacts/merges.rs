//! The list of duplicates, the preview of a merge, and its undo.

use serde_json::{Value, json};

use crate::support::{
    nodes::TestNode,
    responses::{expect, expect_problem, send},
};

async fn call(server: &TestNode, method: &str, path: &str) -> Value {
    let request = server.request(method, &format!("/v1/contacts/{path}"));
    expect(send(request).await, 200).await
}

async fn put(server: &TestNode, id: &str, contact: Value) -> Value {
    let path = format!("/v1/contacts/{id}");
    content(expect(server.json("PUT", &path, &contact).await, 201).await)
}

/// Removes the fields that every write changes.
fn content(mut contact: Value) -> Value {
    contact["version"].take();
    contact["updated_at"].take();
    contact
}

#[tokio::test]
async fn people_who_share_a_number_or_an_address_are_duplicates_only_if_they_may_be_one() {
    let server = TestNode::start_api().await;
    let phone = |label: &str, number: &str| json!({"phones": [{"label": label, "number": number}]});
    let email = |address: &str| json!({"emails": [{"address": address}]});
    let colleagues = ["Anna Berg", "Bo Berg", "Dr. Berg, A.", "Anna Lind", "Bo"];
    let cases: [(Value, &[&str]); 6] = [
        (phone("work", "+47 22 00 00 00"), &colleagues),
        (
            phone("home", "+47 22 00 00 01"),
            &["Lê Văn An", "Lê Văn Anh"],
        ),
        (phone("cell", "+47 900 00 000"), &["Bob Ek", "Robert Ek"]),
        (phone("work", "+47 22 00 00 02"), &["Cy Dahl", "22000002"]),
        (email("info@example.org"), &["Eva Moe", "Gro Moe"]),
        (email("liz@example.org"), &["Liz Ray", "Elizabeth Ray"]),
    ];
    for (case, (shared, names)) in cases.into_iter().enumerate() {
        for (index, name) in names.iter().enumerate() {
            let mut contact = shared.clone();
            contact["name"] = json!(name);
            put(&server, &format!("c{case}{index}"), contact).await;
        }
    }
    // One group in each page, because two groups share the switchboard.
    let mut groups = Vec::new();
    let mut path = "duplicates?limit=1".to_owned();
    loop {
        let page = call(&server, "GET", &path).await;
        let contacts = &page["items"][0]["contacts"];
        groups.push(json!([
            contacts[0]["name"],
            contacts[1]["name"],
            contacts[2]["name"]
        ]));
        let Some(next) = page["next"].as_str() else {
            break;
        };
        path = format!("duplicates?limit=1&cursor={next}");
    }
    let expected = json!([
        ["Anna Berg", "Dr. Berg, A.", null],
        ["Bo Berg", "Bo", null],
        ["Cy Dahl", "22000002", null],
        ["Bob Ek", "Robert Ek", null],
        ["Liz Ray", "Elizabeth Ray", null],
    ]);
    assert_eq!(json!(groups), expected);
    server.shutdown().await;
}

#[tokio::test]
async fn a_merge_gives_what_its_preview_showed_and_its_undo_keeps_later_edits() {
    let server = TestNode::start_api().await;
    let phones = |number: &str| json!([{"number": number}]);
    let mut a = put(&server, "a", json!({"name": "Ada", "phones": phones("1")})).await;
    let b = json!({"name": "B", "title": "Lady", "note": "b", "phones": phones("2")});
    let b = put(&server, "b", b).await;
    let c = put(
        &server,
        "c",
        json!({"name": "C", "title": "Dr", "groups": ["x"]}),
    )
    .await;
    let preview = content(call(&server, "GET", "a/merge?with=b,c").await);
    assert_eq!(content(call(&server, "GET", "a").await), a);
    call(&server, "POST", "a/merge/b").await;
    assert_eq!(content(call(&server, "POST", "a/merge/c").await), preview);
    assert_eq!(
        (&preview["title"], &preview["groups"]),
        (&json!("Lady"), &json!(["x"]))
    );
    let patch = json!({"note": "later"});
    expect(server.json("PATCH", "/v1/contacts/a", &patch).await, 200).await;
    for other in ["c", "b", "b"] {
        call(&server, "POST", &format!("a/unmerge/{other}")).await;
    }
    a["note"] = json!("later");
    for (id, expected) in [("a", a), ("b", b), ("c", c)] {
        assert_eq!(content(call(&server, "GET", id).await), expected);
    }
    expect(server.delete("/v1/contacts/b").await, 204).await;
    expect_problem(
        send(server.request("POST", "/v1/contacts/a/unmerge/b")).await,
        404,
        Some("other"),
    )
    .await;
    expect_problem(
        server.get("/v1/contacts/a/merge?with=b").await,
        404,
        Some("with"),
    )
    .await;
    server.shutdown().await;
}

#[tokio::test]
async fn the_undo_of_the_last_change_undoes_a_whole_merge_even_if_it_added_nothing() {
    let server = TestNode::start_api().await;
    put(&server, "a", json!({"name": "Ada"})).await;
    put(&server, "b", json!({"name": "Ada L."})).await;
    let patch = json!({"note": "earlier"});
    expect(server.json("PATCH", "/v1/contacts/a", &patch).await, 200).await;
    call(&server, "POST", "a/merge/b").await;
    assert_eq!(
        call(&server, "GET", "a/history").await["items"][0]["fields"],
        json!([{"field": "merged", "element": "b", "before": null, "after": "Ada L."}])
    );
    for status in [200, 404] {
        assert_eq!(call(&server, "POST", "a/undo").await["note"], "earlier");
        assert_eq!(server.get("/v1/contacts/b").await.status(), status);
    }
    server.shutdown().await;
}

#[tokio::test]
async fn the_undo_of_a_merge_leaves_a_group_that_a_program_made() {
    let server = TestNode::start_api().await;
    let card = "BEGIN:VCARD\r\nVERSION:4.0\r\nKIND:group\r\nUID:crew\r\nFN:Crew\r\nEND:VCARD\r\n";
    let request = server.request("PUT", "/dav/contacts/crew.vcf");
    let response = send(request.header("Content-Type", "text/vcard").body(card)).await;
    assert_eq!(response.status(), 201);
    put(&server, "a", json!({"name": "Ada", "groups": ["Own"]})).await;
    put(
        &server,
        "b",
        json!({"name": "B", "groups": ["Crew", "Own"]}),
    )
    .await;
    let merged = call(&server, "POST", "a/merge/b").await;
    assert_eq!(merged["groups"], json!(["Crew", "Own"]));
    assert_eq!(
        call(&server, "POST", "a/unmerge/b").await["groups"],
        json!(["Own"])
    );
    assert_eq!(call(&server, "GET", "b").await["groups"], merged["groups"]);
    server.shutdown().await;
}
