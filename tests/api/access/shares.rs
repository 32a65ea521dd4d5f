//! Each user has a rate, shares and turns, so the others keep their service (invariant 39).

use std::{sync::mpsc, time::Duration};

use futures_util::future::select_all;
use grapevine_service::{
    Caller, RequestSource,
    access::{LimitKind, SharePermit},
};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::oneshot,
    time::timeout,
};

use super::world::World;
use crate::support::{
    nodes::TestNode,
    redis::RedisClient,
    responses::{expect, send},
    wait::{DEADLINE, eventually},
};

/// Returns the tokens of an admin, and of the users Ann and Bob.
async fn tokens(world: &World) -> [String; 3] {
    let admin = world.first().await;
    let ann = world.limited(&admin, "write", "counters", "ann-").await;
    let bob = world.limited(&admin, "write", "counters", "bob-").await;
    [admin, ann, bob]
}

fn admit(world: &World, token: &str) -> Caller {
    let caller = world.nodes[0]
        .service()
        .clients
        .admit(Some(token), RequestSource::local());
    caller.expect("the token is valid")
}

/// Takes the whole share of a user, except for `free` units.
fn take_share(user: &Caller, kind: LimitKind, free: usize) -> SharePermit {
    let mut permit = user.limits().share(kind);
    let mut units = 0;
    for bit in (0..30).rev() {
        if permit.resize(units + (1 << bit)).is_ok() {
            units += 1 << bit;
        }
    }
    permit.resize(units - free).expect("a permit can shrink");
    permit
}

/// Sends a request with `bytes` bytes of its body, but not the last one.
pub(super) async fn begin_upload(
    world: &World,
    token: &str,
    request: &str,
    bytes: usize,
) -> TcpStream {
    let stream = TcpStream::connect(world.nodes[0].http_addr()).await;
    let mut stream = stream.expect("the node listens");
    let text = format!(
        "{request} HTTP/1.1\r\nhost: a\r\nauthorization: Bearer {token}\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n{}",
        bytes + 1,
        " ".repeat(bytes)
    );
    stream
        .write_all(text.as_bytes())
        .await
        .expect("the node reads");
    stream
}

pub(super) async fn read_status(stream: &mut TcpStream) -> String {
    let mut line = [0; 12];
    let read = timeout(DEADLINE, stream.read_exact(&mut line)).await;
    read.expect("a response in time").expect("a status line");
    String::from_utf8_lossy(&line[9..]).into_owned()
}

#[tokio::test]
async fn only_the_user_that_exceeds_its_rate_is_refused_and_the_node_counts_that() {
    let world = World::set(|config| config.user_requests_per_s = 1).await;
    let [admin, ann, bob] = tokens(&world).await;
    let mut requests = 0;
    let refusal = loop {
        requests += 1;
        assert!(requests < 100);
        let response = send(world.request(0, &ann, "GET", "/v1/counters/ann-a")).await;
        if response.status() != 200 {
            break response;
        }
    };
    assert!(requests > 10);
    assert_eq!(refusal.headers()["retry-after"], "1");
    assert_eq!(
        expect(refusal, 429).await["type"],
        "urn:problem-type:grapevine:rate-limited"
    );
    for token in [&admin; 20].into_iter().chain([&bob]) {
        assert_eq!(world.status(token, "GET", "/v1/counters/bob-a").await, 200);
    }
    let users = world.nodes[0].service().clients.users().requests();
    let mut counts: Vec<_> = users
        .iter()
        .map(|user| (user.requests, user.refused))
        .collect();
    counts.sort_unstable();
    assert_eq!(counts, [(1, 0), (requests, 1)]);
    let metrics = send(world.request(0, &admin, "GET", "/metrics")).await;
    let metrics = metrics.text().await.expect("a text");
    assert!(metrics.contains("grapevine_limit_refusals_total{limit=\"rate\"} 1\n"));
    world.close().await;
}

#[tokio::test]
async fn uploads_that_never_end_take_only_the_share_of_their_user() {
    let local = "127.0.0.1/32".parse().expect("a network");
    let world = World::set(|config| config.trusted_proxies = vec![local]).await;
    let admin = world.first().await;
    let page = world.limited(&admin, "add", "counters", "visits*").await;
    let mut uploads = Vec::new();
    // Only the last bytes exceed the share, so the node closes no connection while we send.
    for _ in 0..8 {
        uploads.push(begin_upload(&world, &page, "POST /v1/batch", (4 << 20) + 1).await);
    }
    let statuses = uploads
        .iter_mut()
        .map(|upload| Box::pin(read_status(upload)));
    assert_eq!(select_all(statuses).await.0, "429");
    for token in [&admin, &page] {
        let request = world.request(0, token, "POST", "/v1/counters/visits/increment");
        let request = request.header("x-forwarded-for", "192.0.2.1");
        expect(send(request.json(&json!({"by": 1}))).await, 200).await;
    }
    drop(uploads);
    world.close().await;
}

#[tokio::test]
async fn a_vcard_without_the_rights_is_refused_before_its_body_arrives() {
    let world = World::set(|_| {}).await;
    let [_, ann, _] = tokens(&world).await;
    let mut upload = begin_upload(&world, &ann, "PUT /dav/contacts/a.vcf", 0).await;
    assert_eq!(read_status(&mut upload).await, "403");
    world.close().await;
}

#[tokio::test]
async fn streams_and_redis_connections_count_for_the_connections_of_their_user() {
    let world = World::set(|config| config.redis = Some(([127, 0, 0, 1], 0).into())).await;
    let [admin, ann, bob] = tokens(&world).await;
    let address = world.nodes[0].redis_addr().expect("the node serves Redis");
    let _share = take_share(&admit(&world, &ann), LimitKind::Connections, 2);
    let stream = send(world.request(0, &ann, "GET", "/v1/watch")).await;
    assert_eq!(stream.status(), 200);
    let mut first = RedisClient::connect(address).await;
    assert_eq!(first.request(&format!("AUTH {ann}")).await, "+OK\r\n");
    let mut second = RedisClient::connect(address).await;
    let refusal = second.request(&format!("AUTH {ann}")).await;
    assert!(refusal.contains("its limit of connections"), "{refusal}");
    assert_eq!(world.status(&ann, "GET", "/v1/counters").await, 429);
    first.request("RESET").await;
    for token in [&ann, &admin, &bob] {
        assert_eq!(world.status(token, "GET", "/v1/counters").await, 200);
    }
    drop((stream, first, second));
    world.close().await;
}

#[tokio::test]
async fn a_large_response_must_fit_into_the_share_of_its_user() {
    let world = World::set(|_| {}).await;
    let admin = world.first().await;
    let ann = world.limited(&admin, "read", "kv", "a*").await;
    let bob = world.limited(&admin, "read", "kv", "a*").await;
    let put = world
        .request(0, &admin, "PUT", "/v1/kv/a")
        .body(vec![0_u8; 100_000]);
    assert!(send(put).await.status().is_success());
    let share = take_share(&admit(&world, &ann), LimitKind::ResponseMemory, 90_000);
    for (token, status) in [(&ann, 429), (&bob, 200), (&admin, 200)] {
        assert_eq!(world.status(token, "GET", "/v1/kv/a").await, status);
    }
    drop(share);
    assert_eq!(world.status(&ann, "GET", "/v1/kv/a").await, 200);
    world.close().await;
}

/// Starts more long reads than there are permits. They end when the result is dropped.
async fn block_long_reads(caller: &Caller) -> Vec<mpsc::Sender<()>> {
    let mut senders = Vec::new();
    let mut starts = Vec::new();
    for _ in 0..1_000 {
        let (sender, end) = mpsc::channel();
        let (notify, start) = oneshot::channel();
        senders.push(sender);
        starts.push(start);
        tokio::spawn(caller.long_read(move || Ok((notify.send(()), end.recv()))));
    }
    select_all(starts).await.0.expect("a read has begun");
    senders
}

#[tokio::test]
async fn long_reads_on_one_node_do_not_delay_another_node_in_the_same_process() {
    let busy = TestNode::start_api().await;
    let other = TestNode::start_api().await;
    let senders = block_long_reads(&busy.service().clients.admit_owner()).await;
    assert_eq!(other.get("/v1/changes").await.status(), 200);
    drop(senders);
    tokio::join!(busy.shutdown(), other.shutdown());
}

#[tokio::test]
async fn long_reads_of_one_user_do_not_delay_the_lists_of_others() {
    let world = World::set(|_| {}).await;
    let [admin, ann, bob] = tokens(&world).await;
    let senders = block_long_reads(&admit(&world, &ann)).await;
    for token in [&admin, &bob] {
        for path in ["/v1/counters", "/v1/changes"] {
            assert_eq!(world.status(token, "GET", path).await, 200);
        }
    }
    drop(senders);
    world.close().await;
}

#[tokio::test]
async fn the_wait_for_a_turn_does_not_make_an_offline_edit_later() {
    let world = World::set(|_| {}).await;
    let admin = world.first().await;
    let ann = world.limited(&admin, "write", "kv", "a*").await;
    let account = admit(&world, &ann).account.expect("Ann is a user");
    account.handlers.charge(Duration::from_millis(500));
    let service = world.nodes[0].service();
    let now = service.local.now_ms();
    let id = "0199c82c-c000-7000-8000-000000000001";
    let edit = json!({
        "id": id, "collection": "kv", "op": "put", "key": "a", "text": "old", "at": now - 10,
    });
    let merge = world.request(0, &ann, "POST", "/v1/merge");
    let merge = send(merge.json(&json!({"now": now, "edits": [edit]})));
    let (merge, _) = tokio::join!(merge, async {
        eventually("the arrival of the merge", async || {
            service.clients.users().requests().pop()
        })
        .await;
        send(world.request(0, &admin, "PUT", "/v1/kv/a").body("new")).await
    });
    assert_ne!(expect(merge, 200).await["results"][0]["status"], "rejected");
    let value = send(world.request(0, &admin, "GET", "/v1/kv/a")).await;
    assert_eq!(value.text().await.expect("a text"), "new");
    world.close().await;
}

#[tokio::test]
async fn a_large_batch_of_a_user_takes_several_turns_and_keeps_its_order() {
    let world = World::set(|_| {}).await;
    let [_, ann, _] = tokens(&world).await;
    let commits = || -> u64 {
        world
            .nodes
            .iter()
            .map(|node| node.store().snapshot().commit_number())
            .sum()
    };
    let before = commits();
    let write = json!({"collection": "counters", "op": "increment", "key": "ann-a"});
    let batch = world.request(0, &ann, "POST", "/v1/batch");
    let batch = batch.json(&json!({"writes": vec![write; 500]}));
    let response = expect(send(batch).await, 200).await;
    for index in 0..500 {
        assert_eq!(response["results"][index]["value"]["value"], index + 1);
    }
    assert!(commits() > before + 1);
    world.close().await;
}

#[tokio::test]
async fn redis_commands_beyond_the_rate_wait_and_keep_their_order() {
    let world = World::set(|config| {
        config.redis = Some(([127, 0, 0, 1], 0).into());
        config.user_requests_per_s = 20;
    })
    .await;
    let admin = world.first().await;
    let ann = world.limited(&admin, "write", "kv", "ann-").await;
    let address = world.nodes[0].redis_addr().expect("the node serves Redis");
    let mut client = RedisClient::connect(address).await;
    client.request(&format!("AUTH {ann}")).await;
    let mut count = 0;
    let users = world.nodes[0].service().clients.users();
    while users.requests().iter().all(|user| user.refused == 0) {
        assert!(count < 2_000);
        client.send(&b"INCR ann-a\r\n".repeat(210)).await;
        for _ in 0..210 {
            count += 1;
            assert_eq!(client.read_reply().await, format!(":{count}\r\n"));
        }
    }
    world.close().await;
}
