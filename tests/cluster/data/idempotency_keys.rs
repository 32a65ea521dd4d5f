//! How long counters remember idempotency keys, to whom a key belongs, and its cost in a catch-up.

use std::time::Duration;

use grapevine_config::LinkKind;
use grapevine_model::{Collection, EntityId};
use serde_json::{Value, json};

use crate::support::{
    client::{NodeClient, http_client},
    nodes::{TestCluster, TestNode, all_equal, close, secrets, sees_alive, url},
    proxy::{Shape, ShapedProxy},
    responses::{expect, send},
    wait::eventually,
};

/// A client with an access token, or without one.
struct User<'a>(&'a TestNode, Option<String>);

impl User<'_> {
    fn request(&self, method: reqwest::Method, path: &str) -> reqwest::RequestBuilder {
        let request = http_client().request(method, format!("{}{path}", url(self.0)));
        self.1
            .iter()
            .fold(request, reqwest::RequestBuilder::bearer_auth)
    }

    /// Adds 1 so many times in one batch. Returns the value of the counter.
    async fn count(&self, key: &str, times: usize) -> Value {
        let write = json!({"collection": "counters", "op": "increment", "key": "sold"});
        let request = self
            .request(reqwest::Method::POST, "/v1/batch")
            .header("idempotency-key", key);
        let body = expect(
            send(request.json(&json!({"writes": vec![write; times]}))).await,
            200,
        )
        .await;
        let results = body["results"].as_array().expect("a list");
        assert!(
            results.iter().all(|result| result["status"] == 200),
            "{body}"
        );
        let request = self.request(reqwest::Method::GET, "/v1/counters/sold");
        expect(send(request).await, 200).await["value"].clone()
    }

    async fn metric(&self, name: &str, pool: &str) -> f64 {
        let text = send(self.request(reqwest::Method::GET, "/metrics"))
            .await
            .text()
            .await;
        let text = text.expect("a text");
        let series = format!("grapevine_idempotency_{name}{{pool=\"{pool}\"}} ");
        let value = text.lines().find_map(|line| line.strip_prefix(&series));
        value.map_or(0.0, |value| value.parse().expect("a number"))
    }

    async fn wait_for_metric(&self, name: &str, pool: &str, holds: fn(f64) -> bool) {
        eventually(name, async || {
            holds(self.metric(name, pool).await).then_some(())
        })
        .await;
    }
}

/// Waits until keys with a lifetime of one second have expired.
async fn wait_for_expiry(node: &TestNode) {
    let expiry_ms = node.service().local.now_ms() + 1_000;
    eventually("the key is old", async || {
        (node.service().local.now_ms() > expiry_ms).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_counts_again_after_its_time_and_stays_counted_when_a_member_returns() {
    let site = TestCluster::new();
    let start = async |name, seeds: &[&TestNode]| {
        let mut config = site.config(name, seeds);
        config.idempotency_keys_s = 1;
        TestNode::start(config).await
    };
    let ann = start("ann", &[]).await;
    let bob = start("bob", &[&ann]).await;
    sees_alive(&ann, &["ann", "bob"]).await;
    all_equal(&[&ann, &bob]).await;
    bob.shutdown().await;

    let at_ann = User(&ann, None);
    assert_eq!(at_ann.count("order", 1).await, 1);
    wait_for_expiry(&ann).await;
    assert_eq!(at_ann.count("order", 1).await, 2);
    wait_for_expiry(&ann).await;
    ann.shutdown().await;
    let bob = start("bob", &[]).await;
    assert_eq!(User(&bob, None).count("order", 1).await, 1);
    // These records are undated, but their writer knows their age.
    wait_for_expiry(&bob).await;
    assert_eq!(User(&bob, None).count("order", 1).await, 2);
    let ann = start("ann", &[&bob]).await;

    let users = [&ann, &bob].map(|node| User(node, None));
    users[0]
        .wait_for_metric("key_lifetime_seconds", "requests", |seconds| seconds > 0.0)
        .await;
    for user in &users {
        user.wait_for_metric("keys", "requests", |count| count < 1.0)
            .await;
        all_equal(&[&ann, &bob]).await;
        let value = NodeClient::new(url(user.0)).counter("sold").await;
        assert_eq!(value.expect("the node responds"), 4);
        assert!(user.metric("key_evictions_total", "requests").await < 1.0);
    }
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_public_token_neither_takes_the_key_of_another_nor_pushes_it_out() {
    let site = TestCluster::new();
    let mut config = site.config("ann", &[]);
    config.idempotency_keys_mib = 1;
    config.cluster_secrets = secrets();
    let ann = TestNode::start(config).await;
    let create = async |by: &User<'_>, grant: Value| {
        let request = by.request(reqwest::Method::POST, "/v1/tokens").json(&grant);
        User(
            &ann,
            expect(send(request).await, 201).await["token"]
                .as_str()
                .map(str::to_owned),
        )
    };
    let shop = create(&User(&ann, None), json!({"name": "shop", "role": "admin"})).await;
    let public = json!({"name": "page", "role": "add", "collection": "counters"});
    let page = create(&shop, public.clone()).await;
    let other_page = create(&shop, public).await;
    for (user, value) in [(&page, 1), (&shop, 2), (&other_page, 3)] {
        assert_eq!(user.count("order-1018", 1).await, value);
    }
    for flood in ["a", "b", "c"] {
        page.count(flood, 1_000).await;
    }
    shop.wait_for_metric("key_evictions_total", "public", |count| count > 1_500.0)
        .await;
    assert!(shop.metric("keys_bytes", "public").await < 1_048_576.0);
    assert_eq!(shop.count("order-1018", 1).await, 3_003);
    assert_eq!(other_page.count("order-1018", 1).await, 3_003);
    assert_eq!(page.count("c", 1_000).await, 3_003, "the newest stay");
    eventually("the oldest is gone", async || {
        (page.count("order-1018", 1).await == 3_004).then_some(())
    })
    .await;

    let id = EntityId::new(Collection::Counters, "sold").expect("a valid key");
    let row = ann
        .store()
        .snapshot()
        .entity(&id)
        .expect("the row is valid");
    assert_eq!(
        row.unwrap_or_default().cells().count(),
        1,
        "a read meets no record"
    );
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_catch_up_with_expired_keys_takes_at_most_twice_the_bytes_of_one_without_keys() {
    let site = TestCluster::new();
    let mut config = site.config("office", &[]);
    config.idempotency_keys_s = 1;
    // The ship cannot get around the proxy.
    config.advertise_peer = Some("127.0.0.1:1".parse().expect("an address"));
    let office = TestNode::start(config).await;
    let shape = Shape {
        delay: Duration::ZERO,
        bytes_per_second: u64::MAX,
    };
    let link = ShapedProxy::start(office.peer_addr().to_string(), shape).await;
    let mut config = site.config("ship", &[]);
    config.link = LinkKind::Metered;
    config.seeds = vec![link.address()];
    let ship = TestNode::start(config).await;
    sees_alive(&office, &["office", "ship"]).await;
    all_equal(&[&office, &ship]).await;
    // The first checkpoints would otherwise count in only one of the two measurements.
    office.checkpoint().await;
    ship.checkpoint().await;
    all_equal(&[&office, &ship]).await;
    let catch_up = async || {
        let before = link.bytes();
        link.set_up(true);
        all_equal(&[&office, &ship]).await;
        link.bytes() - before
    };

    let user = User(&office, None);
    link.set_up(false);
    let bare = user.request(reqwest::Method::POST, "/v1/counters/sold/increment");
    assert!(
        send(bare.json(&json!({"by": 1_000})))
            .await
            .status()
            .is_success()
    );
    let without_keys = catch_up().await;

    link.set_up(false);
    user.count("order", 1_000).await;
    wait_for_expiry(&office).await;
    let with_keys = catch_up().await;
    println!("{with_keys} bytes with keys, {without_keys} without");
    assert!(with_keys <= 2 * without_keys);
    let value = NodeClient::new(url(&ship)).counter("sold").await;
    assert_eq!(value.expect("the node responds"), 2_000);
    close(vec![ship, office]).await;
}
