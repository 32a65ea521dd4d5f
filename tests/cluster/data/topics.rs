//! Messages that are posted on one node arrive live at listeners on the others.

use std::time::Instant;

use serde_json::{Value, json};

use crate::support::{
    client::http_client,
    events::Events,
    nodes::{TestCluster, TestNode, all_equal, sees_alive},
    wait::{DEADLINE, eventually},
};

fn url(node: &TestNode, path: &str) -> String {
    format!("http://{}{path}", node.http_addr())
}

async fn post(client: &reqwest::Client, node: &TestNode, text: &str) -> Value {
    let message = json!({"author": node.name(), "body": text});
    let url = url(node, "/v1/topics/news/messages");
    let posted = client
        .post(url)
        .json(&message)
        .send()
        .await
        .expect("the node answers");
    assert_eq!(posted.status().as_u16(), 201);
    posted.json().await.expect("JSON")
}

async fn list(client: &reqwest::Client, node: &TestNode) -> Vec<Value> {
    let url = url(node, "/v1/topics/news/messages?limit=1000");
    let list: Value = client
        .get(url)
        .send()
        .await
        .expect("the node answers")
        .json()
        .await
        .expect("JSON");
    list["items"].as_array().expect("items").clone()
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_message_reaches_listeners_on_every_node_in_one_order() {
    let site = TestCluster::new();
    let start = |name, seeds: &[&TestNode]| {
        let mut config = site.config(name, seeds);
        config.pull_interval_ms = 3_000;
        TestNode::start(config)
    };
    let ann = start("ann", &[]).await;
    let bob = start("bob", &[&ann]).await;
    let cat = start("cat", &[&ann]).await;
    let nodes = [&ann, &bob, &cat];
    for node in nodes {
        sees_alive(node, &["ann", "bob", "cat"]).await;
    }
    all_equal(&nodes).await;
    let client = http_client();
    let mut streams = Vec::new();
    for node in nodes {
        let mut stream = Events::open(client.get(url(node, "/v1/topics/news/stream"))).await;
        stream.position().await;
        streams.push(stream);
    }
    // Warm up the links between all nodes, so that they carry pushes.
    for node in nodes {
        let message = post(&client, node, "warm").await;
        for stream in &mut streams {
            assert_eq!(stream.expect().await.data, message);
        }
    }
    // With a pull for each message, this would take five minutes.
    let began = Instant::now();
    for number in 0..100 {
        let message = post(&client, &ann, &number.to_string()).await;
        for stream in &mut streams[1..] {
            assert_eq!(stream.expect().await.data, message);
        }
        assert!(began.elapsed() < DEADLINE, "the messages are not pushed");
    }
    // All nodes post at once, and all list the messages in the same order.
    let mut posts = tokio::task::JoinSet::new();
    for node in nodes {
        let client = client.clone();
        let address = url(node, "/v1/topics/news/messages");
        posts.spawn(async move {
            for number in 0..30 {
                let message = json!({"author": "all", "body": number.to_string()});
                let posted = client.post(&address).json(&message).send().await;
                assert_eq!(posted.expect("the node answers").status().as_u16(), 201);
            }
        });
    }
    posts.join_all().await;
    all_equal(&nodes).await;
    let expected = list(&client, &ann).await;
    assert_eq!(expected.len(), 193);
    for node in nodes {
        assert_eq!(list(&client, node).await, expected, "{}", node.name());
    }
    // A listener on one node can go on at another.
    let last = streams[0].last_id.clone().expect("a position");
    drop(streams);
    let message = post(&client, &cat, "meanwhile").await;
    let request = client.get(url(&bob, "/v1/topics/news/stream"));
    let mut stream = Events::open(request.header("Last-Event-ID", last)).await;
    while stream.expect().await.data != message {}
    // The same post through two nodes is one message in the end.
    let retried = json!({"author": "eve", "body": "once"});
    for node in [&ann, &bob] {
        let request = client.post(url(node, "/v1/topics/news/messages"));
        let request = request.header("Idempotency-Key", "k").json(&retried);
        assert_eq!(
            request
                .send()
                .await
                .expect("the node answers")
                .status()
                .as_u16(),
            201
        );
    }
    eventually("one of the two is left", async || {
        let mut counts = Vec::new();
        for node in nodes {
            let listed = list(&client, node).await;
            let hers = listed.iter().filter(|message| message["author"] == "eve");
            counts.push(hers.count());
        }
        (counts == [1, 1, 1]).then_some(())
    })
    .await;
    drop(stream);
    for node in [ann, bob, cat] {
        node.shutdown().await;
    }
}
