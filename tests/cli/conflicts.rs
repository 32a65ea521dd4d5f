//! Conflicts of contacts are listed and resolved by names and values.

use serde_json::json;
use uuid::Uuid;

use crate::support::{
    client::http_client,
    nodes::{TestCluster, url},
    program::{json_of, run_on, text_of},
    responses::{expect, send},
    wait::next_millisecond,
};

#[tokio::test(flavor = "multi_thread")]
async fn the_words_in_the_list_of_conflicts_are_enough_to_resolve_them() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let http = http_client();
    let ada =
        json!({"name": "Ada Byron", "phones": [{"id": "p1", "label": "work", "number": "1"}]});
    let put = http.put(format!("{node}/v1/contacts/id-7")).json(&ada);
    let version = expect(send(put).await, 201).await["version"].take();
    text_of(&node, &["contacts", "add", "Ada Byron"]);
    for patch in [
        json!({"title": "Poet", "note": "old", "phones": {"p1": {"number": "555 02"}}}),
        json!({"title": "Analyst", "note": "new", "phones": {"p1": {"number": "555 03"}}}),
        json!({"title": "Countess"}),
    ] {
        let edit = json!({"id": Uuid::now_v7(), "at": 1, "collection": "contacts", "key": "id-7",
            "op": "patch", "patch": patch, "version": version});
        next_millisecond().await;
        let body = json!({"now": 1, "edits": [edit]});
        expect(
            send(http.post(format!("{node}/v1/merge")).json(&body)).await,
            200,
        )
        .await;
    }
    let counts = send(http.get(format!("{node}/v1/conflicts/count"))).await;
    assert_eq!(expect(counts, 200).await, json!({"contacts": 4, "maps": 0}));

    let table = text_of(&node, &["contacts", "conflicts"]);
    let words = table.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        words.contains("Ada Byron phone 555 03 (work) 555 02 (work)"),
        "{table}"
    );
    assert!(!table.contains("id-7") && !table.contains('{'), "{table}");

    let ambiguous = run_on(&node, &["contacts", "choose", "Ada Byron", "title"]);
    assert!(String::from_utf8_lossy(&ambiguous.stderr).contains("several conflicts"));
    text_of(&node, &["contacts", "choose", "Ada Byron", "Poet"]);
    text_of(&node, &["contacts", "dismiss", "Ada Byron", "Analyst"]);
    text_of(&node, &["contacts", "choose", "Ada Byron", "phone"]);
    let ada = json_of(&node, &["contacts", "dismiss", "Ada Byron"]).remove(0);
    assert_eq!(ada["title"], "Poet");
    assert_eq!(ada["phones"][0]["number"], "555 02");
    assert_eq!(ada["note"], "new");
    assert_eq!(ada["conflicts"], 0);
}
