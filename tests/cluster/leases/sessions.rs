//! A holder of a lease observes what the holders before it wrote.

use std::time::Duration;

use futures_util::future::join_all;
use grapevine_cluster::{MemberStatus, Route, TransferStatus};
use grapevine_lease::FencingToken;
use grapevine_model::{FeatureSet, Origin, SessionToken};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::sites::{NAMES, Response, Site, Sites};
use crate::support::{nodes::invented_session, wait::until};

const MAP: &str = "/v1/maps/state";

pub(super) async fn release(node: &Site, lease: &Response, session: Option<&str>) {
    try_release(node, lease, session).await.assert_success();
}

pub(super) async fn try_release(node: &Site, lease: &Response, session: Option<&str>) -> Response {
    let mut request = node.lease("job/release", &json!({ "token": lease.token() }));
    if let Some(session) = session {
        request = request.header("grapevine-token", session);
    }
    Response::fetch(request).await
}

async fn patch(node: &Site, lease: &Response, fields: Value) -> Response {
    let request = node.under(lease.token(), "PATCH", MAP).json(&fields);
    Response::fetch(request).await.assert_success()
}

async fn read(node: &Site, session: &str) -> Value {
    let request = node.request("GET", MAP).header("grapevine-token", session);
    Response::fetch(request).await.body
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn no_field_vanishes_when_workers_take_turns_through_different_nodes() {
    const ROUNDS: u64 = 5;
    let sites = Sites::start(3, 3).await;
    sites.set_round_trip(&[0, 1, 2], &[0, 1, 2], 20);
    let work = async |(node, name): (&Site, &str)| {
        for round in 0..ROUNDS {
            let lease = node.acquire("job", 60, 60).await.assert_success();
            let count = read(node, &lease.session).await["count"].as_u64();
            let fields = json!({format!("{name}-{round}"): true, "count": count.unwrap_or(0) + 1});
            let written = patch(node, &lease, fields).await;
            release(node, &lease, Some(&written.session)).await;
        }
    };
    let other_writes = async {
        for (number, node) in sites.nodes.iter().cycle().enumerate() {
            let request = node.request("PUT", &format!("/v1/kv/{number}"));
            Response::fetch(request.body("other"))
                .await
                .assert_success();
        }
    };
    tokio::select! {
        _ = join_all(sites.nodes.iter().zip(NAMES).map(work)) => {}
        () = other_writes => {}
    }
    let last = sites.nodes[0].acquire("job", 60, 0).await.assert_success();
    let state = read(&sites.nodes[1], &last.session).await;
    assert_eq!(state["count"], 3 * ROUNDS, "{state}");
    assert_eq!(state.as_object().map(serde_json::Map::len), Some(16));
}

/// Makes `node` believe that `member`, which is n1, is alive.
pub(super) fn count_as_alive(node: &Site, member: &Site) {
    let status = MemberStatus {
        name: NAMES[1].to_owned(),
        replica: member.peer.store().replica().expect("it has written"),
        http: String::new(),
        peer: String::new(),
        version: String::new(),
        features: FeatureSet::ALL,
        secret_fingerprints: Vec::new(),
        leaf: false,
        ephemeral: false,
        alive: true,
        agrees: false,
        lag: None,
        last_heard: Some(Duration::ZERO),
        clock_offset_ms: None,
        condition: None,
        route: Route::Direct,
        transfer: TransferStatus::default(),
    };
    node.peer
        .view
        .members
        .lock()
        .expect("no panic")
        .push(status);
}

/// The voter is near to both other nodes, which are far from each other.
async fn far_apart() -> Sites {
    let sites = Sites::start(3, 1).await;
    sites.set_round_trip(&[1], &[2], 300);
    sites
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_reads_what_the_last_one_wrote_although_that_one_kept_no_session() {
    let sites = far_apart().await;
    let [voter, near, far] = &sites.nodes[..] else {
        panic!("there are three nodes");
    };
    let first = near.acquire("job", 60, 0).await.assert_success();
    let (second, ()) = tokio::join!(far.acquire("job", 60, 30), async {
        patch(near, &first, json!({"first": 1})).await;
        release(voter, &first, None).await;
    });
    assert_eq!(read(far, &second.session).await, json!({"first": 1}));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_write_without_a_session_keeps_the_fields_of_the_last_holder() {
    let sites = far_apart().await;
    let [voter, near, far] = &sites.nodes[..] else {
        panic!("there are three nodes");
    };
    let first = voter.acquire("job", 60, 0).await.assert_success();
    let (second, ()) = tokio::join!(voter.acquire("job", 60, 30), async {
        patch(near, &first, json!({"first": 1})).await;
        release(voter, &first, None).await;
    });
    let written = patch(far, &second, json!({"second": 2})).await;
    assert_eq!(written.body, json!({"first": 1, "second": 2}));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_waits_for_what_a_release_recorded_although_no_neighbour_has_it_yet() {
    let sites = Sites::apart(3).await;
    let [voter, ship, next] = &sites.nodes[..] else {
        panic!("there are three nodes");
    };
    voter.set_voters(&NAMES[..1], false).await.assert_success();
    next.peer.knows(&NAMES[..1]);
    count_as_alive(next, ship);
    let first = voter.acquire("job", 60, 0).await.assert_success();
    let written = Response::fetch(ship.request("PUT", MAP).json(&json!({"first": 1}))).await;
    // Only a node that has the write, or can ask for it, records it.
    count_as_alive(voter, ship);
    let early = voter.lease("job/release", &json!({ "token": first.token() }));
    let early = Response::fetch(early.header("grapevine-token", &written.session)).await;
    assert_eq!(early.body["type"], "urn:problem-type:grapevine:behind");
    let token = FencingToken::new(first.token());
    let recorded = voter
        .leasing
        .release("job".to_owned(), token, written.session);
    recorded.await.expect("the voter works");
    // A holder that never got the write hands it on.
    let between = voter.acquire("job", 60, 0).await.assert_success();
    release(voter, &between, Some(&between.session)).await;
    let second = until("the lease", async || {
        let second = next.acquire("job", 60, 0).await;
        if second.status == 200 {
            Ok(second)
        } else {
            Err(second)
        }
    })
    .await;
    sites.set_round_trip(&[1], &[0], 100);
    ship.peer.knows(&NAMES[..1]);
    assert_eq!(read(next, &second.session).await, json!({"first": 1}));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_backlog_gives_out_a_lease_whose_holder_reads_all_of_it() {
    let sites = Sites::start(2, 1).await;
    let near = &sites.nodes[0];
    let far = &sites.nodes[1];
    let first = near.acquire("job", 60, 0).await.assert_success();
    sites.set_speed(&[0], &[1], 50_000);
    // Too many partitions for a session token, and bytes that cannot be compressed.
    for number in 0..100 {
        let value: Vec<u8> = (0..5_000).map(|_| rand::random()).collect();
        let request = near.request("PUT", &format!("/v1/kv/{number}"));
        Response::fetch(request.body(value)).await.assert_success();
    }
    release(near, &first, None).await;
    let second = far.acquire("job", 60, 0).await.assert_success();
    sites.set_speed(&[0], &[1], 1_000_000);
    let list = far.request("GET", "/v1/kv?limit=200");
    let list = Response::fetch(list.header("grapevine-token", &second.session))
        .await
        .assert_success();
    assert_eq!(list.body["items"].as_array().map(Vec::len), Some(100));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_member_with_the_last_writes_blocks_no_lease() {
    let sites = Sites::start(3, 1).await;
    let [voter, lost, next] = &sites.nodes[..] else {
        panic!("there are three nodes");
    };
    // It has failed a moment ago, so it still counts as alive.
    count_as_alive(next, lost);
    let first = voter.acquire("job", 60, 0).await.assert_success();
    Response::fetch(lost.under(first.token(), "PUT", "/v1/kv/begun"))
        .await
        .assert_success();
    sites.cut(&[1], &[0, 2]);
    let written = patch(lost, &first, json!({"first": 1})).await;
    release(voter, &first, Some(&written.session)).await;

    let second = next.acquire("job", 3, 0).await.assert_success();
    next.renew(second.token()).await.assert_success();
    let write = voter.under(second.token(), "PATCH", MAP);
    let write = write.header("grapevine-token", &second.session);
    let written = Response::fetch(write.json(&json!({"second": 2})))
        .await
        .assert_success();
    assert_eq!(written.body, json!({"second": 2}));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_that_disconnects_leaves_the_queue() -> std::io::Result<()> {
    let sites = Sites::start(2, 1).await;
    let body = json!({"holder": "gone", "ttl": 600, "wait": 30}).to_string();
    let request = format!(
        "POST /v1/leases/job/acquire HTTP/1.1\r\nhost: localhost\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut lease = sites.nodes[0].acquire("job", 600, 0).await;
    for node in &sites.nodes {
        let mut waiter = TcpStream::connect(node.peer.http_addr()).await?;
        waiter.write_all(request.as_bytes()).await?;
        waiter.shutdown().await?;
        let mut response = String::new();
        waiter.read_to_string(&mut response).await?;
        assert_eq!(response, "");
        release(node, &lease, None).await;
        lease = node.acquire("job", 600, 5).await.assert_success();
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_holders_with_the_same_idempotency_key_do_not_both_get_the_lease() {
    let sites = Sites::start(1, 1).await;
    let acquire = |holder: &str| {
        let request = sites.nodes[0].lease("job/acquire", &json!({"holder": holder, "ttl": 600}));
        Response::fetch(request.header("idempotency-key", "nightly"))
    };
    let first = acquire("one").await.token();
    acquire("two").await.assert_conflict("\"one\" holds");
    assert_eq!(acquire("one").await.token(), first);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_names_the_writes_of_its_session_also_when_its_own_node_is_lost() {
    let sites = Sites::start(2, 1).await;
    let writer = &sites.nodes[0];
    let releaser = &sites.nodes[1];
    let lease = writer.acquire("job", 60, 0).await.assert_success();
    let written = patch(writer, &lease, json!({"first": 1})).await;
    assert_eq!(read(releaser, &written.session).await, json!({"first": 1}));
    release(releaser, &lease, Some(&written.session)).await;

    let recorded = writer.leasing.last_release("job".to_owned()).await;
    let recorded = recorded.expect("the voter responds");
    let mut recorded = SessionToken::from_text(&recorded.expect("a release")).expect("a token");
    let lost = Origin::from(releaser.peer.store().replica().expect("it has written"));
    recorded.retain(|origin| origin != lost);
    assert_eq!(recorded.to_text(), written.session);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_of_a_leader_reads_what_the_last_leader_wrote() {
    let sites = Sites::start(3, 1).await;
    let ttl = Duration::from_secs(60);
    let near = sites.nodes[1].client();
    let far = sites.nodes[2].client();
    let first = near
        .leases()
        .elect("job", "one", ttl)
        .await
        .expect("it is free");
    // The value needs longer than `acquire` waits for it.
    sites.set_speed(&[0, 1], &[2], 50_000);
    let value: Vec<u8> = (0..150_000).map(|_| rand::random()).collect();
    let values = first.client().kv();
    let put = values.put("state", "a/b", value.clone()).await;
    put.expect("the holder may write");
    first.resign().await.expect("the voter responds");
    let second = far
        .leases()
        .elect("job", "two", ttl)
        .await
        .expect("it is free");
    let read = second
        .client()
        .kv()
        .get("state")
        .await
        .expect("the node responds");
    assert!(read.is_some_and(|read| read.value.bytes == value));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_with_an_invented_session_delays_no_later_holder() {
    let sites = Sites::start(2, 1).await;
    let node = &sites.nodes[0];
    let member = &sites.nodes[1];
    count_as_alive(node, member);
    let first = node.acquire("job", 60, 0).await.assert_success();
    patch(member, &first, json!({"first": 1})).await;
    let invented = invented_session(member.peer.store(), "state");
    // The release gets `behind` while the member is too slow to respond.
    until("the release", async || {
        let response = try_release(node, &first, Some(&invented)).await;
        (response.status < 300).then_some(()).ok_or(response)
    })
    .await;
    let second = node.acquire("job", 60, 0).await.assert_success();
    assert_eq!(read(node, &second.session).await, json!({"first": 1}));
}
