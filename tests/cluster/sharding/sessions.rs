//! Sessions and the succession of leases, through coordinators that do not have the partition.

use futures_util::future::join_all;
use grapevine_lease::FencingToken;
use grapevine_model::{Moment, SessionToken};
use reqwest::Response;
use serde_json::{Value, json};

use super::failover::{Api, Cluster, MANY, succeed, unless_unavailable};
use crate::{
    clients::mirror::client::Endpoint,
    support::{
        nodes::{TestCluster, TestNode, close, nobody, sees_alive},
        responses::{body, expect, send, token},
        shards::apply,
        wait::until,
    },
};

const KEY: &str = "/v1/kv/k";
const MAP: &str = "/v1/maps/state";

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_session_that_moves_between_nodes_reads_its_writes_and_its_token_stays_short() {
    let cluster = Cluster::start(3, 2).await;
    let apis = cluster.apis();
    let mut session = String::new();
    for (round, writer) in apis.iter().enumerate() {
        session = writer.write_many(&session, &round.to_string()).await;
        let parsed = SessionToken::from_text(&session).expect("the token is short enough");
        assert!(parsed.moments().next().is_some());
        for reader in &apis {
            let last = format!("/v1/kv/k{}", MANY - 1);
            assert_eq!(reader.read(&session, &last).await, round);
            let changes = reader.read(&session, "/v1/changes?limit=1000").await;
            assert_eq!(changes["items"].as_array().map(Vec::len), Some(MANY));
        }
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_replica_without_the_writes_of_a_session_refuses_it_and_keeps_their_order() {
    let mut cluster = Cluster::start(2, 2).await;
    let gateway = cluster.api(&cluster.gateway);
    let write = async |_: &Cluster| {
        let with_moment = gateway.write_many("", "7").await;
        (gateway.write("", "PUT", KEY, &json!(7)).await, with_moment)
    };
    let (session, with_moment) = cluster.lose_writes(write).await;
    for api in cluster.apis() {
        for (session, path) in [(&session, KEY), (&with_moment, "/v1/kv/k0")] {
            for method in ["GET", "DELETE"] {
                expect(send(api.in_session(session, method, path)).await, 503).await;
            }
        }
    }
    expect(
        unless_unavailable(|| gateway.request("GET", KEY)).await,
        404,
    )
    .await;

    cluster.restart(0).await;
    let backup = cluster.api(cluster.replica(1));
    let increment_path = format!("{KEY}/increment");
    let increment = succeed(|| backup.in_session(&session, "POST", &increment_path)).await;
    assert_eq!(gateway.read(&token(&increment), KEY).await, 8);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_client_without_a_session_reads_its_writes_while_the_primary_returns() {
    let mut cluster = Cluster::start(2, 2).await;
    let gateway = cluster.api(&cluster.gateway);
    cluster.stop(0).await;
    gateway.write_many("", "1").await;
    let mut is_back = Box::pin(cluster.restart(0));
    let mut rounds_left = 20;
    let mut is_starting = true;
    while rounds_left > 0 {
        let read = async {
            let list = gateway.read("", "/v1/kv?limit=1000").await;
            assert_eq!(list["items"].as_array().map(Vec::len), Some(MANY));
        };
        tokio::select! {
            () = &mut is_back, if is_starting => is_starting = false,
            () = read => rounds_left -= usize::from(!is_starting),
        }
    }
    drop(is_back);
    cluster.close().await;
}

/// Starts a cluster in which the gateway is the only voter.
async fn with_voter(count: usize) -> Cluster {
    let cluster = Cluster::start(count, 2).await;
    let gateway = cluster.api(&cluster.gateway);
    let voters = json!({"voters": ["gateway"]});
    // A busy member can miss the time limit for its consent.
    until("the voter", async || {
        send(gateway.request("PUT", "/v1/cluster/voters").json(&voters))
            .await
            .error_for_status()
    })
    .await;
    cluster
}

/// Returns the fencing token and the session token of a new holder.
async fn acquire(api: &Api, holder: &str) -> (u64, String) {
    let request = json!({"holder": holder, "ttl": 600, "wait": 60});
    let acquire = || api.request("POST", "/v1/leases/job/acquire").json(&request);
    let key = format!("{holder}-{}", rand::random::<u64>());
    let response = succeed(|| acquire().header("idempotency-key", &key)).await;
    let session = token(&response);
    let fence = body(response).await["token"].as_u64();
    (fence.expect("a fencing token"), session)
}

async fn release(api: &Api, fence: u64) {
    api.write(
        "",
        "POST",
        "/v1/leases/job/release",
        &json!({"token": fence}),
    )
    .await;
}

async fn patch(api: &Api, fence: u64, fields: &Value) -> Response {
    let request = || api.request("PATCH", MAP).header("grapevine-lease", "job");
    succeed(|| {
        request()
            .header("grapevine-fencing-token", fence)
            .json(fields)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn no_field_vanishes_when_holders_take_turns_through_different_nodes() {
    const ROUNDS: u64 = 3;
    let cluster = with_voter(3).await;
    let apis = cluster.apis();
    let (fence, _) = acquire(&apis[0], "first").await;
    patch(&apis[0], fence, &json!({"count": 0})).await;
    release(&apis[0], fence).await;
    let work = async |(index, api): (usize, &Api)| {
        for round in 0..ROUNDS {
            let (fence, session) = acquire(api, &index.to_string()).await;
            let count = api.read(&session, MAP).await["count"]
                .as_u64()
                .expect("a count");
            let fields = json!({format!("{index}-{round}"): true, "count": count + 1});
            // The holder keeps no session, and writes through another node.
            patch(&apis[(index + 1) % apis.len()], fence, &fields).await;
            release(api, fence).await;
        }
    };
    join_all(apis.iter().enumerate().map(work)).await;
    let (_, session) = acquire(&apis[0], "last").await;
    let state = apis[1].read(&session, MAP).await;
    assert_eq!(state["count"], 4 * ROUNDS, "{state}");
    assert_eq!(state.as_object().map(serde_json::Map::len), Some(13));
    let late = apis[0]
        .request("PATCH", MAP)
        .header("grapevine-lease", "job");
    let late = late
        .header("grapevine-fencing-token", fence)
        .json(&json!({"count": 0}));
    let late = || late.try_clone().expect("the body is in memory");
    expect(unless_unavailable(late).await, 409).await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn the_session_of_a_new_holder_covers_writes_that_its_node_has_not_forwarded() {
    let mut cluster = with_voter(2).await;
    let gateway = cluster.api(&cluster.gateway);
    let write = async |cluster: &Cluster| {
        let (fence, _) = acquire(&gateway, "first").await;
        patch(
            &cluster.api(cluster.replica(0)),
            fence,
            &json!({"first": 1}),
        )
        .await;
        release(&gateway, fence).await;
        acquire(&gateway, "second").await
    };
    let (fence, session) = cluster.lose_writes(write).await;
    expect(send(gateway.in_session(&session, "GET", MAP)).await, 503).await;

    // The replica with the writes is lost, and blocks no later holder.
    release(&gateway, fence).await;
    let (fence, session) = acquire(&gateway, "third").await;
    patch(&gateway, fence, &json!({"third": 3})).await;
    assert_eq!(gateway.read(&session, MAP).await, json!({"third": 3}));
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_is_behind_while_the_checkpoint_of_a_relayed_release_is_on_its_way() {
    let site = TestCluster::new();
    let relay = site.start("relay", &[]).await;
    let api = Api::new(&relay);
    let voters = json!({"voters": ["relay"]});
    succeed(|| api.request("PUT", "/v1/cluster/voters").json(&voters)).await;
    let (fence, _) = acquire(&api, "first").await;
    let behind_nat = |name| {
        let mut config = site.config(name, &[&relay]);
        config.advertise_peer = Some(nobody().replace("http://", ""));
        config.token_wait_ms = 100;
        TestNode::start(config)
    };
    let east = behind_nat("east").await;
    apply(&[&east, &relay], &[], 2).await;
    let west = behind_nat("west").await;
    sees_alive(&east, &["east", "relay", "west"]).await;
    // No checkpoint of this moment arrives during the test.
    let mut released = SessionToken::default();
    released.insert_moment(Moment {
        origin: west.store().replica().expect("it has written").into(),
        commit: 1 << 40,
    });
    let leasing = relay.leasing().expect("the node has leases");
    let result = leasing.release(
        "job".to_owned(),
        FencingToken::new(fence),
        released.to_text(),
    );
    result.await.expect("the voter works");

    let api = Api::new(&east);
    // The second holder never gets the writes, and hands them on to the third.
    for holder in ["second", "third"] {
        let (fence, session) = acquire(&api, holder).await;
        let problem = expect(send(api.in_session(&session, "GET", KEY)).await, 503).await;
        assert_eq!(problem["type"], "urn:problem-type:grapevine:behind");
        let write = api.request("PUT", KEY).header("grapevine-lease", "job");
        expect(
            send(write.header("grapevine-fencing-token", fence)).await,
            503,
        )
        .await;
        let request = json!({"token": fence});
        api.write(&session, "POST", "/v1/leases/job/release", &request)
            .await;
    }
    close(vec![west, east, relay]).await;
}
