//! The limits and the end of an access token follow its requests to the replicas.

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use grapevine_config::NodeConfig;
use grapevine_crdt::raw::{Dot, Seq};
use grapevine_model::{Collection, EntityId, SessionToken};
use reqwest::RequestBuilder;
use serde_json::{Value, json};

use super::hints::sees_replicas;
use crate::support::{
    client::http_client,
    nodes::{TestCluster, TestNode, close, invented_session, secrets, url},
    responses::{expect, send},
    wait::until,
};

/// Starts a node again, whose requests wait for their sessions until the test ends.
async fn restart(site: &TestCluster, name: &str, seeds: &[&TestNode]) -> TestNode {
    TestNode::start(NodeConfig {
        cluster_secrets: secrets(),
        token_wait_ms: 60_000,
        ..site.config(name, seeds)
    })
    .await
}

/// A client with an access token.
struct Holder {
    http: reqwest::Client,
    token: Value,
}

impl Holder {
    async fn create(request: RequestBuilder) -> Self {
        let token = expect(send(request).await, 201).await;
        Self {
            http: http_client(),
            token,
        }
    }

    /// Creates the first token, and one with `role`. Both nodes have them afterwards.
    async fn admin_and(role: &str, node: &TestNode) -> (Self, Self) {
        let admin = Self::create(http_client().post(url(node) + "/v1/tokens/first")).await;
        let other = Self::create(
            admin
                .request(node, "POST", "/v1/tokens")
                .json(&json!({"role": role})),
        )
        .await;
        expect(
            send(admin.request(node, "GET", "/v1/cluster/convergence?wait=30s")).await,
            200,
        )
        .await;
        (admin, other)
    }

    fn request(&self, node: &TestNode, method: &str, path: &str) -> RequestBuilder {
        let request = self
            .http
            .request(method.parse().expect("a method"), url(node) + path);
        request.bearer_auth(self.token["token"].as_str().expect("a token"))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_hints_of_a_revoked_token_are_listed_and_not_delivered() {
    let site = TestCluster::new();
    let mut gateway = site.start("gateway", &[]).secret().sharded(1, 1).await;
    let replicas = std::mem::take(&mut gateway.replicas);
    let (admin, thief) = Holder::admin_and("write", &gateway).await;
    close(replicas).await;
    sees_replicas(&gateway, 0).await;
    for (holder, path) in [(&thief, "/v1/kv/stolen"), (&admin, "/v1/kv/honest")] {
        let put = holder.request(&gateway, "PUT", path).body("1");
        expect(
            send(put.header("grapevine-write-concern", "any")).await,
            202,
        )
        .await;
    }
    // The node with the hints is away during the lock-out.
    gateway.shutdown().await;
    let replica = restart(&site, "shard0", &[]).await;
    let revoke = admin.request(&replica, "POST", "/v1/tokens/revoke-all");
    expect(
        send(revoke.json(&json!({"keep": [admin.token["id"]]}))).await,
        201,
    )
    .await;
    let gateway = restart(&site, "gateway", &[&replica]).await;
    let hint = until("one refused hint", async || {
        let page = send(admin.request(&gateway, "GET", "/v1/cluster/hints")).await;
        let hints = expect(page, 200).await["items"].take();
        let is_done = hints[0]["refusal"].is_string() && hints[1].is_null();
        is_done.then(|| hints[0].clone()).ok_or(hints)
    })
    .await;
    assert_eq!(hint["token"], thief.token["id"]);
    for (path, status) in [("/v1/kv/stolen", 404), ("/v1/kv/honest", 200)] {
        assert_eq!(
            send(admin.request(&replica, "GET", path)).await.status(),
            status
        );
    }
    close(vec![gateway, replica]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_learns_why_a_write_of_its_batch_is_no_hint() {
    let site = TestCluster::new();
    let mut gateway = site.start("gateway", &[]).secret().sharded(1, 1).await;
    let replicas = std::mem::take(&mut gateway.replicas);
    let (_, public) = Holder::admin_and("add", &gateway).await;
    close(replicas).await;
    sees_replicas(&gateway, 0).await;
    let count = json!({"collection": "counters", "key": "visits", "op": "increment", "by": 1});
    let batch = public
        .request(&gateway, "POST", "/v1/batch")
        .json(&json!({"writes": [count]}));
    let response = send(batch.header("grapevine-write-concern", "any")).await;
    let text = expect(response, 200).await.to_string();
    assert!(text.contains("cannot wait as a hint, because"), "{text}");
    assert!(!text.contains("shard0"), "{text}");
    gateway.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invented_sessions_of_one_token_delay_no_other_client() {
    let site = TestCluster::new();
    // Requests wait until the test ends. A call that may take so long also survives a replica
    // that is silent for some seconds, as it is during this attack on a busy machine.
    let config = NodeConfig {
        token_wait_ms: 60_000,
        ..site.config("gateway", &[])
    };
    let mut gateway = TestNode::start(config).secret().sharded(1, 1).await;
    let replica = gateway.replicas.remove(0);
    let (admin, public) = Holder::admin_and("add", &gateway).await;
    let invented = invented_session(replica.store(), "visits");
    let kinds = [
        ("GET", "/v1/counters/visits"),
        ("GET", "/v1/counters"),
        ("POST", "/v1/counters/visits/increment"),
    ];
    // A user has at most 231 of the 512 permits, so the last request ends at once.
    let attack = kinds.into_iter().cycle().take(232).map(|(method, path)| {
        send(
            public
                .request(&gateway, method, path)
                .header("grapevine-token", &invented),
        )
    });
    let mut attack: FuturesUnordered<_> = attack.collect();
    let refused = expect(attack.next().await.expect("a response"), 503).await;
    assert_eq!(refused["type"], "urn:problem-type:grapevine:behind");
    let refusals: Vec<_> = replica
        .service()
        .clients
        .users()
        .refusals()
        .counts()
        .collect();
    assert!(refusals.contains(&("waits", 1)), "{refusals:?}");

    // An honest client waits for a write that is about to arrive.
    let mut session = SessionToken::default();
    let id = EntityId::new(Collection::Counters, "visits").expect("a key");
    session.insert(
        id.partition(),
        Dot::new(replica.store().replica().expect("an id"), Seq::new(20)),
    );
    let list = admin.request(&gateway, "GET", "/v1/counters");
    let (list, ()) = tokio::join!(
        send(list.header("grapevine-token", session.to_text())),
        async {
            for _ in 0..20 {
                expect(
                    send(admin.request(&replica, kinds[2].0, kinds[2].1)).await,
                    200,
                )
                .await;
            }
        }
    );
    assert_eq!(expect(list, 200).await["items"][0]["value"], 20);
    drop(attack);
    close(vec![replica, gateway]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pages_of_a_limited_token_do_not_depend_on_the_size_of_other_values() {
    let site = TestCluster::new();
    let mut gateway = site.start("gateway", &[]).secret().sharded(1, 1).await;
    let replicas = std::mem::take(&mut gateway.replicas);
    let (admin, _) = Holder::admin_and("read", &gateway).await;
    let draft = json!({"role": "read", "collection": "kv", "key": "{k}"});
    let till = Holder::create(admin.request(&gateway, "POST", "/v1/tokens").json(&draft)).await;
    for number in 0..4 {
        let put = admin.request(&replicas[0], "PUT", &format!("/v1/kv/{{k}}{number}"));
        expect(send(put.body(vec![7; 3 << 20])).await, 204).await;
    }
    let page = expect(
        send(till.request(&gateway, "GET", "/v1/changes")).await,
        200,
    )
    .await;
    assert_eq!((&page["items"], &page["next"]), (&json!([]), &Value::Null));
    close(replicas.into_iter().chain([gateway]).collect()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_batch_of_a_user_takes_several_turns_and_runs_each_write_once() {
    let site = TestCluster::new();
    let mut gateway = site.start("gateway", &[]).secret().sharded(1, 1).await;
    let replicas = std::mem::take(&mut gateway.replicas);
    let (_, page) = Holder::admin_and("add", &gateway).await;
    let before = replicas[0].store().snapshot().commit_number();
    let write = json!({"collection": "counters", "op": "increment", "key": "visits"});
    let batch = page.request(&gateway, "POST", "/v1/batch");
    let response = expect(
        send(batch.json(&json!({"writes": vec![write; 500]}))).await,
        200,
    )
    .await;
    for index in 0..500 {
        assert_eq!(response["results"][index]["value"]["value"], index + 1);
    }
    assert!(replicas[0].store().snapshot().commit_number() > before + 1);
    close(replicas.into_iter().chain([gateway]).collect()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_errors_of_a_limited_token_name_no_member() {
    let site = TestCluster::new();
    let mut gateway = site.start("gateway", &[]).secret().sharded(1, 1).await;
    let replicas = std::mem::take(&mut gateway.replicas);
    let name = replicas[0].name().to_owned();
    let (admin, _) = Holder::admin_and("read", &gateway).await;
    let draft = json!({"role": "write", "collection": "maps"});
    let user = Holder::create(admin.request(&gateway, "POST", "/v1/tokens").json(&draft)).await;
    close(replicas).await;
    sees_replicas(&gateway, 0).await;
    let batch = json!({"writes": [{"collection": "maps", "op": "delete", "key": "a"}]});
    for (holder, sees_names) in [(admin, true), (user, false)] {
        for request in [
            holder.request(&gateway, "GET", "/v1/maps/a"),
            holder.request(&gateway, "POST", "/v1/batch").json(&batch),
        ] {
            let text = send(request).await.text().await.expect("a text");
            assert!(text.contains("no-replica"), "{text}");
            assert_eq!(text.contains(&name), sees_names, "{text}");
        }
    }
    gateway.shutdown().await;
}
