//! Nodes with all features and nodes without any, in one cluster.
//!
//! The nodes here turn their features off at run time. `.ci/nightly libraries` runs a program that
//! was built without them.

use std::time::Instant;

use grapevine_api::RebalanceBody;
use grapevine_config::NodeConfig;
use grapevine_model::{Collection, EntityId, FeatureName, FeatureSet};
use grapevine_node::{Node, NodeError};
use grapevine_util::clock::{SystemClock, WallClock as _};
use reqwest::{Client, Method, RequestBuilder};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::support::{
    client::NodeClient,
    nodes::{TestCluster, TestNode, all_equal, close, sees_alive, url},
    responses::{expect, send},
    shards,
    wait::{DEADLINE, eventually},
};

fn slim(mut config: NodeConfig) -> NodeConfig {
    config.features = FeatureSet::NONE;
    config
}

fn client(node: &TestNode) -> NodeClient {
    NodeClient::new(url(node))
}

fn request(node: &TestNode, method: Method, path: &str) -> RequestBuilder {
    let client = Client::builder().no_proxy().build();
    let client = client.expect("the client can be built");
    client.request(method, url(node) + path)
}

/// Checks that a request is refused because the node lacks `feature`.
async fn assert_refused(request: RequestBuilder, feature: &str) {
    let problem = expect(send(request).await, 503).await;
    let detail = problem["detail"].as_str().expect("a problem has a detail");
    assert!(detail.contains(&format!("`{feature}`")), "{detail}");
}

async fn put_contact(node: &TestNode, id: &str, name: &str) {
    let put = request(node, Method::PUT, &format!("/v1/contacts/{id}"));
    let response = send(put.json(&json!({ "name": name }))).await;
    assert!(response.status().is_success(), "{response:?}");
}

/// Returns the ids of the contacts that a search finds.
async fn search(node: &TestNode, text: &str) -> Vec<String> {
    let page = node
        .handle()
        .contacts()
        .find(Some(text), None)
        .take(1_000)
        .await;
    let contacts = page.expect("the node searches");
    contacts.into_iter().map(|contact| contact.id).collect()
}

/// Returns true if the store has cells of a contact, also if they are tombstones.
fn stores_contact(node: &TestNode, key: &str) -> bool {
    let id = EntityId::new(Collection::Contacts, key).expect("a valid key");
    let entity = node.store().snapshot().entity(&id);
    entity.expect("the store can be read").is_some()
}

fn set_voters(node: &TestNode, name: &str) -> RequestBuilder {
    request(node, Method::PUT, "/v1/cluster/voters").json(&json!({ "voters": [name] }))
}

#[tokio::test(flavor = "multi_thread")]
async fn members_announce_their_features() {
    let site = TestCluster::new();
    let full = site.start("full", &[]).await;
    let mut config = site.config("partial", &[&full]);
    config.features = FeatureSet::ALL.without(FeatureName::Contacts);
    let partial = TestNode::start(config).await;
    sees_alive(&full, &["full", "partial"]).await;
    all_equal(&[&full, &partial]).await;
    for node in [&full, &partial] {
        let status = client(node).get("/v1/cluster").await;
        let members = &status.expect("the node responds")["members"];
        assert_eq!(members[0]["missing_features"], json!([]));
        // Phones need the address book.
        let missing = json!(["contacts", "carddav"]);
        assert_eq!(members[1]["missing_features"], missing);
        assert_eq!(members[1]["version"], members[0]["version"]);
    }
    close(vec![full, partial]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_refuses_the_requests_of_a_feature_that_it_lacks() {
    let site = TestCluster::new();
    let node = TestNode::start(slim(site.config("slim", &[]))).await;
    for (path, feature) in [
        ("/v1/contacts", "contacts"),
        ("/v1/contacts/ada", "contacts"),
        ("/dav/contacts/", "carddav"),
        ("/v1/leases", "lease"),
        ("/v1/cluster/voters", "lease"),
        ("/", "web"),
    ] {
        assert_refused(request(&node, Method::GET, path), feature).await;
    }
    let fenced = request(&node, Method::PUT, "/v1/kv/key").body("value");
    let fenced = fenced.header("Grapevine-Lease", "job");
    assert_refused(fenced.header("Grapevine-Fencing-Token", "1"), "lease").await;

    let now = SystemClock.unix_ms();
    let edit = json!({
        "id": Uuid::now_v7(), "at": now, "collection": "contacts", "key": "ada",
        "op": "patch", "patch": { "name": "Ada" },
    });
    let merge = request(&node, Method::POST, "/v1/merge");
    // A rejected edit would be dropped by its client, so the whole request is refused.
    assert_refused(
        merge.json(&json!({ "now": now, "edits": [edit] })),
        "contacts",
    )
    .await;
    let error = node.handle().contacts().get("ada").await;
    let error = error.expect_err("the handle has no contacts").to_string();
    assert!(error.contains("`contacts`"), "{error}");

    let written = client(&node).put_kv("key", "value").await;
    written.expect("the core works");
    node.shutdown().await;

    let mut config = slim(site.config("slim", &[]));
    config.redis = Some(config.http);
    let error = Node::start(config).await.expect_err("there is no Redis");
    assert!(error.to_string().contains("feature `redis`"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_contacts_checks_their_settings() {
    let site = TestCluster::new();
    let mut region = site.config("ann", &[]);
    let mut locale = site.config("ann", &[]);
    region.default_region = Some("XX".to_owned());
    locale.locale = Some("no language".to_owned());
    for (config, expected) in [(region, "`default_region` = `XX`"), (locale, "`locale` = ")] {
        let error = Node::start(config).await.expect_err("the setting is wrong");
        assert!(error.to_string().starts_with(expected), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_features_passes_on_all_data_and_collects_its_garbage() {
    let site = TestCluster::new();
    let config = |name: &str, seeds: &[&TestNode]| NodeConfig {
        remember_deletions_s: 1,
        ..site.config(name, seeds)
    };
    let relay = TestNode::start(slim(config("relay", &[]))).await;
    let ann = TestNode::start(config("ann", &[&relay])).await;
    put_contact(&ann, "ada", "Ada Lovelace").await;
    put_contact(&ann, "bo", "Bo").await;
    all_equal(&[&ann, &relay]).await;
    // A position after the contacts would hide them from the client on every node.
    assert_refused(request(&relay, Method::GET, "/v1/changes"), "contacts").await;
    expect(
        send(request(&relay, Method::GET, "/v1/changes?collection=kv")).await,
        200,
    )
    .await;
    let deleted = client(&ann).delete_contact("bo").await;
    deleted.expect("the contact is deleted");
    eventually("garbage collection on both nodes", async || {
        (!stores_contact(&ann, "bo") && !stores_contact(&relay, "bo")).then_some(())
    })
    .await;
    ann.shutdown().await;

    let bob = TestNode::start(config("bob", &[&relay])).await;
    all_equal(&[&relay, &bob]).await;
    assert_eq!(search(&bob, "love").await, ["ada"]);
    assert_eq!(relay.cluster().health().await.alarms.divergences, 0);
    close(vec![relay, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_can_be_opened_with_and_without_features() {
    let site = TestCluster::new();
    let kiosk = site.start("kiosk", &[]).await;
    put_contact(&kiosk, "ada", "Ada Byron").await;
    put_contact(&kiosk, "cy", "Cy Young").await;
    kiosk.shutdown().await;

    // Without the address book, it merges an edit and a new contact of another node.
    let kiosk = TestNode::start(slim(site.config("kiosk", &[]))).await;
    let office = site.start("office", &[&kiosk]).await;
    all_equal(&[&kiosk, &office]).await;
    put_contact(&office, "ada", "Ada Lovelace").await;
    put_contact(&office, "bo", "Bo Diddley").await;
    all_equal(&[&kiosk, &office]).await;
    close(vec![office, kiosk]).await;

    let kiosk = site.start("kiosk", &[]).await;
    for (text, id) in [("lovelace", "ada"), ("diddley", "bo"), ("young", "cy")] {
        assert_eq!(search(&kiosk, text).await, [id]);
    }
    assert_eq!(search(&kiosk, "byron").await, [""; 0]);
    kiosk.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_without_leases_cannot_vote_and_block_no_lease() {
    let site = TestCluster::new();
    // They are most of the members, and the only seed.
    let seed = TestNode::start(slim(site.config("seed", &[]))).await;
    let other = TestNode::start(slim(site.config("other", &[&seed]))).await;
    let full = site.start("full", &[&seed]).await;
    sees_alive(&full, &["full", "other", "seed"]).await;
    all_equal(&[&full, &other, &seed]).await;

    let refused = expect(send(set_voters(&full, "seed")).await, 409).await;
    assert!(refused.to_string().contains("feature `lease`"), "{refused}");
    expect(send(set_voters(&full, "full")).await, 200).await;
    assert_eq!(
        full.leasing().expect("it has leases").neighbours().await,
        []
    );

    // A node waits 2 s for a neighbour that does not respond. That would exceed the deadline.
    let began = Instant::now();
    for number in 0..DEADLINE.as_secs() / 2 {
        let holder = format!("holder-{number}");
        let acquire = request(&full, Method::POST, "/v1/leases/job/acquire");
        let lease: Value =
            expect(send(acquire.json(&json!({ "holder": holder }))).await, 200).await;
        let release = request(&full, Method::POST, "/v1/leases/job/release");
        let released = send(release.json(&json!({ "token": lease["token"] }))).await;
        assert!(released.status().is_success(), "{released:?}");
    }
    assert!(began.elapsed() < DEADLINE);
    close(vec![full, other, seed]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_gain_leases_do_not_found_a_second_ensemble() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = TestNode::start(slim(site.config("bob", &[&ann]))).await;
    let cy = TestNode::start(slim(site.config("cy", &[&ann]))).await;
    all_equal(&[&ann, &bob, &cy]).await;
    sees_alive(&ann, &["ann", "bob", "cy"]).await;
    expect(send(set_voters(&ann, "ann")).await, 200).await;
    close(vec![ann, bob, cy]).await;

    // They are most of the members, and cannot tell whether ann still grants leases.
    let bob = site.start("bob", &[]).await;
    let cy = site.start("cy", &[&bob]).await;
    all_equal(&[&bob, &cy]).await;
    let refused = expect(send(set_voters(&bob, "bob")).await, 409).await;
    assert!(refused.to_string().contains("from ann."), "{refused}");

    // Without the feature, ann cannot report her ensemble.
    let ann = TestNode::start(slim(site.config("ann", &[&bob]))).await;
    all_equal(&[&ann, &bob, &cy]).await;
    let refused = expect(send(set_voters(&bob, "bob")).await, 409).await;
    assert!(
        refused.to_string().contains("ann may have named voters"),
        "{refused}"
    );
    close(vec![ann, bob, cy]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_cut_off_from_members_without_leases_names_no_voters() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = TestNode::start(slim(site.config("bob", &[&ann]))).await;
    all_equal(&[&ann, &bob]).await;
    close(vec![ann, bob]).await;
    let ann = site.start("ann", &[]).await;
    let refused = expect(send(set_voters(&ann, "ann")).await, 409).await;
    assert!(
        refused
            .to_string()
            .contains("no response or consent from bob."),
        "{refused}"
    );
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_needs_the_features_of_the_other_members() {
    let site = TestCluster::new();
    let body = RebalanceBody {
        replication_factor: Some(1),
        ..RebalanceBody::default()
    };
    let full = site.start("full", &[]).await;
    let mut config = slim(site.config("slim", &[&full]));
    let gateway = TestNode::start(config.clone()).await;
    all_equal(&[&full, &gateway]).await;
    let error = full.handle().cluster().rebalance(&body).await;
    let error = error.expect_err("the layout is refused").to_string();
    assert!(error.contains("slim cannot own partitions"), "{error}");
    gateway.shutdown().await;

    config.weight = 0;
    let gateway = TestNode::start(config).await;
    all_equal(&[&full, &gateway]).await;
    let plan = full.handle().cluster().rebalance(&body).await;
    assert!(plan.expect("the layout is stored").applied);
    eventually("the layout on the gateway", async || {
        gateway.store().snapshot().state().layout().map(drop)
    })
    .await;
    eventually("a write through the gateway", async || {
        client(&gateway).put_kv("key", "value").await.ok()
    })
    .await;
    close(vec![gateway, full]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_cannot_restart_without_a_feature_that_other_members_have() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    shards::apply(&[&ann, &bob], &[], 1).await;
    bob.shutdown().await;
    let refused = Node::start(slim(site.config("bob", &[&ann]))).await;
    let error = refused.expect_err("the node does not start");
    assert!(matches!(error, NodeError::OwnerLacksFeatures(_)), "{error}");
    let bob = site.start("bob", &[&ann]).await;
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_refuses_contacts_if_the_owners_lack_them() {
    let site = TestCluster::new();
    let owner = TestNode::start(slim(site.config("owner", &[]))).await;
    let full = site.start("full", &[&owner]).await;
    shards::apply(&[&owner], &[&full], 1).await;
    assert_refused(
        request(&full, Method::GET, "/v1/contacts?q=ada"),
        "contacts",
    )
    .await;
    let put = request(&full, Method::PUT, "/v1/contacts/ada");
    assert_refused(put.json(&json!({ "name": "Ada" })), "contacts").await;
    let written = client(&full).put_kv("key", "value").await;
    written.expect("the core works");
    let batch = json!({ "writes": [
        { "collection": "contacts", "op": "put", "key": "ada", "contact": { "name": "Ada" } },
        { "collection": "counters", "op": "increment", "key": "visits" },
    ]});
    let batch = request(&full, Method::POST, "/v1/batch").json(&batch);
    let results = &expect(send(batch).await, 200).await["results"];
    assert_eq!(
        [&results[0]["status"], &results[1]["status"]],
        [503, 200],
        "{results}"
    );
    // The owner has lost no feature, so it may start again.
    owner.shutdown().await;
    let owner = TestNode::start(slim(site.config("owner", &[&full]))).await;
    close(vec![owner, full]).await;
}
