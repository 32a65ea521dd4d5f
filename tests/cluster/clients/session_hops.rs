//! A client that moves between nodes, some of them cut off, never reads data that is older than its
//! own writes, and its writes never depend on such data.

use serde_json::json;

use crate::support::{
    nodes::{Kind, TestCluster, TestNode, root},
    responses::{expect, send, token},
    wait::DEADLINE,
};

/// A client that sends its session token.
#[derive(Default)]
struct Client {
    token: Option<String>,
}

impl Client {
    async fn write(&mut self, node: &TestNode, method: &str, path: &str, body: &str) {
        let mut request = node.request(method, path).body(body.to_owned());
        if let Some(token) = &self.token {
            request = request.header("grapevine-token", token);
        }
        let response = send(request).await;
        assert!(response.status().is_success(), "{path}: {response:?}");
        self.token = Some(token(&response));
    }

    /// Returns what it reads, or `None` if the node refuses because it lacks writes that the token
    /// names.
    async fn read(&self, node: &TestNode, path: &str) -> Option<String> {
        let mut request = node.request("GET", path);
        if let Some(token) = &self.token {
            request = request.header("grapevine-token", token);
        }
        let response = send(request).await;
        let status = response.status().as_u16();
        if status == 503 {
            assert!(response.headers().contains_key("retry-after"));
            let problem = expect(response, 503).await;
            assert_eq!(problem["type"], "urn:problem-type:grapevine:behind");
            return None;
        }
        assert_eq!(status, 200, "{path}");
        Some(response.text().await.expect("text"))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_moves_between_nodes_reads_no_older_data_than_it_wrote() {
    const ROUNDS: usize = 24;
    let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann", "bob", "cid"]).await;
    let nodes = &cluster.nodes;
    let mut client = Client::default();
    let mut read = 0;
    let mut refused = 0;
    for round in 0..ROUNDS {
        let here = round % 3;
        let there = (round + 1) % 3;
        let third = (round + 2) % 3;
        match round % 4 {
            0 => cluster.isolate(here),
            1 => cluster.cut(here, there),
            2 => cluster.isolate(third),
            _ => {}
        }
        client
            .write(&nodes[here], "PUT", "/v1/kv/log", &format!("{round:04}"))
            .await;
        client
            .write(&nodes[here], "POST", "/v1/counters/rounds/increment", "")
            .await;
        for node in [&nodes[there], &nodes[third], &nodes[here]] {
            match client.read(node, "/v1/kv/log").await {
                Some(value) => {
                    assert_eq!(value, format!("{round:04}"), "on {}", node.name());
                    let counter = client.read(node, "/v1/counters/rounds").await;
                    let counter: serde_json::Value =
                        serde_json::from_str(&counter.expect("the token covers the increment"))
                            .expect("JSON");
                    assert_eq!(counter["value"], round + 1);
                    read += 1;
                }
                None => refused += 1,
            }
        }
        cluster.heal();
        cluster.settle().await;
    }
    // Both kinds of answer must occur, or the test would prove nothing.
    assert!(read > ROUNDS, "{read} reads were answered");
    assert!(refused > 0, "no read was refused");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_waits_for_a_write_that_is_on_its_way() {
    let mut cluster = TestCluster::with_kind(Kind::InMemory);
    for name in ["ann", "bob"] {
        let node = cluster.start(name, &[]);
        let node = node
            .service(|options| options.token_wait = 2 * DEADLINE)
            .await;
        cluster.nodes.push(node);
    }
    let (ann, bob) = (&cluster.nodes[0], &cluster.nodes[1]);
    ann.knows(&["bob"]);
    cluster.settle().await;
    cluster.isolate(0);
    let mut client = Client::default();
    client.write(ann, "PUT", "/v1/kv/a", "1").await;
    let heal = async {
        bob.wait_for_requests(1).await;
        cluster.heal();
    };
    let (value, ()) = tokio::join!(client.read(bob, "/v1/kv/a"), heal);
    assert_eq!(value.as_deref(), Some("1"));
    // The arrival of a write ends the wait early.
    client.write(ann, "PUT", "/v1/kv/a", "2").await;
    let value = tokio::time::timeout(DEADLINE, client.read(bob, "/v1/kv/a")).await;
    assert_eq!(value, Ok(Some("2".to_owned())));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_is_deleted_before_it_arrives_stays_deleted() {
    let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann", "bob"]).await;
    let nodes = &cluster.nodes;
    cluster.settle().await;
    cluster.isolate(0);
    let mut client = Client::default();
    client.write(&nodes[0], "PUT", "/v1/kv/a", "1").await;
    refused_then_done(&cluster, &mut client, ("DELETE", "/v1/kv/a", "")).await;
    cluster.settle().await;
    for node in nodes {
        expect(send(node.request("GET", "/v1/kv/a")).await, 404).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_is_seen_together_with_the_fields_that_it_left_unchanged() {
    let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann", "bob", "cid"]).await;
    let nodes = &cluster.nodes;
    cluster.settle().await;
    // Bob's writes reach Cid only when Cid pulls from Ann. Ann pushes her own writes to Cid at
    // once.
    cluster.cut(1, 2);
    for round in 0..10 {
        let path = format!("/v1/contacts/ada{round}");
        let contact = json!({ "name": "Ada", "title": "Countess" });
        expect(
            send(nodes[1].request("PUT", &path).json(&contact)).await,
            201,
        )
        .await;
        let began = std::time::Instant::now();
        while !send(nodes[0].request("GET", &path))
            .await
            .status()
            .is_success()
        {
            assert!(began.elapsed() < DEADLINE, "the contact does not arrive");
        }
        // Ann puts the current title and a new note, so she writes only the note.
        let contact = json!({ "name": "Ada", "title": "Countess", "note": "x" });
        let put = send(nodes[0].request("PUT", &path).json(&contact)).await;
        let client = Client {
            token: Some(token(&put)),
        };
        let began = std::time::Instant::now();
        loop {
            if let Some(text) = client.read(&nodes[2], &path).await {
                assert!(text.contains("Countess") && text.contains("\"note\":\"x\""));
                break;
            }
            assert!(began.elapsed() < DEADLINE, "the note does not arrive");
        }
    }
}

/// Returns two nodes: Ann has the client's writes, and Bob is cut off from her.
async fn partitioned_cluster(writes: &[(&str, &str, &str)]) -> (TestCluster, Client) {
    let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann", "bob"]).await;
    cluster.settle().await;
    cluster.isolate(0);
    let mut client = Client::default();
    for (method, path, body) in writes {
        client.write(&cluster.nodes[0], method, path, body).await;
    }
    (cluster, client)
}

/// Sends a request to the node that lacks the client's writes, and checks that the node refuses it.
/// Sends it again when the nodes are linked.
async fn refused_then_done(
    cluster: &TestCluster,
    client: &mut Client,
    (method, path, body): (&str, &str, &str),
) {
    let bob = &cluster.nodes[1];
    let before = root(bob);
    let write = |client: &Client| {
        let request = bob.request(method, path).body(body.to_owned());
        let token = client.token.as_ref().expect("the node has written");
        send(request.header("grapevine-token", token))
    };
    let problem = expect(write(client).await, 503).await;
    assert_eq!(problem["type"], "urn:problem-type:grapevine:behind");
    assert_eq!(root(bob), before, "the refused request writes nothing");
    cluster.heal();
    let began = std::time::Instant::now();
    loop {
        let done = write(client).await;
        if done.status().is_success() {
            client.token = Some(token(&done));
            return;
        }
        expect(done, 503).await;
        assert!(began.elapsed() < DEADLINE, "the request is not accepted");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_contact_that_is_deleted_before_it_arrives_stays_deleted() {
    let (cluster, mut client) = partitioned_cluster(&[
        ("PUT", "/v1/contacts/ada", r#"{"name": "Ada"}"#),
        ("PATCH", "/v1/contacts/ada", r#"{"note": "x"}"#),
    ])
    .await;
    let delete = ("DELETE", "/v1/contacts/ada", "");
    refused_then_done(&cluster, &mut client, delete).await;
    cluster.settle().await;
    for node in &cluster.nodes {
        expect(send(node.request("GET", "/v1/contacts/ada")).await, 404).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_back_to_the_value_on_a_lagging_node_is_kept() {
    let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann", "bob"]).await;
    let nodes = &cluster.nodes;
    let mut client = Client::default();
    let old = r#"{"name": "Ada", "note": "old"}"#;
    client
        .write(&nodes[0], "PUT", "/v1/contacts/ada", old)
        .await;
    cluster.settle().await;
    cluster.isolate(0);
    let new = r#"{"note": "new"}"#;
    client
        .write(&nodes[0], "PATCH", "/v1/contacts/ada", new)
        .await;
    refused_then_done(&cluster, &mut client, ("PUT", "/v1/contacts/ada", old)).await;
    cluster.settle().await;
    for node in nodes {
        let ada = send(node.request("GET", "/v1/contacts/ada")).await;
        assert_eq!(expect(ada, 200).await["note"], "old");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_includes_what_its_session_counted_on_another_node() {
    let (cluster, mut client) = partitioned_cluster(&[
        ("POST", "/v1/counters/visits/increment", r#"{"by": 7}"#),
        ("POST", "/v1/counters/visits/increment", ""),
    ])
    .await;
    let reset = ("POST", "/v1/counters/visits/reset", "");
    refused_then_done(&cluster, &mut client, reset).await;
    cluster.settle().await;
    for node in &cluster.nodes {
        let visits = send(node.request("GET", "/v1/counters/visits")).await;
        assert_eq!(expect(visits, 200).await["value"], 0);
    }
}
