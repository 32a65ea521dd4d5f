//! Bundles are a link between sites: they keep members alive and let them collect tombstones, and
//! an evicted site rejoins through them.

use std::time::{Duration, Instant};

use grapevine_config::{LinkKind, NodeConfig};
use grapevine_model::{Collection, EntityId};
use reqwest::Method;
use serde_json::{Value, json};

use crate::support::{
    client::NodeClient,
    nodes::{TestCluster, TestNode, all_equal, close, get, put, root, url},
    wait::eventually,
};

/// The least value of `max_offline_s`.
const MAX_OFFLINE: Duration = Duration::from_secs(10);

/// The time between two exchanges.
const DAY: Duration = Duration::from_millis(500);

fn impatient(config: NodeConfig) -> NodeConfig {
    NodeConfig {
        max_offline_s: MAX_OFFLINE.as_secs(),
        ..forgetful(config)
    }
}

fn forgetful(config: NodeConfig) -> NodeConfig {
    NodeConfig {
        remember_deletions_s: 1,
        // Nobody listens there, so a node reaches only its seed.
        advertise_peer: Some("127.0.0.1:1".to_owned()),
        ..config
    }
}

fn client(node: &TestNode) -> NodeClient {
    NodeClient::new(url(node))
}

async fn export(node: &TestNode, since: Option<&str>) -> Vec<u8> {
    let body = (
        "application/json",
        json!({ "since": since }).to_string().into(),
    );
    let client = client(node);
    let response = client.send(Method::POST, "/v1/bundle/export", Some(body));
    let response = response.await.expect("the node responds");
    assert!(response.status().is_success(), "{response:?}");
    response.bytes().await.expect("the bundle").to_vec()
}

/// Returns the result, or the detail of the refusal.
pub(super) async fn import(node: &TestNode, bundle: &[u8]) -> Result<Value, String> {
    let body = ("application/octet-stream", bundle.to_vec());
    let client = client(node);
    let response = client.send(Method::POST, "/v1/bundle", Some(body)).await;
    let response = response.expect("the node responds");
    let status = response.status().as_u16();
    let body = response.bytes().await.expect("the body");
    let body: Value = serde_json::from_slice(&body).expect("the body is JSON");
    match status {
        200 => Ok(body),
        409 => Err(body["detail"].to_string()),
        _ => panic!("{status}: {body}"),
    }
}

/// Carries a full bundle.
pub(crate) async fn carry(from: &TestNode, to: &TestNode) -> Result<Value, String> {
    import(to, &export(from, None).await).await
}

/// Two bundles cross. Each was exported with the token from the import before.
async fn swap(nodes: [&TestNode; 2], tokens: &mut [Option<String>; 2]) {
    let for_first = export(nodes[1], tokens[0].as_deref()).await;
    let for_second = export(nodes[0], tokens[1].as_deref()).await;
    for ((node, bundle), token) in nodes.iter().zip([for_first, for_second]).zip(tokens) {
        let imported = import(node, &bundle).await.expect("the bundle is accepted");
        *token = imported["token"].as_str().map(str::to_owned);
    }
}

pub(super) async fn names(node: &TestNode) -> Vec<String> {
    let members = node.cluster().members().await.into_iter();
    members.map(|member| member.name).collect()
}

async fn forget(node: &TestNode, name: &str) {
    let members = node.cluster().members().await;
    let member = members.iter().find(|member| member.name == name);
    let forgotten = node.cluster().forget(member.expect("a member").replica);
    forgotten.await.expect("the member is not alive");
}

async fn create(node: &TestNode, name: &str) -> String {
    let created = client(node).create_contact(json!({ "name": name })).await;
    created.expect("the write is acknowledged")
}

async fn delete(node: &TestNode, id: &str) {
    let deleted = client(node).delete_contact(id).await;
    deleted.expect("the write is acknowledged");
}

/// Returns true if the node has any cell of a contact, also a hidden one.
fn holds(node: &TestNode, id: &str) -> bool {
    let id = EntityId::new(Collection::Contacts, id).expect("a valid key");
    let entity = node.store().snapshot().entity(&id);
    entity.expect("it can be read").is_some()
}

/// Returns the name and the organization of each contact.
async fn contacts(node: &TestNode) -> Vec<String> {
    let listed = client(node).get("/v1/contacts").await.expect("the list");
    let text = |value: &Value| value.as_str().unwrap_or("-").to_owned();
    let items = listed["items"].as_array().expect("the items").iter();
    let mut contacts: Vec<_> = items
        .map(|item| format!("{} {}", text(&item["name"]), text(&item["organization"])))
        .collect();
    contacts.sort();
    contacts
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn sites_that_swap_bundles_evict_nobody_and_collect_tombstones() {
    let site = TestCluster::new();
    let home = TestNode::start(impatient(site.config("home", &[]))).await;
    let office = TestNode::start(impatient(site.config("office", &[&home]))).await;
    let bridge = TestNode::start(impatient(site.config("bridge", &[]))).await;
    let galley = TestNode::start(impatient(site.config("galley", &[&bridge]))).await;
    all_equal(&[&home, &office]).await;
    all_equal(&[&bridge, &galley]).await;
    let all = [&home, &office, &bridge, &galley];
    let ids = [create(&office, "Ada").await, create(&galley, "Bo").await];
    delete(&office, &ids[0]).await;
    delete(&galley, &ids[1]).await;
    // A node collects only where it has all writes in the newest reports. These days are shorter
    // than a pull, so that seldom holds for the partition of the news.
    let partition = |key: &str| {
        EntityId::new(Collection::Kv, key)
            .expect("a valid key")
            .partition()
    };
    let is_apart = |key: &String| ids.iter().all(|id| partition(id) != partition(key));
    let tag = (0..100)
        .map(|number| format!("{{{number}}}"))
        .find(is_apart);
    let tag = tag.expect("there are many partitions");
    let began = Instant::now();
    let mut tokens = [None, None];
    let mut days = tokio::time::interval(DAY);
    let is_collected = || all.iter().all(|node| ids.iter().all(|id| !holds(node, id)));
    while began.elapsed() < MAX_OFFLINE * 3 / 2 || !is_collected() {
        assert!(began.elapsed() < MAX_OFFLINE * 9, "nothing is collected");
        days.tick().await;
        for node in all {
            // Neither site has a majority, so a silent member would show as a warning.
            assert_eq!(node.cluster().membership_warnings(), [""; 0]);
            put(node.store(), &format!("{tag}{}", node.name()), b"news").await;
        }
        swap([&home, &bridge], &mut tokens).await;
    }
    for node in all {
        assert_eq!(names(node).await, ["bridge", "galley", "home", "office"]);
        let members = node.cluster().members().await;
        assert_eq!(members.iter().filter(|member| member.alive).count(), 2);
    }
    close(vec![home, office, bridge, galley]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_collects_although_it_restarts_between_any_two_bundles() {
    let site = TestCluster::new();
    let mut home = TestNode::start(forgetful(site.config("home", &[]))).await;
    let ship = TestNode::start(forgetful(site.config("ship", &[]))).await;
    carry(&ship, &home).await.expect("the bundle is accepted");
    let id = create(&home, "Ada").await;
    delete(&home, &id).await;
    carry(&home, &ship).await.expect("the bundle is accepted");
    // The deletion is kept until a checkpoint of the ship covers it. A timer writes that
    // checkpoint, which may be too late for the only bundle of this test.
    let published = ship.service().local.checkpoints.publish().await;
    published.expect("the store writes");
    // The ship's report knows nothing of the next incarnations.
    let bundle = export(&ship, None).await;
    for _ in 0..2 {
        home.shutdown().await;
        home = TestNode::start(forgetful(site.config("home", &[]))).await;
    }
    assert!(holds(&home, &id));
    import(&home, &bundle)
        .await
        .expect("the bundle is accepted");
    eventually("the collection", async || {
        (!holds(&home, &id)).then_some(())
    })
    .await;
    close(vec![home, ship]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_that_imports_nothing_is_evicted_and_rejoins_with_its_edits() {
    let site = TestCluster::new();
    let home = TestNode::start(impatient(site.config("home", &[]))).await;
    // The ship is a leaf, so the one hub is a majority.
    let ship = TestNode::start(NodeConfig {
        link: LinkKind::Metered,
        ..forgetful(site.config("ship", &[]))
    })
    .await;
    let edited = create(&home, "Ada").await;
    let deleted = create(&home, "Bo").await;
    carry(&home, &ship).await.expect("the bundle is accepted");
    let old = export(&ship, None).await;
    import(&home, &old).await.expect("the bundle is accepted");
    delete(&home, &edited).await;
    delete(&home, &deleted).await;
    let mut days = tokio::time::interval(DAY);
    let began = Instant::now();
    while carry(&ship, &home).await.is_ok() {
        assert!(began.elapsed() < MAX_OFFLINE * 6, "the ship is not evicted");
        days.tick().await;
    }
    // The hold ends when an operator gives the ship up.
    let (absent, _) = home.cluster().absent_members().await.remove(0);
    assert!(holds(&home, &edited) && holds(&home, &deleted));
    assert_eq!(home.cluster().forget(absent.replica).await, Ok(()));
    eventually("the collection", async || {
        (!holds(&home, &edited) && !holds(&home, &deleted)).then_some(())
    })
    .await;
    let patch = json!({ "organization": "Navy" });
    let patched = client(&ship).patch_contact(&edited, patch).await;
    patched.expect("the write is acknowledged");
    create(&ship, "Cy").await;
    for bundle in [&old, &export(&ship, None).await] {
        let refused = import(&home, bundle)
            .await
            .expect_err("the ship is evicted");
        assert!(refused.contains("has to rejoin first"), "{refused}");
    }
    assert_eq!(names(&home).await, ["home"]);
    let token = client(&ship)
        .get("/v1/bundle/token")
        .await
        .expect("a token");
    let partial = export(&home, token["token"].as_str()).await;
    let refused = import(&ship, &partial).await.expect_err("it is not full");
    assert!(refused.contains("needs a full bundle"), "{refused}");
    let full = export(&home, None).await;
    let report = import(&ship, &full).await.expect("the ship rejoins");
    // The file names neither deletion, and Cy stays as she is.
    let counts = json!({ "created": 0, "changed": 1, "deleted": 1, "conflicts": 0 });
    assert_eq!(report["data"], json!({ "contacts": counts }));
    carry(&ship, &home).await.expect("the ship is a member");
    // Repeated and old files change nothing.
    for (node, bundle) in [(&ship, &full), (&home, &old)] {
        let again = import(node, bundle).await.expect("the bundle is accepted");
        assert_eq!(again["changes"], 0);
    }
    for node in [&home, &ship] {
        assert_eq!(contacts(node).await, ["Ada Navy", "Cy -"]);
        assert_eq!(names(node).await, ["home", "ship"]);
    }
    close(vec![home, ship]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ship_that_has_rejoined_gets_a_second_bundle_before_it_sends_one() {
    let site = TestCluster::new();
    let home = TestNode::start(forgetful(site.config("home", &[]))).await;
    let ship = TestNode::start(forgetful(site.config("ship", &[]))).await;
    let id = create(&home, "Ada").await;
    carry(&home, &ship).await.expect("the bundle is accepted");
    carry(&ship, &home).await.expect("the bundle is accepted");
    forget(&home, "ship").await;
    carry(&home, &ship).await.expect("the ship rejoins");
    let patch = json!({ "organization": "Navy" });
    let patched = client(&ship).patch_contact(&id, patch).await;
    patched.expect("the write is acknowledged");
    delete(&home, &id).await;
    carry(&home, &ship).await.expect("the bundle is accepted");
    eventually("the collection", async || {
        (!holds(&home, &id)).then_some(())
    })
    .await;
    carry(&ship, &home).await.expect("the ship is a member");
    let at_home = contacts(&home).await;
    assert_eq!(at_home, contacts(&ship).await);
    // The name is gone if the collection was faster than the second bundle.
    assert!(
        at_home == ["Ada Navy"] || at_home == [" Navy"],
        "{at_home:?}"
    );
    close(vec![home, ship]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn two_sites_that_evicted_each_other_rejoin_and_bring_nothing_back() {
    let site = TestCluster::new();
    let home = TestNode::start(forgetful(site.config("home", &[]))).await;
    let office = TestNode::start(forgetful(site.config("office", &[&home]))).await;
    let bridge = TestNode::start(forgetful(site.config("bridge", &[]))).await;
    let galley = TestNode::start(forgetful(site.config("galley", &[&bridge]))).await;
    let sites = [[&home, &office], [&bridge, &galley]];
    let ids = [create(&office, "Ada").await, create(&galley, "Bo").await];
    for [from, to] in [[0, 1], [1, 0]] {
        all_equal(&sites[from]).await;
        let carried = carry(sites[from][0], sites[to][0]).await;
        carried.expect("the bundle is accepted");
    }
    let mut short_lived = Vec::new();
    for (index, [first, second]) in sites.into_iter().enumerate() {
        for other in sites[1 - index] {
            forget(first, other.name()).await;
        }
        delete(first, &ids[index]).await;
        put(second.store(), second.name(), b"edit").await;
        short_lived.push(create(first, "Cy").await);
    }
    for (nodes, id) in sites.iter().zip(&ids) {
        eventually("the collection", async || {
            nodes.iter().all(|node| !holds(node, id)).then_some(())
        })
        .await;
    }
    // The bundles cross, and exactly one site goes first.
    let bundles = [export(&bridge, None).await, export(&home, None).await];
    for (nodes, id) in sites.iter().zip(&short_lived) {
        delete(nodes[0], id).await;
    }
    let at_home = import(&home, &bundles[0]).await;
    let at_sea = import(&bridge, &bundles[1]).await;
    assert_ne!(at_home.is_ok(), at_sea.is_ok(), "{at_home:?} {at_sea:?}");
    let [first, second] = if at_home.is_ok() { [0, 1] } else { [1, 0] }.map(|at| sites[at][0]);
    carry(first, second).await.expect("the other site rejoins");
    let all = [&home, &office, &bridge, &galley];
    let began = Instant::now();
    let mut days = tokio::time::interval(DAY);
    while all.iter().any(|node| root(node) != root(&home)) {
        assert!(began.elapsed() < MAX_OFFLINE * 6, "the sites do not agree");
        days.tick().await;
        carry(second, first).await.expect("the bundle is accepted");
        carry(first, second).await.expect("the bundle is accepted");
    }
    for node in all {
        assert_eq!(contacts(node).await, [""; 0]);
        assert!(get(node.store(), "office").is_some() && get(node.store(), "galley").is_some());
        assert_eq!(names(node).await, ["bridge", "galley", "home", "office"]);
    }
    close(vec![home, office, bridge, galley]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sites_that_differ_after_a_return_raise_an_alarm_and_the_next_exchange_repairs_them() {
    let site = TestCluster::new();
    let start = |name| {
        let mut config = site.config(name, &[]);
        config.advertise_peer = Some("127.0.0.1:1".to_owned());
        TestNode::start(config)
    };
    let home = start("home").await;
    let bridge = start("bridge").await;
    let galley = start("galley").await;
    let id = create(&home, "Ada").await;
    carry(&bridge, &home).await.expect("the bundle is accepted");
    forget(&home, "bridge").await;
    for (from, to) in [(&home, &bridge), (&bridge, &galley), (&galley, &bridge)] {
        carry(from, to).await.expect("the bundle is accepted");
    }
    // The edit revives the contact on the ship, while home forgets its name.
    let patch = json!({ "organization": "Navy" });
    let patched = client(&galley).patch_contact(&id, patch).await;
    patched.expect("the write is acknowledged");
    delete(&home, &id).await;
    for (from, to) in [(&home, &bridge), (&bridge, &galley), (&galley, &bridge)] {
        carry(from, to).await.expect("the bundle is accepted");
    }
    home.shutdown().await;
    let mut home = TestNode::start(forgetful(site.config("home", &[]))).await;
    eventually("the collection", async || {
        (!holds(&home, &id)).then_some(())
    })
    .await;

    for (differing, contact) in [(1, " Navy"), (0, "Ada Navy")] {
        let token = client(&home)
            .get("/v1/bundle/token")
            .await
            .expect("a token");
        let bundle = export(&bridge, token["token"].as_str()).await;
        let imported = import(&home, &bundle)
            .await
            .expect("the bundle is accepted");
        assert_eq!(imported["differing"], differing);
        assert_eq!(contacts(&home).await, [contact]);
        let health = home.cluster().health().await;
        assert_eq!(health.divergences.len(), differing);
        assert_eq!(health.alarms.divergences, differing as u64);
        home.shutdown().await;
        home = start("home").await;
    }
    close(vec![home, bridge, galley]).await;
}
