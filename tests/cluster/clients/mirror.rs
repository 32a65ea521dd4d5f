//! A client that mirrors `/v1/changes` or `CardDAV` with small pages, any node for each page, and
//! pauses of any length, ends with the data of the nodes or is told to begin again.

pub(crate) mod client;

use std::{convert::Infallible, time::Duration};

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{Claim, Collection, EntityId, Op, PartitionId};
use grapevine_store::{DeltaBudget, WriteMode};
use grapevine_util::clock::WallClock;
use rand::{RngExt, SeedableRng, rngs::Xoshiro256PlusPlus};
use serde_json::json;

use self::client::{Endpoint, Mirror, PageOutcome, Protocol};
use crate::support::{
    nodes::{Kind, TestCluster},
    responses::send,
};

const DAY: Duration = Duration::from_hours(24);
pub(crate) const PROTOCOLS: [Protocol; 2] = [Protocol::Changes, Protocol::CardDav];
const ADA: &str = r#"{"name": "Ada"}"#;

fn id(collection: Collection, key: &str) -> EntityId {
    EntityId::new(collection, key).expect("a valid key")
}

/// Returns the paths of contacts that are all in one partition.
pub(crate) fn contacts_in<const N: usize>(partition: usize) -> [String; N] {
    let keys = (0..100_000).map(|number| format!("c{number}"));
    let mut keys =
        keys.filter(|key| id(Collection::Contacts, key).partition().index() == partition);
    std::array::from_fn(|_| format!("/v1/contacts/{}", keys.next().expect("enough keys")))
}

/// Lets a TTL of one second end, and removes the value as the expiry task does.
async fn expire(cluster: &TestCluster, key: &str) {
    cluster.sync().await;
    cluster.advance_clock(Duration::from_secs(120));
    let now_ms = cluster.nodes[0].clock.unix_ms();
    let removal =
        cluster.nodes[0]
            .store()
            .write(WriteMode::Queued, id(Collection::Kv, key), move |edit| {
                let cells = grapevine_crdt::raw::OrMapView::new(edit.entity)
                    .remove_expired(now_ms, edit.dot, edit.time);
                Ok::<_, Infallible>((cells, ()))
            });
    removal.await.expect("the store writes");
}

pub(crate) async fn write_randomly(
    node: &impl Endpoint,
    contacts: &[String],
    rng: &mut Xoshiro256PlusPlus,
    may_be_refused: bool,
) {
    let contact = contacts[rng.random_range(0..contacts.len())].clone();
    let key = rng.random_range(0..4);
    let text = rng.random::<u32>().to_string();
    let members = [key.to_string()];
    let (method, path, body) = match rng.random_range(0..14) {
        0..3 => ("PUT", contact, json!({ "name": text })),
        3 | 4 => ("PATCH", contact, json!({ "note": text })),
        5 => ("PATCH", contact, json!({ "title": text })),
        6 => ("DELETE", contact, json!({})),
        7 => ("PUT", format!("/v1/kv/{key}?ttl=999999999"), json!(text)),
        8 => ("DELETE", format!("/v1/kv/{key}"), json!({})),
        9 => (
            "PATCH",
            "/v1/maps/m".to_owned(),
            json!({ key.to_string(): text }),
        ),
        10 => (
            "PATCH",
            "/v1/maps/m".to_owned(),
            json!({ key.to_string(): null }),
        ),
        11 => ("PATCH", "/v1/sets/s".to_owned(), json!({ "add": members })),
        12 => (
            "PATCH",
            "/v1/sets/s".to_owned(),
            json!({ "remove": members }),
        ),
        _ => (
            "POST",
            "/v1/counters/n/increment".to_owned(),
            json!({ "by": 1 }),
        ),
    };
    let request = node.request(method, &path);
    let request = if method == "DELETE" {
        request
    } else {
        request.json(&body)
    };
    let status = send(request).await.status();
    assert!(
        status.is_success() || status == 404 || (may_be_refused && status == 503),
        "{method} {path}: {status}"
    );
}

async fn run_history(seed: u64) {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1", "2"]).await;
    let contacts = [contacts_in::<4>(10), contacts_in(200)].concat();
    let mut mirrors = PROTOCOLS.map(Mirror::new);
    // Without long pauses and restarts, no client may be told to begin again.
    let is_calm = seed.is_multiple_of(2);
    for step in 1..=200 {
        let index = rng.random_range(0..3);
        let node = &cluster.nodes[index];
        match rng.random_range(0..50) {
            0..18 => write_randomly(node, &contacts, &mut rng, false).await,
            18..30 => {
                let other = &cluster.nodes[(index + rng.random_range(1..3)) % 3];
                let late = PartitionId::new([0, 0, 10, 200][rng.random_range(0..4)]);
                node.pull_partitions(other, |partition| partition != late)
                    .await;
            }
            30..33 => node.checkpoint().await,
            33 => {
                node.write("PUT", "/v1/kv/0?ttl=1", "short").await;
                expire(&cluster, "0").await;
            }
            34 => cluster.pause(Duration::from_secs(600)).await,
            35 if !is_calm => cluster.pause(DAY * rng.random_range(13..50)).await,
            36 if !is_calm => cluster.restart(index).await,
            _ => {
                for mirror in &mut mirrors {
                    mirror.read_page(node, rng.random_range(1..4)).await;
                }
            }
        }
        if step % 50 == 0 {
            for mirror in &mut mirrors {
                mirror.assert_converges(&cluster).await;
                assert!(!is_calm || mirror.restarts == 0);
            }
        }
    }
}

#[tokio::test]
async fn a_mirror_ends_with_the_data_of_the_nodes_in_random_histories() {
    let seeds = std::env::var("MIRROR_SEEDS").map_or(1, |seeds| seeds.parse().expect("a number"));
    for seed in 0..seeds {
        println!("seed {seed}");
        run_history(seed).await;
    }
}

async fn assert_restarts_after_a_collected_deletion(restarts_node: bool) {
    for protocol in PROTOCOLS {
        let mut cluster = TestCluster::with_nodes(Kind::Manual, &["0"]).await;
        let mut mirror = Mirror::new(protocol);
        cluster.nodes[0].write("PUT", "/v1/contacts/ada", ADA).await;
        mirror.read_all(&cluster.nodes, 10).await;
        cluster.nodes[0]
            .write("DELETE", "/v1/contacts/ada", "")
            .await;
        cluster.pause(31 * DAY).await;
        if restarts_node {
            cluster.restart(0).await;
        }
        mirror.assert_converges(&cluster).await;
        assert_eq!(mirror.restarts, 1);
    }
}

#[tokio::test]
async fn a_position_is_valid_after_29_days() {
    for protocol in PROTOCOLS {
        let cluster = TestCluster::with_nodes(Kind::Manual, &["0"]).await;
        let node = &cluster.nodes[0];
        let mut mirror = Mirror::new(protocol);
        node.write("PUT", "/v1/contacts/ada", ADA).await;
        mirror.read_all(&cluster.nodes, 10).await;
        node.write("DELETE", "/v1/contacts/ada", "").await;
        cluster.pause(29 * DAY).await;
        mirror.assert_converges(&cluster).await;
        assert_eq!(mirror.restarts, 0);
    }
}

#[tokio::test]
async fn a_position_before_a_collected_deletion_is_refused_by_its_own_node() {
    assert_restarts_after_a_collected_deletion(false).await;
}

#[tokio::test]
async fn a_position_before_a_collected_deletion_is_refused_after_a_restart() {
    assert_restarts_after_a_collected_deletion(true).await;
}

#[tokio::test]
async fn a_position_without_writes_in_a_partition_is_refused_after_a_collection_there() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0"]).await;
    let node = &cluster.nodes[0];
    let mut mirror = Mirror::new(Protocol::Changes);
    for path in contacts_in::<2>(10) {
        node.write("PUT", &path, ADA).await;
    }
    assert_eq!(mirror.read_page(node, 1).await, PageOutcome::More);
    let [late] = contacts_in(200);
    node.write("PUT", &late, ADA).await;
    mirror.read_all(&cluster.nodes, 10).await;
    node.write("DELETE", &late, "").await;
    cluster.pause(31 * DAY).await;
    mirror.assert_converges(&cluster).await;
}

#[tokio::test]
async fn pages_of_a_large_partition_end_when_nodes_take_turns() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    let members: Vec<String> = (0..150).map(|number| number.to_string()).collect();
    let body = json!({ "members": members }).to_string();
    cluster.nodes[0].write("PUT", "/v1/sets/s", &body).await;
    cluster.sync().await;
    let mut mirror = Mirror::new(Protocol::Changes);
    assert_eq!(
        mirror.read_page(&cluster.nodes[0], 100).await,
        PageOutcome::More
    );
    assert_eq!(
        mirror.read_page(&cluster.nodes[1], 100).await,
        PageOutcome::End
    );
    assert_eq!(mirror.copy.len(), 150);
}

#[tokio::test]
async fn a_value_that_a_short_lived_one_replaced_is_reported_as_deleted() {
    // The first node wins, also if it has not seen the value of the second.
    for first_writer in [0, 1] {
        let cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
        let node = &cluster.nodes[first_writer];
        let mut mirror = Mirror::new(Protocol::Changes);
        node.write("PUT", "/v1/kv/k?ttl=2592000", "long").await;
        mirror.read_page(node, 10).await;
        cluster.nodes[0]
            .write("PUT", "/v1/kv/k?ttl=1", "short")
            .await;
        expire(&cluster, "k").await;
        cluster.pause(Duration::from_secs(120)).await;
        mirror.assert_converges(&cluster).await;
        assert_eq!((mirror.copy.len(), mirror.restarts), (0, 0));
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_change_is_sent_although_the_node_forgets_the_moment_between_two_pages() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0"]).await;
    let node = &cluster.nodes[0];
    let mut mirror = Mirror::new(Protocol::Changes);
    let [edited, other] = contacts_in(10);
    node.write("PUT", &edited, ADA).await;
    mirror.read_all(&cluster.nodes, 10).await;
    node.write("PUT", &other, ADA).await;
    node.write("PATCH", &edited, r#"{"note": "new"}"#).await;
    assert_eq!(mirror.read_page(node, 1).await, PageOutcome::More);
    // A node remembers 2,048 moments.
    for _ in 0..2_048 {
        node.write("POST", "/v1/counters/n/increment", "").await;
        node.service()
            .local
            .checkpoints
            .now()
            .await
            .expect("the store reads");
    }
    mirror.assert_converges(&cluster).await;
    assert_eq!(mirror.restarts, 0);
}

#[tokio::test]
async fn an_old_value_from_a_lagging_node_is_corrected() {
    for has_checkpoint in [false, true] {
        let cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1", "2"]).await;
        let [ann, bob, cid] = [0, 1, 2].map(|index| &cluster.nodes[index]);
        let [first] = contacts_in(10);
        let [edited] = contacts_in(20);
        let [last] = contacts_in(30);
        let mut mirror = Mirror::new(Protocol::Changes);
        for path in [&first, &edited, &last] {
            ann.write("PUT", path, ADA).await;
        }
        cluster.sync().await;
        cid.write("PATCH", &edited, r#"{"note": "new"}"#).await;
        // The cells arrive before the vector covers them, as in a delta of several pages.
        let partition = PartitionId::new(20);
        let snapshot = cid.store().snapshot();
        let nothing = VersionVector::default();
        let budget = DeltaBudget {
            entities: 10,
            bytes: usize::MAX,
        };
        let delta = snapshot.delta(partition, &nothing, None, budget);
        let entities = delta.expect("the store reads").entities;
        let op = Op {
            partition,
            entities,
            claim: Claim::Nothing,
        };
        ann.apply(op, snapshot.state().clock()).await;
        ann.checkpoint().await;
        ann.pull(cid).await;
        if has_checkpoint {
            ann.checkpoint().await;
        }
        // Bob has all writes of Ann, but not the note.
        bob.pull_partitions(ann, |other| other != partition).await;
        assert_eq!(mirror.read_page(ann, 1).await, PageOutcome::More);
        let expected = if has_checkpoint {
            PageOutcome::Behind
        } else {
            PageOutcome::More
        };
        assert_eq!(mirror.read_page(bob, 1).await, expected);
        mirror.assert_converges(&cluster).await;
        assert_eq!(mirror.restarts, 0);
    }
}

#[tokio::test]
async fn a_client_begins_again_if_the_node_of_a_later_page_is_lost_with_its_writes() {
    let mut cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    let mut mirror = Mirror::new(Protocol::Changes);
    for path in contacts_in::<2>(10) {
        cluster.nodes[0].write("PUT", &path, ADA).await;
    }
    cluster.sync().await;
    assert_eq!(
        mirror.read_page(&cluster.nodes[0], 1).await,
        PageOutcome::More
    );
    let lost = cluster.nodes.remove(1);
    lost.write("PUT", &contacts_in::<1>(200)[0], ADA).await;
    assert_eq!(mirror.read_page(&lost, 10).await, PageOutcome::End);
    cluster.nodes[0]
        .view
        .members
        .lock()
        .expect("no holder panics")
        .pop();
    mirror.assert_converges(&cluster).await;
    assert_eq!(mirror.restarts, 1);
}

#[tokio::test]
async fn an_entity_is_sent_although_only_the_node_of_the_first_page_has_collected_its_garbage() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    let ann = &cluster.nodes[0];
    let bob = &cluster.nodes[1];
    // The hash tag puts both entities into one partition.
    for (method, path, body) in [
        ("PATCH", "/v1/maps/{t}m", r#"{"old": 1}"#),
        ("PATCH", "/v1/maps/{t}m", r#"{"old": null}"#),
        ("PUT", "/v1/kv/{t}k", "1"),
        ("PATCH", "/v1/maps/{t}m", r#"{"new": 1}"#),
    ] {
        ann.write(method, path, body).await;
    }
    ann.checkpoint().await;
    cluster.sync().await;
    let map = id(Collection::Maps, "{t}m");
    let snapshot = ann.store().snapshot();
    let partition = map.partition();
    let claim = Claim::Collect {
        stable: snapshot.state().partition(partition).vector.clone(),
        ids: vec![map],
    };
    let entities = Vec::new();
    ann.apply(
        Op {
            partition,
            entities,
            claim,
        },
        snapshot.state().clock(),
    )
    .await;
    let mut mirror = Mirror::new(Protocol::Changes);
    assert_eq!(mirror.read_page(ann, 1).await, PageOutcome::More);
    assert_eq!(mirror.read_page(bob, 10).await, PageOutcome::End);
    assert_eq!(mirror.copy.len(), 2);
}
