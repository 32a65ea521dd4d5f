//! The writes of a session take effect in their order, although the first goes to a node whose
//! clock is ahead, and the second reaches another node before the first does.

use std::sync::atomic::Ordering;

use grapevine_client::{ClientOptions, ProblemKind};
use serde_json::{Value, json};

use crate::support::{
    nodes::{Kind, TestCluster},
    responses::{expect, send},
    wait::{DEADLINE, eventually},
};

/// The method, path and body of a request.
type Request<'a> = (&'a str, &'a str, &'a str);

/// Sends `earlier` to one node and `last` to the other. Returns what both show at `path`.
async fn result(earlier: &[Request<'_>], last: Request<'_>, path: &str) -> Value {
    let mut cluster = TestCluster::with_kind(Kind::Manual);
    for name in ["0", "1"] {
        let node = cluster.start(name, &[]);
        let node = node.service(|options| options.token_wait = DEADLINE);
        cluster.nodes.push(node.await);
    }
    cluster.sync().await;
    let ann = &cluster.nodes[0];
    let bob = &cluster.nodes[1];
    let mut token = String::new();
    for (method, path, body) in earlier {
        cluster.sync().await;
        token = ann.write(method, path, body).await;
    }
    let request = bob.request(last.0, last.1).body(last.2.to_owned());
    let response = tokio::spawn(send(request.header("grapevine-token", token)));
    eventually("the write waits or ends", async || {
        let waits = cluster.nodes[0].view.peer_requests.load(Ordering::SeqCst) > 0;
        (waits || response.is_finished()).then_some(())
    })
    .await;
    bob.pull(ann).await;
    let response = response.await.expect("the request ends");
    assert!(response.status().is_success(), "{response:?}");
    cluster.sync().await;
    let value = expect(send(ann.request("GET", path)).await, 200).await;
    assert_eq!(
        expect(send(bob.request("GET", path)).await, 200).await,
        value
    );
    value
}

const KEY: &str = "/v1/kv/k";
const INCREMENT: &str = "/v1/kv/k/increment";

#[tokio::test]
async fn a_put_replaces_an_earlier_put() {
    assert_eq!(
        result(&[("PUT", KEY, "1")], ("PUT", KEY, "2"), KEY).await,
        2
    );
}

#[tokio::test]
async fn a_put_in_a_batch_replaces_an_earlier_put() {
    let batch = json!({"writes": [{"collection": "kv", "op": "put", "key": "k", "text": "2"}]});
    let batch = ("POST", "/v1/batch", &*batch.to_string());
    assert_eq!(result(&[("PUT", KEY, "1")], batch, KEY).await, 2);
}

#[tokio::test]
async fn an_increment_after_a_deletion_counts_from_zero() {
    let earlier = [("PUT", KEY, "7"), ("DELETE", KEY, "")];
    assert_eq!(result(&earlier, ("POST", INCREMENT, ""), KEY).await, 1);
}

#[tokio::test]
async fn a_put_cancels_an_earlier_increment() {
    let earlier = [("POST", INCREMENT, r#"{"by": 5}"#)];
    assert_eq!(result(&earlier, ("PUT", KEY, "0"), KEY).await, 0);
}

#[tokio::test]
async fn messages_are_listed_in_the_order_of_their_session() {
    let path = "/v1/topics/news/messages";
    let first = ("POST", path, r#"{"author": "ada", "body": "first"}"#);
    let second = ("POST", path, r#"{"author": "ada", "body": "second"}"#);
    let list = result(&[first], second, path).await;
    assert_eq!(list["items"][0]["body"], "first");
    assert_eq!(list["items"][1]["body"], "second");
}

#[tokio::test]
async fn a_client_writes_in_a_new_session_when_its_last_write_is_lost() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    let token = cluster.nodes[0].write("PUT", KEY, "1").await;
    let url = format!("http://{}", cluster.nodes[1].http_addr());
    let options = ClientOptions::default().node(&url).expect("a valid URL");
    let client = options.rounds(1).connect().expect("valid options");
    let client = client.new_session(Some(&token));
    let refused = client.kv().put("k", "text/plain", "2").await;
    assert!(refused.is_err_and(|error| error.is(ProblemKind::Behind)));
    let client = client.new_session(None);
    let put = client.kv().put("k", "text/plain", "2").await;
    put.expect("a new session does not wait");
}
