//! Offline edits: each takes effect once, with the time at which it was made, even if the client's
//! clock is wrong, a response was lost, or the client comes back to another node.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use uuid::Uuid;

use crate::support::{
    nodes::{Kind, TestCluster, TestNode},
    responses::{expect, send},
    wait::DEADLINE,
};

const YEAR_MS: i64 = 365 * 24 * 60 * 60 * 1_000;
const HOUR_MS: i64 = 60 * 60 * 1_000;

/// A client that works offline, with its own clock.
#[derive(Default)]
struct Client {
    clock_off_ms: i64,
    token: Option<String>,
    cached: BTreeMap<(String, String), Value>,
}

impl Client {
    fn now(&self) -> i64 {
        let now = std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .expect("the clock is after 1970");
        i64::try_from(now.as_millis()).expect("a time") + self.clock_off_ms
    }

    /// Waits until the clock has moved on, so that the next edit is later.
    async fn next_millisecond(&self) {
        let now = self.now();
        while self.now() <= now + 1 {
            tokio::task::yield_now().await;
        }
    }

    /// Fetches all changes since the last fetch.
    async fn fetch(&mut self, node: &TestNode, limit: usize) {
        loop {
            let since = self.token.as_ref().map(|token| format!("&since={token}"));
            let path = format!("/v1/changes?limit={limit}{}", since.unwrap_or_default());
            let page = expect(send(node.request("GET", &path)).await, 200).await;
            for item in page["items"].as_array().expect("items") {
                let text = |name: &str| item[name].as_str().expect("a text").to_owned();
                let value = item.get("value").cloned().unwrap_or(Value::Null);
                assert_eq!(item["deleted"], value.is_null());
                self.cached.insert((text("collection"), text("key")), value);
            }
            self.token = Some(page["token"].as_str().expect("a token").to_owned());
            if page["next"].is_null() {
                return;
            }
            assert_eq!(page["next"], page["token"]);
        }
    }

    fn request(&self, edits: &[Value]) -> Value {
        json!({ "now": self.now(), "edits": edits })
    }

    /// The version of an entity that the client holds.
    fn version(&self, collection: &str, key: &str) -> Value {
        let cached = self.cached.get(&(collection.to_owned(), key.to_owned()));
        cached.map_or(Value::Null, |value| value["version"].clone())
    }

    async fn merge(&self, node: &TestNode, edits: &[Value]) -> Vec<Value> {
        merge(node, &self.request(edits)).await
    }

    fn patch(&self, key: &str, ago_ms: i64, patch: &Value) -> Value {
        json!({
            "id": Uuid::now_v7(), "collection": "contacts", "key": key, "op": "patch",
            "at": self.now() - ago_ms, "patch": patch, "version": self.version("contacts", key),
        })
    }

    fn put(&self, key: &str, ago_ms: i64, text: &str) -> Value {
        json!({
            "id": Uuid::now_v7(), "collection": "kv", "key": key, "op": "put",
            "at": self.now() - ago_ms, "text": text, "content_type": "text/plain",
            "version": self.version("kv", key),
        })
    }
}

async fn merge(node: &TestNode, request: &Value) -> Vec<Value> {
    let response = send(node.request("POST", "/v1/merge").json(request)).await;
    let session = response.headers().contains_key("grapevine-token");
    let response = expect(response, 200).await;
    assert!(session, "an answer to writes has a session token");
    response["results"].as_array().expect("results").clone()
}

async fn contact(node: &TestNode, id: &str) -> Value {
    let got = send(node.request("GET", &format!("/v1/contacts/{id}"))).await;
    expect(got, 200).await
}

async fn write(node: &TestNode, method: &str, path: &str, body: &Value) {
    let done = send(node.request(method, path).json(body)).await;
    assert!(done.status().is_success(), "{method} {path}: {done:?}");
}

async fn text(node: &TestNode, key: &str) -> String {
    let got = send(node.request("GET", &format!("/v1/kv/{key}"))).await;
    got.text().await.expect("text")
}

/// Waits until a key has this value.
async fn reads(node: &TestNode, key: &str, value: &str) {
    let began = std::time::Instant::now();
    while text(node, key).await != value {
        assert!(began.elapsed() < DEADLINE, "{key} does not become {value}");
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn edits_from_a_clock_that_is_a_year_off_are_ordered_by_when_they_were_made() {
    for clock_off_ms in [-YEAR_MS, 0, YEAR_MS] {
        let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann"]).await;
        let ann = &cluster.nodes[0];
        let ada = json!({ "name": "Ada", "title": "Countess", "note": "old" });
        write(ann, "PUT", "/v1/contacts/ada", &ada).await;
        write(ann, "PUT", "/v1/kv/seen", &json!("old")).await;
        let mut client = Client {
            clock_off_ms,
            ..Client::default()
        };
        client.fetch(ann, 1).await;
        let cached = &client.cached[&("contacts".to_owned(), "ada".to_owned())];
        assert_eq!(cached, &contact(ann, "ada").await);
        // Other clients make edits that this client has not seen. They are later than its edit of
        // the title, and earlier than its edit of the note.
        write(
            ann,
            "PATCH",
            "/v1/contacts/ada",
            &json!({ "title": "Lady", "note": "theirs" }),
        )
        .await;
        write(ann, "PUT", "/v1/kv/unseen", &json!("theirs")).await;
        client.next_millisecond().await;
        let results = client
            .merge(
                ann,
                &[
                    client.patch("ada", 60_000, &json!({ "title": "Enchantress" })),
                    client.patch("ada", 0, &json!({ "note": "mine" })),
                    client.patch(
                        "ada",
                        60_000,
                        &json!({ "title": "Mine", "organization": "Mine" }),
                    ),
                    client.put("unseen", 60_000, "mine"),
                    // The client has seen this value. So its edit is newer, however old it claims
                    // to be.
                    client.put("seen", HOUR_MS, "mine"),
                ],
            )
            .await;
        let statuses: Vec<&str> = results
            .iter()
            .map(|result| result["status"].as_str().expect("a status"))
            .collect();
        assert_eq!(
            statuses,
            ["applied", "applied", "applied", "lost", "applied"],
            "{results:?}"
        );
        assert_eq!(results[0]["later"][0]["value"], "Lady");
        assert_eq!(results[0]["later"][0]["field"], "title");
        let replica = ann
            .store()
            .replica()
            .expect("the node has written")
            .to_string();
        assert_eq!(results[0]["later"][0]["by"], replica);
        assert_eq!(
            results[2]["later"][0]["value"], "Lady",
            "the answer shows the other field"
        );
        assert_eq!(results[3]["later"][0]["value"]["text"], "\"theirs\"");
        let ada = contact(ann, "ada").await;
        assert_eq!(
            (&ada["title"], &ada["note"]),
            (&json!("Lady"), &json!("mine"))
        );
        assert_eq!(ada["organization"], "Mine");
        assert_eq!(
            ada["conflicts"], 3,
            "both hidden titles and the hidden note are kept as conflicts"
        );
        assert_eq!(text(ann, "seen").await, "mine");
        // No timestamp is ahead of the node's clock: the next edit wins, whichever client makes it.
        write(ann, "PATCH", "/v1/contacts/ada", &json!({ "note": "last" })).await;
        assert_eq!(contact(ann, "ada").await["note"], "last");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_edits_that_are_sent_again_to_another_node_take_effect_once() {
    let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann", "bob"]).await;
    let [ann, bob] = &cluster.nodes[..] else {
        panic!("there are two");
    };
    write(ann, "PUT", "/v1/contacts/ada", &json!({ "name": "Ada" })).await;
    cluster.settle().await;
    let mut client = Client::default();
    client.fetch(bob, 100).await;
    let created = json!({ "name": "Grace", "phones": [{ "number": "1" }], "groups": ["navy"] });
    let number = json!({ "label": "home", "number": "+44 20 7946 0000" });
    let edits = [
        json!({
            "id": Uuid::now_v7(), "collection": "contacts", "op": "create",
            "at": client.now(), "contact": created,
        }),
        client.patch(
            "ada",
            0,
            &json!({
                "title": "Countess", "phones": { "a": number }, "name_parts": { "given": "Ada" },
                "urls": { "blog": { "url": "https://ada.example.org/" } },
                "addresses": { "home": { "street": "12 Square", "country": "UK" } },
            }),
        ),
        client.put("notice", 0, "mine"),
        json!({
            "id": Uuid::now_v7(), "collection": "counters", "key": "cargo", "op": "increment",
            "at": client.now(), "by": 3,
        }),
        json!({
            "id": Uuid::now_v7(), "collection": "counters", "key": "cargo", "op": "increment",
            "by": -1, "at": client.now(),
        }),
    ];
    cluster.cut(0, 1);
    let first = client.merge(ann, &edits).await;
    assert!(
        first.iter().all(|result| result["status"] == "applied"),
        "{first:?}"
    );
    // The response was lost. The client asks the same node again, and then a node that does not
    // know the edits.
    let again = client.merge(ann, &edits).await;
    assert!(
        again
            .iter()
            .all(|result| result["status"] == "already_there"),
        "{again:?}"
    );
    let elsewhere = client.merge(bob, &edits).await;
    assert!(
        elsewhere.iter().all(|result| result["status"] == "applied"),
        "{elsewhere:?}"
    );
    assert_eq!(
        first[0]["key"], elsewhere[0]["key"],
        "both nodes create the same contact"
    );
    // In the meantime another client, which has seen the first result, makes a further edit.
    write(
        ann,
        "PATCH",
        "/v1/contacts/ada",
        &json!({ "title": "Lady" }),
    )
    .await;
    cluster.heal();
    cluster.settle().await;
    let listed = send(bob.request("GET", "/v1/contacts")).await;
    let listed = expect(listed, 200).await;
    assert_eq!(listed["items"].as_array().expect("items").len(), 2);
    let grace = contact(bob, first[0]["key"].as_str().expect("a valid key")).await;
    assert_eq!(grace["phones"].as_array().expect("phones").len(), 1);
    assert_eq!(
        (&grace["name"], &grace["conflicts"]),
        (&json!("Grace"), &json!(0))
    );
    let ada = contact(bob, "ada").await;
    assert_eq!(ada["phones"].as_array().expect("phones").len(), 1);
    assert_eq!(ada["name_parts"]["given"], "Ada");
    assert_eq!(ada["urls"][0]["url"], "https://ada.example.org/");
    assert_eq!(ada["addresses"][0]["country"], "UK");
    assert_eq!(text(bob, "notice").await, "mine");
    expect(
        send(bob.request("GET", "/v1/cluster/convergence?live=true")).await,
        200,
    )
    .await;
    let cargo = send(bob.request("GET", "/v1/counters/cargo")).await;
    assert_eq!(expect(cargo, 200).await["value"], 2, "counted once");
    // Now every node knows the edits.
    for node in [ann, bob] {
        let third = client.merge(node, &edits).await;
        assert_eq!(third[0]["status"], "already_there");
        assert_eq!(third[2]["status"], "already_there");
        assert_eq!(third[3]["status"], "already_there");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_contact_comes_back_only_by_an_edit_that_the_deletion_had_not_seen() {
    let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann"]).await;
    let ann = &cluster.nodes[0];
    for id in ["ada", "bea", "cay"] {
        write(
            ann,
            "PUT",
            &format!("/v1/contacts/{id}"),
            &json!({ "name": id }),
        )
        .await;
    }
    let mut client = Client::default();
    client.fetch(ann, 100).await;
    let creation = json!({
        "id": Uuid::now_v7(), "collection": "contacts", "op": "create",
        "at": client.now(), "contact": { "name": "Dot" },
    });
    let before = client.request(&[
        client.patch("ada", 0, &json!({ "note": "before it was removed" })),
        creation.clone(),
    ]);
    let brought = merge(ann, &before).await;
    let dot = brought[1]["key"].as_str().expect("a valid key").to_owned();
    for id in ["ada", "bea", "cay", &dot] {
        write(ann, "DELETE", &format!("/v1/contacts/{id}"), &Value::Null).await;
    }
    // An edit that is sent again after the deletion does not bring the contact back.
    let again = merge(ann, &before).await;
    assert_eq!(again[0]["status"], "gone", "{again:?}");
    assert_eq!(again[1]["status"], "gone", "{again:?}");
    // An edit that the deletion had not seen brings it back, like an edit on any other node.
    let edit = client.patch("bea", 0, &json!({ "note": "unseen" }));
    let unseen = client.merge(ann, &[edit]).await;
    assert_eq!(unseen[0]["status"], "applied");
    assert_eq!(contact(ann, "bea").await["revived"], true);
    // An edit by a client that knew of the deletion does not, and an edit of a missing contact
    // creates nothing.
    client.fetch(ann, 100).await;
    let results = client
        .merge(
            ann,
            &[
                client.patch("cay", 0, &json!({ "note": "too late" })),
                client.patch("nobody", 0, &json!({ "note": "x" })),
            ],
        )
        .await;
    assert_eq!(results[0]["status"], "gone");
    assert_eq!(results[1]["status"], "gone");
    // A deletion removes only what its client had seen. Unseen edits stay.
    let now = client.now();
    let remove = |id: &str, version: &Value| {
        json!({
            "id": Uuid::now_v7(), "collection": "contacts", "key": id, "op": "delete", "at": now,
            "version": version,
        })
    };
    let request = client.request(&[remove("bea", &client.version("contacts", "bea"))]);
    write(
        ann,
        "PATCH",
        "/v1/contacts/bea",
        &json!({ "title": "unseen" }),
    )
    .await;
    let spared = merge(ann, &request).await;
    assert_eq!(spared[0]["status"], "applied", "{spared:?}");
    assert_eq!(spared[0]["later"][0]["value"], "unseen");
    assert_eq!(contact(ann, "bea").await["revived"], true);
    client.fetch(ann, 100).await;
    let edit = remove("bea", &client.version("contacts", "bea"));
    for status in ["applied", "already_there"] {
        let removed = client.merge(ann, std::slice::from_ref(&edit)).await;
        assert_eq!(removed[0]["status"], status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_can_go_on_at_any_node_that_holds_what_it_has_seen() {
    let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann", "bob"]).await;
    let [ann, bob] = &cluster.nodes[..] else {
        panic!("there are two");
    };
    for number in 0..30 {
        write(ann, "PUT", &format!("/v1/kv/{number}"), &json!(number)).await;
    }
    write(
        ann,
        "POST",
        "/v1/counters/visits/increment",
        &json!({ "by": 1 }),
    )
    .await;
    cluster.settle().await;
    let mut client = Client::default();
    client.fetch(ann, 7).await;
    assert_eq!(client.cached.len(), 31);
    write(bob, "DELETE", "/v1/kv/3", &Value::Null).await;
    client.cached.clear();
    client.fetch(bob, 7).await;
    assert_eq!(client.cached.len(), 1, "the client gets only new changes");
    assert!(client.cached[&("kv".to_owned(), "3".to_owned())].is_null());
    // A node that lacks writes which the client has seen cannot serve it, and no member is known
    // that could send them. An edit based on those writes is accepted, and wins on every node.
    cluster.cut(0, 1);
    write(bob, "PUT", "/v1/kv/3", &json!("again")).await;
    client.fetch(bob, 7).await;
    let since = client.token.as_ref().expect("it has fetched");
    let gone = send(ann.request("GET", &format!("/v1/changes?since={since}"))).await;
    let problem = expect(gone, 410).await;
    assert_eq!(problem["type"], "urn:problem-type:grapevine:gone");
    let edits = client.request(&[client.put("3", 0, "mine")]);
    let results = merge(ann, &edits).await;
    assert_eq!(results[0]["status"], "applied");
    cluster.heal();
    cluster.settle().await;
    reads(ann, "3", "mine").await;
    reads(bob, "3", "mine").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_offline_edit_is_rejected_alone_and_the_others_are_applied() {
    let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann"]).await;
    let ann = &cluster.nodes[0];
    let client = Client::default();
    let good = client.put("good", 0, "1");
    let with = |member: &str, value: Value| {
        let mut edit = client.put("bad", 0, "1");
        edit[member] = value;
        edit
    };
    let edits = [
        json!("edit"),
        with("id", json!("x")),
        with("at", json!("yesterday")),
        with("op", json!("burn")),
        with("collection", json!("member_list")),
        with("key", json!("")),
        with("base64", json!("AA==")),
        with("surprise", json!(1)),
        json!({
            "id": Uuid::now_v7(), "collection": "counters", "key": "bad", "op": "increment",
            "at": 1, "by": 0.5,
        }),
        client.patch("ada", 0, &json!({ "groups": "crew" })),
        client.patch("ada", 0, &json!({ "name": null })),
        client.patch("ada", 0, &json!({ "phones": { "a b": null } })),
        client.patch("ada", 0, &json!({ "groups": { "a": 1 } })),
        good.clone(),
        good,
    ];
    let results = client.merge(ann, &edits).await;
    for (index, result) in results.iter().enumerate() {
        let expected = if index == 13 { "applied" } else { "rejected" };
        assert_eq!(result["status"], expected, "{index}: {result}");
    }
    assert_eq!(text(ann, "good").await, "1");
    // Nodes remember for 30 days which edits they have received.
    let in_time = [client.put("in-time", 29 * 24 * HOUR_MS, "1")];
    assert_eq!(client.merge(ann, &in_time).await[0]["status"], "applied");
    let mut late = [client.put("late", 400 * 24 * HOUR_MS, "1")];
    assert_eq!(client.merge(ann, &late).await[0]["status"], "too_old");
    for (days, status) in [(31, "too_old"), (29, "applied"), (-1, "already_there")] {
        late[0]["first_sent"] = json!(client.now() - days * 24 * HOUR_MS);
        assert_eq!(client.merge(ann, &late).await[0]["status"], status);
    }
    assert_eq!(
        send(ann.request("GET", "/v1/kv/bad"))
            .await
            .status()
            .as_u16(),
        404
    );
    for (body, status, field) in [
        (json!([]), 422, "body"),
        (json!({ "edits": [] }), 422, "now"),
        (json!({ "now": 1 }), 422, "edits"),
        (json!({ "now": 1, "edits": [], "x": 1 }), 422, "x"),
        (json!({ "now": 1, "edits": vec![0; 1_001] }), 413, "edits"),
    ] {
        let refused = send(ann.request("POST", "/v1/merge").json(&body)).await;
        let problem = expect(refused, status).await;
        assert_eq!(problem["field"], field);
    }
    for query in ["since=x", "limit=0", "cursor=1"] {
        let refused = send(ann.request("GET", &format!("/v1/changes?{query}"))).await;
        expect(refused, 400).await;
    }
}
