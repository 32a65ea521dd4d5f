//! Removing a member changes no merge (invariant 32).

use reqwest::Method;
use serde_json::{Value, json};

use crate::support::{
    client::NodeClient,
    cluster::{all_agree, clients, joined},
    process::{NodeProcess, Start},
    program::{text, text_of},
};

/// The requests before the ship leaves, those on the ship, and the later ones at home.
const HISTORY: [&[&str]; 3] = [
    &[
        "PUT /v1/kv/old 1",
        r#"PUT /v1/maps/m {"a":1}"#,
        r#"PUT /v1/contacts/ada {"name":"Ada","title":"Countess"}"#,
        r#"PUT /v1/contacts/bob {"name":"Bob","note":"old"}"#,
    ],
    &[
        "PUT /v1/kv/old 2",
        "PUT /v1/kv/new 2",
        "PUT /v1/kv/stays 2",
        r#"PATCH /v1/maps/m {"b":2}"#,
        r#"PATCH /v1/contacts/ada {"note":"at sea"}"#,
        r#"PATCH /v1/contacts/bob {"note":"at sea"}"#,
    ],
    &[
        "DELETE /v1/kv/old",
        "PUT /v1/kv/new 3",
        "DELETE /v1/kv/new",
        "DELETE /v1/maps/m",
        "DELETE /v1/contacts/ada",
        r#"PATCH /v1/contacts/bob {"note":null}"#,
    ],
];

async fn send_all(node: &NodeProcess, requests: &[&str]) {
    let client = NodeClient::new(node.url());
    for request in requests {
        let words: Vec<&str> = request.splitn(3, ' ').collect();
        let method: Method = words[0].parse().expect("a method");
        let body = words
            .get(2)
            .map(|text| ("application/json", text.as_bytes().to_vec()));
        client.bytes(method, words[1], body).await.expect(request);
    }
}

async fn assert_merged(node: &NodeProcess) {
    let client = NodeClient::new(node.url());
    let get = async |path| client.get(path).await.expect(path);
    let keys = client.whole_list("/v1/kv").await.expect("a list");
    let keys: Vec<_> = keys.iter().map(|entry| &entry["key"]).collect();
    assert_eq!(keys, ["stays"]);
    assert_eq!(get("/v1/maps").await["items"], json!([]));
    assert_eq!(get("/v1/maps/m/conflicts").await["items"][0]["value"], 2);
    let ada = get("/v1/contacts/ada").await;
    let fields = json!([ada["name"], ada["title"], ada["note"], ada["revived"]]);
    assert_eq!(fields, json!(["Ada", "Countess", "at sea", true]), "{ada}");
    assert_eq!(get("/v1/contacts/bob").await["note"], Value::Null);
    assert_eq!(get("/v1/cluster").await["alarms"]["divergences"], 0);
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_removed_member_that_returns_merges_as_if_it_had_stayed() {
    for (is_removed, by_bundles) in [(false, false), (true, false), (true, true)] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut nodes = joined(directory.path(), &["home", "ship"]).await;
        send_all(&nodes[0], HISTORY[0]).await;
        all_agree(&clients(&nodes)).await;
        let home = nodes.remove(0).kill_nine();
        send_all(&nodes[0], HISTORY[1]).await;
        let ship = nodes.remove(0).kill_nine().alone();
        // On new ports, the two nodes do not find each other.
        let home = NodeProcess::start(home.alone());
        send_all(&home, HISTORY[2]).await;
        if is_removed {
            text_of(&home.url(), &["cluster", "forget", "ship"]);
        }
        let seeds = Vec::from_iter((!by_bundles).then(|| home.seed()));
        let nodes = [home, NodeProcess::start(Start { seeds, ..ship })];
        if by_bundles {
            let file = directory.path().join("bundle");
            text_of(&nodes[0].url(), &["bundle", "export", "-o", text(&file)]);
            text_of(&nodes[1].url(), &["bundle", "import", text(&file)]);
            assert_merged(&nodes[1]).await;
        }
        // The bundle has also brought the new address of the other node.
        all_agree(&clients(&nodes)).await;
        for node in &nodes {
            assert_merged(node).await;
        }
    }
}
