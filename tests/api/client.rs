//! Tests of the client library: it uses other nodes when one is down, never writes something twice
//! after a lost response, and reports correctly whether a write may have happened.

use std::time::Duration;

use grapevine_client::{Client, ClientError, ClientOptions, Condition, ContactBody, ProblemKind};
use serde_json::json;

use crate::support::{
    nodes::{TestCluster, UnresponsiveServer, nobody, url},
    proxy::TearingProxy,
};

fn client(nodes: &[String]) -> Client {
    options(nodes).connect().expect("the client has a node")
}

fn options(nodes: &[String]) -> ClientOptions {
    nodes
        .iter()
        .fold(ClientOptions::default(), |options, node| {
            options.node(node).expect("the address is valid")
        })
}

fn named(name: &str) -> ContactBody {
    ContactBody {
        name: Some(name.to_owned()),
        ..ContactBody::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_uses_the_next_node_when_one_is_down() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let client = client(&[nobody(), url(&node), nobody()]);
    client
        .counters()
        .increment("visits", 2)
        .await
        .expect("one node is up, and nothing was sent to the other");
    let visits = client
        .counters()
        .get("visits")
        .await
        .expect("the node answers");
    assert_eq!(visits.value.value, 2);
    assert_eq!(client.ping().await.expect("the node answers"), url(&node));
    node.shutdown().await;
    let error = client.ping().await.expect_err("no node is running");
    let ClientError::Unreachable { tried } = &error else {
        panic!("{error:?}");
    };
    assert_eq!(tried.len(), 3);
    assert!(!error.may_have_happened());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unanswered_request_is_repeated_only_if_it_is_idempotent() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    for silent in [false, true] {
        let mute = UnresponsiveServer::start(silent).await;
        let fresh = || {
            options(&[mute.url.clone(), url(&node)])
                .response_timeout(Duration::from_millis(500))
                .connect()
                .expect("the client has a node")
        };
        let name = format!("visits-{silent}");
        let error = fresh().counters().delete(&name).await;
        let error = error.expect_err("the result is unknown");
        assert!(error.may_have_happened(), "{error}");
        assert!(error.to_string().contains("unknown"), "{error}");
        let error = fresh().counters().reset(&name, &Condition::None).await;
        assert!(
            error
                .expect_err("the result is unknown")
                .may_have_happened()
        );
        let absent = &Condition::Absent;
        let error = fresh().kv().put_if(&name, "text/plain", "x", absent).await;
        assert!(
            error
                .expect_err("the result is unknown")
                .may_have_happened()
        );
        let stands = client(&[url(&node)]).counters().get(&name).await;
        assert_eq!(stands.expect("the node answers").value.value, 0);

        let counters = fresh();
        let counted = counters.counters().increment_once(&name, 3, &name).await;
        assert_eq!(counted.expect("the client retries the request").value, 3);
        fresh()
            .kv()
            .put(&name, "text/plain", "hello")
            .await
            .expect("the client retries the request");
        fresh()
            .contacts()
            .create(&named(&name))
            .await
            .expect("the client retries the request");
        fresh()
            .kv()
            .get(&name)
            .await
            .expect("the client retries the read");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_after_a_lost_answer_takes_effect_once() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let direct = client(&[url(&node)]);
    // The first attempt reaches the node, but its response is lost.
    let client_with_a_lost_answer = async || {
        let proxy = TearingProxy::start(node.http_addr().to_string(), vec![1]).await;
        let client = client(&[format!("http://{}", proxy.address()), url(&node)]);
        (proxy, client)
    };
    let (_proxy, client) = client_with_a_lost_answer().await;
    let created = client.contacts().create(&named("Ada")).await;
    let created = created.expect("the client retries the request");
    let all = direct
        .contacts()
        .list()
        .take(10)
        .await
        .expect("the node returns a list");
    assert_eq!(all, std::slice::from_ref(&created));

    let (_proxy, client) = client_with_a_lost_answer().await;
    let counted = client.counters().increment_once("sold", 5, "order-1").await;
    assert_eq!(counted.expect("the client retries the request").value, 5);

    let (_proxy, client) = client_with_a_lost_answer().await;
    let counted = client.counters().increment("sold", 1).await;
    assert_eq!(counted.expect("the client makes a key").value, 6);
    let sold = direct
        .counters()
        .get("sold")
        .await
        .expect("the node answers");
    assert_eq!(
        sold.value.value, 6,
        "the increment without an answer was counted"
    );

    let (_proxy, client) = client_with_a_lost_answer().await;
    client
        .contacts()
        .delete(&created.id)
        .await
        .expect("the first attempt deleted it");
    let again = direct.contacts().delete(&created.id).await;
    again.expect("a deletion can be repeated");
    let error = direct.contacts().get(&created.id).await;
    assert!(error.expect_err("the contact is deleted").is_not_found());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_reads_its_own_writes_or_gets_an_error() {
    let site = TestCluster::new();
    let here = site.start("here", &[]).secret().await;
    let apart = TestCluster::new().start("apart", &[]).secret().await;
    let writer = client(&[url(&here)]);
    writer
        .kv()
        .put("greeting", "text/plain", "hello")
        .await
        .expect("the write is acknowledged");
    let token = writer.token().expect("the session has a token");
    let reader = options(&[url(&apart)]).rounds(1).connect();
    let reader = reader
        .expect("the client has a node")
        .new_session(Some(&token));
    let error = reader.kv().get("greeting").await;
    assert!(
        error
            .expect_err("the node lacks the write")
            .is(ProblemKind::Behind)
    );
    let reader = client(&[url(&apart), url(&here)]).new_session(Some(&token));
    let value = reader
        .kv()
        .get("greeting")
        .await
        .expect("one of the nodes has the value");
    assert_eq!(value.expect("the file exists").value.bytes, "hello");
}

#[tokio::test(flavor = "multi_thread")]
async fn problems_have_a_kind_and_conditions_are_checked() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let client = client(&[url(&node)]);
    let error = client.contacts().create(&named("")).await;
    let error = error.expect_err("a contact needs a name");
    let problem = error.problem().expect("the node answers with a problem");
    assert_eq!(problem.kind, Some(ProblemKind::InvalidField));
    assert_eq!(
        (problem.status, problem.field.as_deref()),
        (422, Some("name"))
    );
    assert!(!error.may_have_happened());
    let error = client.contacts().get("nobody").await;
    assert!(
        error
            .expect_err("the contact does not exist")
            .is_not_found()
    );
    assert_eq!(
        client.kv().get("nothing").await.expect("the node answers"),
        None
    );

    let contacts = client.contacts();
    let created = contacts.put("ada", &named("Ada"), &Condition::Absent).await;
    let created = created.expect("the contact is new");
    let patch = json!({ "title": "Countess" });
    let edited = contacts.patch("ada", &patch, &created.unchanged()).await;
    let edited = edited.expect("the contact has not changed");
    assert_eq!(edited.value.title.as_deref(), Some("Countess"));
    let late = contacts.patch("ada", &patch, &created.unchanged()).await;
    let late = late.expect_err("the contact has changed");
    assert!(late.is(ProblemKind::PreconditionFailed), "{late}");
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_list_of_several_pages_is_read_completely() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let client = client(&[url(&node)]);
    let mut writes = tokio::task::JoinSet::new();
    for number in 0..1_203 {
        let client = client.clone();
        writes.spawn(async move {
            let key = format!("many/{number:04} ü/%2F?&#");
            client.kv().put(&key, "text/plain", "").await
        });
    }
    while let Some(written) = writes.join_next().await {
        written
            .expect("the task does not panic")
            .expect("the write is acknowledged");
    }
    let keys = client.kv().list("many/").take(usize::MAX).await;
    let keys: Vec<String> = keys
        .expect("the node returns a list")
        .into_iter()
        .map(|entry| entry.key)
        .collect();
    let expected: Vec<String> = (0..1_203)
        .map(|number| format!("many/{number:04} ü/%2F?&#"))
        .collect();
    assert_eq!(keys, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_retry_does_not_hide_that_the_first_attempt_may_have_happened() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    node.handle()
        .tokens()
        .create_first()
        .await
        .expect("a token");
    let broken = UnresponsiveServer::start(false).await;
    let client = client(&[broken.url.clone(), url(&node)]);
    let error = client
        .counters()
        .increment("visits", 1)
        .await
        .expect_err("it has no token");
    assert!(error.may_have_happened(), "{error}");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_is_repeated_only_if_that_changes_no_result() -> Result<(), ClientError> {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let lose_first_response = async |writes| {
        let proxy = TearingProxy::start(node.http_addr().to_string(), vec![1]).await;
        client(&[format!("http://{}", proxy.address()), url(&node)])
            .batch(writes)
            .await
    };
    let writes = [
        json!({"collection": "counters", "op": "reset", "key": "stock"}),
        json!({"collection": "counters", "op": "increment", "key": "stock", "by": 100}),
        json!({"collection": "kv", "op": "increment", "key": "number", "by": 50}),
        json!({"collection": "maps", "op": "increment", "key": "map", "field": "a", "by": 5}),
    ];
    assert!(
        lose_first_response(&writes[..])
            .await
            .is_err_and(|error| error.may_have_happened())
    );
    let direct = client(&[url(&node)]);
    assert_eq!(direct.counters().get("stock").await?.value.value, 100);
    assert_eq!(
        direct
            .kv()
            .get("number")
            .await?
            .expect("it exists")
            .value
            .bytes,
        "50"
    );
    assert_eq!(
        direct.maps().get("map").await?.expect("it exists").value["a"],
        5
    );

    lose_first_response(&writes[1..2]).await?;
    assert_eq!(direct.counters().get("stock").await?.value.value, 200);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_follows_no_redirect() {
    let node = TestCluster::new().start("one", &[]).await;
    let redirect = axum::response::Redirect::temporary(&(url(&node) + "/v1/cluster"));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port is free");
    let address = format!("http://{}", listener.local_addr().expect("it is bound"));
    let router = axum::Router::new().fallback(move || std::future::ready(redirect.clone()));
    tokio::spawn(axum::serve(listener, router).into_future());
    for (address, works) in [(url(&node), true), (address, false)] {
        assert_eq!(client(&[address]).cluster().status().await.is_ok(), works);
    }
    node.shutdown().await;
}
