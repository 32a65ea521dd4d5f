//! A node whose clock is wrong, by a century, by an hour or by a growing drift, does not spoil the
//! timestamps of the others, and its writes do not win over every later edit.

mod confirmed_time;

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use grapevine_config::{LinkKind, NodeConfig};
use grapevine_util::clock::{SystemClock, WallClock};
use reqwest::StatusCode;
use serde_json::Value;

use crate::support::{
    client::http_client,
    nodes::{TestCluster, TestNode, all_equal, get, put, sees_alive},
    wait::eventually,
};

const MAX_SKEW_MS: u64 = 60_000;
const HOUR_MS: i64 = 3_600_000;
const CENTURY_MS: i64 = 75 * 365 * 24 * HOUR_MS;

/// The system clock, shifted by an offset.
#[derive(Debug, Default)]
struct MovedClock(AtomicI64);

impl MovedClock {
    fn moved_by(offset_ms: i64) -> Arc<Self> {
        Arc::new(Self(AtomicI64::new(offset_ms)))
    }

    fn move_to(&self, offset_ms: i64) {
        self.0.store(offset_ms, Ordering::SeqCst);
    }
}

impl WallClock for MovedClock {
    fn unix_ms(&self) -> u64 {
        let moved = self.0.load(Ordering::SeqCst);
        SystemClock.unix_ms().saturating_add_signed(moved)
    }
}

/// Writes as a client does. Returns the status, the header `Retry-After`, and the problem if there
/// is one.
async fn client_put(node: &TestNode, key: &str) -> (StatusCode, Option<String>, Value) {
    let url = format!("http://{}/v1/kv/{key}", node.http_addr());
    let request = http_client().put(url).body("value");
    let response = request.send().await.expect("the node answers");
    let retry_after = response.headers().get("retry-after").cloned();
    let retry_after = retry_after.and_then(|value| value.to_str().ok().map(str::to_owned));
    let status = response.status();
    (
        status,
        retry_after,
        response.json().await.unwrap_or_default(),
    )
}

async fn cluster(node: &TestNode) -> Value {
    let url = format!("http://{}/v1/cluster", node.http_addr());
    let response = http_client()
        .get(url)
        .send()
        .await
        .expect("the node answers");
    response.json().await.expect("JSON")
}

/// Returns the entry of `name` in the list of peers that `node` refuses.
async fn refused(node: &TestNode, name: &str) -> Value {
    eventually("a peer refused by name", async || {
        let cluster = cluster(node).await;
        let refused = cluster["refused"].as_array().expect("a list");
        refused.iter().find(|peer| peer["name"] == name).cloned()
    })
    .await
}

/// Checks that no node holds a timestamp further ahead than a correct clock may be.
fn assert_no_clock_is_too_far_ahead(nodes: &[&TestNode]) {
    let latest_ms = SystemClock.unix_ms() + MAX_SKEW_MS;
    for node in nodes {
        let clock = node.store().snapshot().state().clock();
        assert!(
            clock.unix_ms() <= latest_ms,
            "the logical clock of {} is too far ahead",
            node.name()
        );
    }
}

async fn wait_until_writable(node: &TestNode, key: &str) {
    eventually("writes are accepted again", async || {
        let (status, _, _) = client_put(node, key).await;
        (status == StatusCode::NO_CONTENT).then_some(())
    })
    .await;
}

struct ThreeNodes {
    _site: TestCluster,
    ann: TestNode,
    bob: TestNode,
    carol: TestNode,
    clock: Arc<MovedClock>,
}

impl ThreeNodes {
    /// Starts three nodes that agree. The clock of the third can be moved.
    async fn start() -> Self {
        let site = TestCluster::new();
        let clock = MovedClock::moved_by(0);
        let ann = site.start("ann", &[]).await;
        let bob = site.start("bob", &[&ann]).await;
        let carol = site.start("carol", &[&ann]).clock(clock.clone()).await;
        let names = ["ann", "bob", "carol"];
        for node in [&ann, &bob, &carol] {
            sees_alive(node, &names).await;
            eventually("links to both", async || {
                let members = node.cluster().members().await;
                let known = members
                    .iter()
                    .filter(|member| member.clock_offset_ms.is_some());
                (known.count() == names.len()).then_some(())
            })
            .await;
        }
        all_equal(&[&ann, &bob, &carol]).await;
        Self {
            _site: site,
            ann,
            bob,
            carol,
            clock,
        }
    }

    async fn agree_again(self) {
        let Self {
            _site,
            ann,
            bob,
            carol,
            ..
        } = self;
        put(carol.store(), "last-of-carol", b"value").await;
        put(ann.store(), "last-of-ann", b"value").await;
        all_equal(&[&ann, &bob, &carol]).await;
        assert_no_clock_is_too_far_ahead(&[&ann, &bob, &carol]);
        eventually("no node is refused", async || {
            let refused = cluster(&ann).await["refused"].as_array().map(Vec::len);
            (refused == Some(0)).then_some(())
        })
        .await;
        for node in [ann, bob, carol] {
            node.shutdown().await;
        }
    }
}

/// Moves the clock of a running node. The others refuse the node, the node itself stops writing,
/// and everything recovers with the clock.
async fn a_clock_jumps(offset_ms: i64) {
    let three = ThreeNodes::start().await;
    let ThreeNodes {
        ann,
        bob,
        carol,
        clock,
        ..
    } = &three;
    clock.move_to(offset_ms);
    // The node stops at once: it makes not a single write with a wrong time.
    let (status, retry_after, problem) = client_put(carol, "wrong").await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{problem}");
    assert_eq!(problem["type"], "urn:problem-type:grapevine:clock-off");
    assert!(retry_after.is_some());
    let detail = problem["detail"].as_str().unwrap_or_default();
    assert!(detail.contains("clock of this node is wrong"), "{detail}");
    let report = refused(ann, "carol").await;
    let reported_ms = report["offset_ms"].as_i64().expect("a number");
    assert!((reported_ms - offset_ms).abs() < 30_000, "{report}");
    assert!(
        report["reason"]
            .as_str()
            .is_some_and(|reason| reason.contains("wall clock"))
    );
    assert!(
        report["since"].is_string() && report["replica"].is_string(),
        "{report}"
    );
    // The node still knows that its clock is wrong. Reads go on, and so do the other nodes.
    let (status, _, problem) = client_put(carol, "wrong").await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{problem}");
    assert!(cluster(carol).await["node"]["clock_fault"].is_string());
    let (status, _, problem) = client_put(ann, "right").await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{problem}");
    all_equal(&[ann, bob]).await;
    clock.move_to(0);
    wait_until_writable(carol, "again").await;
    assert_eq!(get(carol.store(), "wrong"), None);
    Box::pin(three.agree_again()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_jumps_to_the_year_2100_does_not_affect_the_others() {
    a_clock_jumps(CENTURY_MS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_jumps_back_an_hour_is_noticed() {
    a_clock_jumps(-HOUR_MS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_drifts_is_compared_again_and_again() {
    let three = ThreeNodes::start().await;
    let ThreeNodes {
        ann, carol, clock, ..
    } = &three;
    for drift_ms in [15_000, 30_000, 45_000] {
        clock.move_to(drift_ms);
        let (status, _, problem) = client_put(carol, "drifting").await;
        assert_eq!(status, StatusCode::NO_CONTENT, "{problem}");
    }
    eventually("its offset is shown", async || {
        let cluster = cluster(ann).await;
        let members = cluster["members"].as_array().expect("a list");
        let carol = members.iter().find(|member| member["name"] == "carol")?;
        let offset_ms = carol["clock_offset_ms"].as_i64()?;
        (35_000..=46_000).contains(&offset_ms).then_some(())
    })
    .await;
    clock.move_to(75_000);
    let (status, _, problem) = client_put(carol, "drifted").await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{problem}");
    refused(ann, "carol").await;
    clock.move_to(0);
    wait_until_writable(carol, "again").await;
    Box::pin(three.agree_again()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_starts_in_1970_joins_when_its_clock_is_right() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    let epoch_ms = -i64::try_from(SystemClock.unix_ms()).expect("the value fits");
    let clock = MovedClock::moved_by(epoch_ms);
    let carol = site.start("carol", &[&ann]).clock(clock.clone()).await;
    // The node knows no peer yet, so it accepts writes.
    put(carol.store(), "early", b"value").await;
    refused(&ann, "carol").await;
    refused(&bob, "carol").await;
    eventually("the node notices its wrong clock", async || {
        let (status, _, _) = client_put(&carol, "later").await;
        (status == StatusCode::SERVICE_UNAVAILABLE).then_some(())
    })
    .await;
    assert_eq!(get(ann.store(), "early"), None);
    clock.move_to(0);
    wait_until_writable(&carol, "again").await;
    all_equal(&[&ann, &bob, &carol]).await;
    for node in [&ann, &bob, &carol] {
        assert!(get(node.store(), "early").is_some(), "{}", node.name());
    }
    assert_no_clock_is_too_far_ahead(&[&ann, &bob, &carol]);
    for node in [ann, bob, carol] {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_starts_in_2100_does_not_affect_the_others() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    let clock = MovedClock::moved_by(CENTURY_MS);
    let carol = site.start("carol", &[&ann]).clock(clock.clone()).await;
    refused(&ann, "carol").await;
    refused(&bob, "carol").await;
    put(carol.store(), "future", b"value").await;
    // The clock is right again, but the timestamps that the node wrote are not: it stays refused.
    // No other node is refused.
    clock.move_to(0);
    eventually(
        "the node is refused for the timestamps that it wrote",
        async || {
            let report = refused(&ann, "carol").await;
            let reason = report["reason"].as_str().unwrap_or_default();
            reason.contains("logical clock").then_some(())
        },
    )
    .await;
    // The node itself reports this, because its writes reach no other node.
    eventually("the node is not ready", async || {
        let url = format!("http://{}/readyz", carol.http_addr());
        let response = http_client()
            .get(url)
            .send()
            .await
            .expect("the node answers");
        let is_refused = response.status() == StatusCode::SERVICE_UNAVAILABLE;
        let report: Value = response.json().await.expect("JSON");
        let reason = report["checks"]["clock"]["reason"].as_str()?;
        (is_refused && reason.contains("repair-clock")).then_some(())
    })
    .await;
    put(bob.store(), "sane", b"value").await;
    all_equal(&[&ann, &bob]).await;
    assert_no_clock_is_too_far_ahead(&[&ann, &bob]);
    for node in [ann, bob, carol] {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leaves_with_wrong_clocks_stop_no_hub() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    for (name, offset_ms) in [("early", -HOUR_MS), ("late", HOUR_MS), ("later", HOUR_MS)] {
        let config = NodeConfig {
            link: LinkKind::Metered,
            ..site.config(name, &[&ann])
        };
        let shop = TestNode::start(config)
            .clock(MovedClock::moved_by(offset_ms))
            .await;
        refused(&ann, name).await;
        // Only one hub disagrees with the shop, so the shop accepts writes too.
        for node in [&ann, &shop] {
            let (status, _, problem) = client_put(node, "key").await;
            assert_eq!(status, StatusCode::NO_CONTENT, "{problem}");
        }
        shop.shutdown().await;
    }
    ann.shutdown().await;
}

/// A leap within the skew that peers tolerate. A logical clock never goes back, and peers refuse
/// one that is far ahead.
const LEAP_MS: i64 = 30_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_clock_leaps_writes_on_under_a_new_incarnation() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let clock = MovedClock::moved_by(0);
    let bob = site.start("bob", &[&ann]).clock(clock.clone()).await;
    put(bob.store(), "before", b"value").await;
    let mut incarnations = vec![bob.store().replica().expect("the node has written")];
    // No write came in between: the very next write is under a new incarnation.
    for (leap_ms, key) in [(LEAP_MS, "ahead"), (0, "back")] {
        clock.move_to(leap_ms);
        let (status, _, problem) = client_put(&bob, key).await;
        assert_eq!(status, StatusCode::NO_CONTENT, "{problem}");
        let incarnation = bob.store().replica().expect("the node has written");
        assert!(
            !incarnations.contains(&incarnation),
            "{incarnation} goes on after {leap_ms} ms"
        );
        incarnations.push(incarnation);
    }
    // A smaller change is a normal adjustment of the clock.
    clock.move_to(1_000);
    put(bob.store(), "adjusted", b"value").await;
    assert_eq!(bob.store().replica(), incarnations.last().copied());
    clock.move_to(0);
    put(ann.store(), "of-ann", b"value").await;
    eventually(
        "a member list without the earlier incarnations",
        async || {
            let members = sees_alive(&ann, &["ann", "bob"]).await;
            (Some(&members[1].replica) == incarnations.last()).then_some(())
        },
    )
    .await;
    for node in [ann, bob] {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_whose_clocks_differ_stop_writing_as_neither_knows_who_is_right() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let clock = MovedClock::moved_by(-HOUR_MS);
    let bob = site.start("bob", &[&ann]).clock(clock.clone()).await;
    refused(&ann, "bob").await;
    refused(&bob, "ann").await;
    for node in [&ann, &bob] {
        let (status, _, problem) = client_put(node, "key").await;
        assert_eq!(status, StatusCode::NO_CONTENT, "{problem}");
    }
    clock.move_to(0);
    all_equal(&[&ann, &bob]).await;
    tokio::time::timeout(Duration::from_secs(60), ann.shutdown())
        .await
        .expect("it ends in time");
    bob.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_jump_of_either_clock_ends_the_hand_over_of_a_replica_id() {
    let site = TestCluster::new();
    let hub_clock = Arc::new(MovedClock::default());
    let own_clock = Arc::new(MovedClock::default());
    let hub = site.start("hub", &[]).clock(hub_clock.clone()).await;
    let config = site.config("ann", &[&hub]);
    let mut node = TestNode::start(config.clone())
        .clock(own_clock.clone())
        .await;
    for (own_jump_ms, hub_jump_ms, keeps_id) in [(0, 0, true), (6_000, 0, false), (0, 6_000, false)]
    {
        all_equal(&[&hub, &node]).await;
        let before = node.store().replica();
        own_clock.0.fetch_add(own_jump_ms, Ordering::SeqCst);
        node.shutdown().await;
        hub_clock.0.fetch_add(hub_jump_ms, Ordering::SeqCst);
        node = TestNode::start(config.clone())
            .clock(own_clock.clone())
            .await;
        assert_eq!(node.store().replica() == before, keeps_id);
    }
    node.shutdown().await;
    hub.shutdown().await;
}
