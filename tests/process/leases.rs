//! Leases when holders and voters are killed, paused and copied: there is one holder at a time, a
//! healthy one keeps its lease, and only one ensemble of voters ever begins.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use grapevine_client::ClientOptions;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::support::{
    client::{NodeClient, RequestError},
    cluster::{all_see_all, clients, joined},
    process::{NodeProcess, Start, copy_directory},
    program::{error_message, grapevine, run, run_on, stdout_of, text, text_of},
    wait::{eventually, until},
};

const NAMES: [&str; 3] = ["ann", "bob", "eve"];

/// Sends a request about a lease. Returns the status and the response.
async fn post(node: &NodeClient, path: &str, body: Value) -> Result<(u16, Value), RequestError> {
    let body = Some(("application/json", body.to_string().into_bytes()));
    let response = node.send(Method::POST, path, body).await?;
    let status = response.status().as_u16();
    let bytes = response.bytes().await;
    let bytes = bytes.map_err(|error| RequestError(error.to_string()))?;
    Ok((status, serde_json::from_slice(&bytes).unwrap_or_default()))
}

async fn acquire(node: &NodeClient, lease: &str, holder: &str, wait: u64) -> (u16, Value) {
    acquire_for(3, node, lease, holder, wait).await
}

async fn acquire_for(
    ttl: u64,
    node: &NodeClient,
    lease: &str,
    holder: &str,
    wait: u64,
) -> (u16, Value) {
    let path = format!("/v1/leases/{lease}/acquire");
    let body = json!({"holder": holder, "ttl": ttl, "wait": wait});
    let response = post(node, &path, body).await;
    response.expect("the node answers")
}

async fn set_voters(node: &NodeClient, names: &[&str]) -> Result<Value, RequestError> {
    let body = json!({ "voters": names });
    node.json(Method::PUT, "/v1/cluster/voters", Some(body))
        .await
}

/// Starts three nodes that are all voters.
async fn voting(directory: &Path) -> Vec<NodeProcess> {
    let nodes = joined(directory, &NAMES).await;
    let first = NodeClient::new(nodes[0].url());
    // A busy member can miss the time limit for its consent.
    let set = until("voters", || set_voters(&first, &NAMES)).await;
    assert_eq!(set["working"], true, "{set}");
    nodes
}

/// Returns the index of the node that leads the voters.
async fn leader(node: &NodeClient) -> usize {
    until("a leader", async || {
        let voters = node.get("/v1/cluster/voters").await?;
        let all = voters["voters"].as_array().into_iter().flatten();
        let mut leading = all.filter(|voter| voter["leading"] == true);
        let leading = leading.next().and_then(|voter| voter["name"].as_str());
        let index = NAMES.iter().position(|name| Some(*name) == leading);
        index.ok_or(RequestError(voters.to_string()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_holder_is_replaced_and_a_healthy_one_keeps_its_lease_when_the_leader_is_killed() {
    lose_a_holder_and_the_leader().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures times: see .ci/nightly leases"]
async fn a_silent_holder_and_a_killed_leader_are_replaced_within_seconds() {
    let (holder, leader) = lose_a_holder_and_the_leader().await;
    assert!(holder < Duration::from_secs(9), "{holder:?}");
    assert!(leader < Duration::from_secs(7), "{leader:?}");
}

/// Returns the time until a silent holder was replaced, and the time of the first renewal after
/// the leader was killed.
async fn lose_a_holder_and_the_leader() -> (Duration, Duration) {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = voting(directory.path()).await;
    let of_nodes = clients(&nodes);

    // The lease begins at some time between the request and its response.
    let requested = Instant::now();
    let (status, first) = acquire(&of_nodes[0], "report", "one", 0).await;
    assert_eq!(status, 200, "{first}");
    let acquired = Instant::now();
    let (status, refused) = acquire(&of_nodes[1], "report", "two", 0).await;
    assert_eq!(
        (status, &refused["lease"]["holder"]),
        (409, &json!("one")),
        "{refused}"
    );
    let (status, second) = acquire(&of_nodes[2], "report", "two", 30).await;
    let replaced = acquired.elapsed();
    assert_eq!(status, 200, "{second}");
    assert!(second["token"].as_u64() > first["token"].as_u64());
    println!("a silent holder with a lease of 3 s was replaced after {replaced:?}");
    assert!(
        requested.elapsed() > Duration::from_secs(3),
        "too early: {replaced:?}"
    );

    let lost = leader(&of_nodes[0]).await;
    let another = &of_nodes[(lost + 1) % 3];
    let (_, retained) = acquire(another, "kept", "steady", 0).await;
    let renew = json!({ "token": retained["token"] });
    let killed = nodes.remove(lost);
    let start = spawn_blocking(move || killed.kill_nine());
    let start = start.await.expect("the process is killed");
    let killed = Instant::now();
    let (status, renewed) = post(another, "/v1/leases/kept/renew", renew)
        .await
        .expect("the node answers");
    let renewal = killed.elapsed();
    println!("the first renewal after the leader was killed took {renewal:?}");
    assert_eq!((status, &renewed["holder"]), (200, &json!("steady")));

    let started = spawn_blocking(move || NodeProcess::start(start));
    let started = started.await.expect("the node starts again");
    let back = NodeClient::new(started.url());
    until("the lease through the node that was killed", async || {
        let lease = back.get("/v1/leases/kept").await;
        match &lease {
            Ok(lease) if lease["holder"] == "steady" => Ok(()),
            // A slow machine needed more than the time of the lease.
            Err(RequestError(why)) if why.contains("not-found") => Ok(()),
            _ => Err(format!("{lease:?}")),
        }
    })
    .await;
    (replaced, renewal)
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_long_wait_for_a_lease_succeeds_through_every_node() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let nodes = voting(directory.path()).await;
    let of_nodes = clients(&nodes);
    for lease in NAMES {
        let (status, acquired) = acquire_for(7, &of_nodes[0], lease, "one", 0).await;
        assert_eq!(status, 200, "{acquired}");
    }
    let (ann, bob, eve) = tokio::join!(
        acquire(&of_nodes[0], "ann", "two", 30),
        acquire(&of_nodes[1], "bob", "two", 30),
        acquire(&of_nodes[2], "eve", "two", 30)
    );
    for (status, lease) in [ann, bob, eve] {
        assert_eq!((status, &lease["holder"]), (200, &json!("two")), "{lease}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_voters_become_one_and_then_three_again() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let nodes = voting(directory.path()).await;
    let of_nodes = clients(&nodes);
    for names in [&NAMES[..1], &NAMES] {
        let set = set_voters(&of_nodes[1], names).await;
        set.expect("the voters replace themselves");
    }
    let (status, lease) = acquire(&of_nodes[2], "report", "one", 0).await;
    assert_eq!(status, 200, "{lease}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_was_replaced_while_it_was_away_stops_voting() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = joined(directory.path(), &["ann", "bob", "eve", "joe"]).await;
    let first = NodeClient::new(nodes[0].url());
    let set = set_voters(&first, &NAMES).await;
    set.expect("all three agree");
    let away = nodes.remove(2);
    let start = spawn_blocking(move || away.kill_nine());
    let start = start.await.expect("the process is killed");
    let set = set_voters(&first, &["ann", "bob", "joe"]).await;
    set.expect("the voters replace the one that is away");
    let back = spawn_blocking(move || NodeProcess::start(start));
    let back = back.await.expect("the node starts again");
    let back = NodeClient::new(back.url());
    until("the new voters on the one that was replaced", async || {
        let voters = back.get("/v1/cluster/voters").await?;
        match voters["voters"][2]["name"].as_str() {
            Some("joe") => Ok(()),
            _ => Err(RequestError(voters.to_string())),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_only_leases_stop_and_the_response_names_who_is_missing() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let nodes = voting(directory.path()).await;
    let of_nodes = clients(&nodes);
    for paused in &nodes[1..] {
        paused.signal("STOP");
    }
    let (status, refused) = acquire(&of_nodes[0], "report", "one", 0).await;
    assert_eq!(status, 503, "{refused}");
    assert_eq!(refused["type"], "urn:problem-type:grapevine:no-majority");
    assert_eq!(refused["missing"], json!(["bob", "eve"]), "{refused}");
    let voters = of_nodes[0].get("/v1/cluster/voters").await;
    assert_eq!(voters.expect("the node answers")["working"], false);
    let put = of_nodes[0].put_kv("k", "v").await;
    put.expect("other data is not affected");
    for paused in &nodes[1..] {
        paused.signal("CONT");
    }
    until("leases that work again", async || {
        match acquire(&of_nodes[0], "later", "one", 0).await {
            (200, _) => Ok(()),
            other => Err(other),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn two_ensembles_of_voters_never_begin_not_even_on_a_copy_of_a_node() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = joined(directory.path(), &NAMES).await;
    let of_nodes = clients(&nodes);
    let (one, other) = tokio::join!(
        set_voters(&of_nodes[0], &["ann"]),
        set_voters(&of_nodes[1], &["bob"])
    );
    assert!(one.is_ok() != other.is_ok(), "{one:?} {other:?}");
    let winner = if one.is_ok() { "ann" } else { "bob" };
    for node in &of_nodes {
        let voters = node.get("/v1/cluster/voters").await;
        let voters = voters.expect("the node answers");
        assert_eq!(voters["voters"][0]["name"], winner, "{voters}");
    }

    // The only voter is replaced by three, one of which is then copied.
    until("three voters", async || {
        set_voters(&of_nodes[2], &NAMES).await
    })
    .await;
    let copied = nodes.remove(0);
    let start = spawn_blocking(move || copied.kill_nine());
    let start = start.await.expect("the process is killed");
    let copy = directory.path().join("copy");
    copy_directory(&start.data, &copy);
    let mut alone = start.clone().alone();
    alone.data = copy;
    alone.cluster = "elsewhere".to_owned();
    let copy = spawn_blocking(move || NodeProcess::start(alone));
    let copy = copy.await.expect("the copy starts");
    let of_copy = NodeClient::new(copy.url());
    let (status, refused) = acquire(&of_copy, "report", "one", 0).await;
    assert_eq!(status, 503, "{refused}");
    let refused = set_voters(&of_copy, &["ann"]).await;
    assert!(refused.is_err(), "{refused:?}");
    let (status, lease) = acquire(&of_nodes[1], "report", "one", 0).await;
    assert_eq!(status, 200, "{lease}");
}

/// Returns the value of a metric without labels.
async fn metric(node: &NodeClient, name: &str) -> Option<f64> {
    let metrics = node.bytes(Method::GET, "/metrics", None).await.ok()?;
    let metrics = String::from_utf8_lossy(&metrics);
    let mut lines = metrics.lines().filter_map(|line| line.split_once(' '));
    lines.find(|(found, _)| *found == name)?.1.parse().ok()
}

/// Sends a merge patch for the map `state` under the lease `job`, without a session.
async fn patch(node: &NodeProcess, lease: &Value, fields: Value) -> (u16, Value) {
    let http = reqwest::Client::builder().no_proxy().build();
    let request = http
        .expect("a client")
        .patch(format!("{}/v1/maps/state", node.url()));
    let request = request.header("grapevine-lease", "job").json(&fields);
    let request = request.header("grapevine-fencing-token", lease["token"].to_string());
    let response = request.send().await.expect("the node responds");
    (
        response.status().as_u16(),
        response.json().await.unwrap_or_default(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_whose_log_went_back_stops_voting_until_it_is_named_again() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = voting(directory.path()).await;
    let index = (leader(&clients(&nodes)[0]).await + 1) % 3;
    let start = nodes.remove(index).kill_nine();
    let file = start.data.join("lease.redb");
    let old = fs::read(&file).expect("a voter has a lease file");
    let follower = NodeProcess::start(start);
    let other = NodeClient::new(nodes[0].url());
    let (status, lease) = acquire_for(600, &other, "job", "one", 0).await;
    assert_eq!(status, 200, "{lease}");
    let of_follower = NodeClient::new(follower.url());
    eventually("the lease on the follower", async || {
        (metric(&of_follower, "grapevine_leases_held").await? > 0.0).then_some(())
    })
    .await;
    // The leader has heard that acknowledgement once the follower has applied a later entry.
    acquire_for(600, &other, "later", "one", 0).await;
    eventually("the later lease on the follower", async || {
        (metric(&of_follower, "grapevine_leases_held").await? > 1.0).then_some(())
    })
    .await;

    let start = follower.kill_nine();
    // The file keeps its inode.
    fs::write(&file, old).expect("the file can be written");
    let follower = NodeProcess::start(start);
    until("a voter without a vote", async || {
        let voters = other.get("/v1/cluster/voters").await?;
        let voter = &voters["voters"][index];
        let has_stopped = voter["reachable"] == true && voter["voting"] == false;
        let is_logged = follower.logged().contains("went back");
        (has_stopped && is_logged)
            .then_some(())
            .ok_or(RequestError(voters.to_string()))
    })
    .await;
    let set = set_voters(&other, &NAMES)
        .await
        .expect("it gets a new vote");
    assert_eq!(set["voters"][index]["voting"], true, "{set}");
    assert_eq!(acquire(&of_follower, "job", "two", 0).await.0, 409);
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn status_and_metrics_show_that_two_of_three_voters_got_new_disks() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = voting(directory.path()).await;
    let survivor = nodes.remove(leader(&clients(&nodes)[0]).await);
    let of_survivor = NodeClient::new(survivor.url());
    let (_, old) = acquire_for(600, &of_survivor, "job", "one", 0).await;
    let lost: Vec<Start> = nodes.into_iter().map(NodeProcess::kill_nine).collect();
    let renewed = lost.into_iter().map(|mut start| {
        fs::remove_dir_all(&start.data).expect("the directory can be removed");
        start.seeds = vec![survivor.seed()];
        NodeProcess::start(start)
    });
    let _renewed: Vec<NodeProcess> = renewed.collect();
    eventually("metrics without a leader", async || {
        (metric(&of_survivor, "grapevine_lease_has_leader").await? < 1.0).then_some(())
    })
    .await;
    assert_eq!(
        metric(&of_survivor, "grapevine_lease_voter").await,
        Some(1.0)
    );
    let voters = of_survivor.get("/v1/cluster/voters").await;
    let voters = voters.expect("the node responds");
    let all = voters["voters"].as_array().into_iter().flatten();
    assert_eq!(all.filter(|voter| voter["voting"] == true).count(), 1);
    assert_eq!(voters["working"], false);

    // The guide: when the new nodes have replaced the old members, begin anew.
    until("new voters", async || {
        let body = json!({"voters": NAMES, "anew": true});
        of_survivor
            .json(Method::PUT, "/v1/cluster/voters", Some(body))
            .await
    })
    .await;
    let (status, blocked) = acquire(&of_survivor, "job", "two", 0).await;
    assert_eq!(status, 409, "the old holder may still work: {blocked}");
    let (_, new) = acquire(&of_survivor, "other", "two", 0).await;
    assert!(new["token"].as_u64() > old["token"].as_u64(), "{new}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_go_on_after_the_restore_of_a_whole_cluster() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let node = NodeProcess::start(Start::new("ann", directory.path(), &[]));
    let of_node = NodeClient::new(node.url());
    set_voters(&of_node, &["ann"]).await.expect("it votes");
    let (_, old) = acquire(&of_node, "job", "one", 0).await;
    assert_eq!(patch(&node, &old, json!({"old": 1})).await.0, 201);
    let file = directory.path().join("backup");
    text_of(&node.url(), &["backup", "-o", text(&file)]);
    let (_, unsaved) = acquire(&of_node, "after the backup", "one", 0).await;
    drop(node);

    let start = Start::new("bob", directory.path(), &[]);
    stdout_of(&run(grapevine().args([
        "restore",
        text(&file),
        "--data",
        text(&start.data),
    ])));
    let node = NodeProcess::start(start);
    let of_node = NodeClient::new(node.url());
    until("voters after the restore", async || {
        let _no_member = run_on(&node.url(), &["cluster", "forget", "ann"]);
        set_voters(&of_node, &["bob"]).await
    })
    .await;
    let (_, new) = acquire(&of_node, "job", "two", 0).await;
    assert!(new["token"].as_u64() > unsaved["token"].as_u64(), "{new}");
    assert_eq!(patch(&node, &new, json!({"new": 2})).await.0, 200);
    assert_eq!(patch(&node, &old, json!({"old": 3})).await.0, 409);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_never_reached_its_seeds_founds_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let seed = silent
        .local_addr()
        .expect("the socket is bound")
        .to_string();
    // It has founded a cluster of its own, so it accepts commands.
    let mut start = Start::new("ann", directory.path(), &[]);
    start.more.push("--new-cluster".into());
    let mut start = NodeProcess::start(start).kill_nine();
    start.more.clear();
    start.seeds = vec![seed];
    let node = NodeProcess::start(start);
    for flags in [&[][..], &["--anew"]] {
        let arguments = [&["cluster", "voters", "set", "ann"], flags].concat();
        let refused = error_message(&run_on(&node.url(), &arguments));
        assert!(refused.contains("has not reached its seed"), "{refused}");
    }
    // A node that joins this one does not know the cluster of the seed either.
    let peer = [node.seed()];
    let other = NodeProcess::start(Start::new("bob", directory.path(), &peer));
    all_see_all(&[NodeClient::new(node.url()), NodeClient::new(other.url())]).await;
    let refused = error_message(&run_on(&node.url(), &["cluster", "voters", "set", "ann"]));
    assert!(refused.contains("has not reached its seed"), "{refused}");
    assert!(!node.data().join("lease.redb").exists());
    // A node may have only itself as a seed.
    let mut start = node.kill_nine();
    start.seeds = vec![start.peer.replace("127.0.0.1", "localhost")];
    let node = NodeProcess::start(start);
    text_of(&node.url(), &["cluster", "voters", "set", "ann"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_write_through_a_node_that_has_just_restarted_keeps_all_earlier_fields() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = joined(directory.path(), &["ann", "bob"]).await;
    let ann = NodeClient::new(nodes[0].url());
    set_voters(&ann, &["ann"]).await.expect("it votes");
    let start = nodes.remove(1).kill_nine();
    // It keeps bob busy after its start.
    for number in 0..20 {
        let put = ann.put_kv(&number.to_string(), &"x".repeat(200_000)).await;
        put.expect("the value is written");
    }
    let (_, first) = acquire_for(600, &ann, "job", "one", 0).await;
    patch(&nodes[0], &first, json!({"first": 1})).await;
    text_of(&nodes[0].url(), &["lease", "release", "job"]);
    let (_, second) = acquire_for(600, &ann, "job", "two", 0).await;
    let bob = NodeProcess::start(start);
    let fields = until("a write that is not behind", async || {
        match patch(&bob, &second, json!({"second": 2})).await {
            (503, behind) => Err(behind),
            (_, fields) => Ok(fields),
        }
    })
    .await;
    assert_eq!(fields, json!({"first": 1, "second": 2}));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures times: see .ci/nightly leases"]
async fn a_leader_that_hangs_stops_no_holder_with_a_ttl_of_10_s() {
    const TTL: Duration = Duration::from_secs(10);
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let nodes = voting(directory.path()).await;
    for round in 0..3 {
        let hung = leader(&clients(&nodes)[0]).await;
        // Their renewals are due at all phases. Each first asks another node.
        let mut holders = Vec::new();
        for number in 0..15 {
            let mut options = ClientOptions::default();
            for next in 0..3 {
                let url = nodes[(number + next) % 3].url();
                options = options.node(&url).expect("the address is valid");
            }
            let client = options.connect().expect("the client has nodes");
            let name = format!("{round}-{number}");
            let elected = client.leases().elect(&name, "worker", TTL).await;
            holders.push(elected.expect("the lease is free"));
            tokio::time::sleep(TTL / 3 / 15).await;
        }
        nodes[hung].signal("STOP");
        let lost = holders.iter().map(|holder| Box::pin(holder.lost()));
        let lost = tokio::time::timeout(TTL, futures_util::future::select_all(lost)).await;
        assert!(lost.is_err(), "a holder was stopped in round {round}");
        nodes[hung].signal("CONT");
    }
}
