//! Leases when holders and voters are killed, paused and copied: there is one holder at a time, a
//! healthy one keeps its lease, and only one group of voters ever begins.

use std::{
    fs,
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use reqwest::Method;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::support::{
    client::{NodeClient, RequestError},
    cluster::{clients, joined},
    process::{NodeProcess, copy_directory, wait},
    program::{error_message, grapevine, run, run_on, signal, text, text_of},
    wait::{POLL_INTERVAL, until},
};

const NAMES: [&str; 3] = ["ann", "bob", "eve"];

/// How much later than promised a machine that also runs other tests may be.
const BUSY: Duration = Duration::from_secs(5);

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
    let set = set_voters(&first, &NAMES).await.expect("all three agree");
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
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = voting(directory.path()).await;
    let of_nodes = clients(&nodes);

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
        replaced > Duration::from_millis(2_900),
        "too early: {replaced:?}"
    );
    assert!(
        replaced < Duration::from_secs(4) + BUSY,
        "too late: {replaced:?}"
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
    println!(
        "the first renewal after the leader was killed took {:?}",
        killed.elapsed()
    );
    assert_eq!((status, &renewed["holder"]), (200, &json!("steady")));
    assert!(killed.elapsed() < Duration::from_secs(2) + BUSY);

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
}

#[tokio::test(flavor = "multi_thread")]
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
async fn two_groups_of_voters_never_begin_not_even_on_a_copy_of_a_node() {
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

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_command_runs_once_at_a_time_and_ends_when_its_lease_is_lost() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let nodes = voting(directory.path()).await;
    let urls: Vec<String> = nodes.iter().map(NodeProcess::url).collect();
    let tokens = directory.path().join("tokens");
    spawn_blocking(move || {
        let urls: Vec<&str> = urls.iter().map(String::as_str).collect();
        let script = format!(
            "echo $GRAPEVINE_FENCING_TOKEN >> {}; exec sleep 600",
            text(&tokens)
        );
        let noted = |count: usize| {
            let began = Instant::now();
            loop {
                let read = fs::read_to_string(&tokens).unwrap_or_default();
                let read: Vec<u64> = read.lines().filter_map(|line| line.parse().ok()).collect();
                if read.len() >= count {
                    return read;
                }
                assert!(began.elapsed() < Duration::from_secs(60), "{read:?}");
                std::thread::sleep(POLL_INTERVAL);
            }
        };
        // `--` ends the arguments of the program, so the nodes come from the environment.
        let start = |node: &str| {
            let mut command = grapevine();
            command
                .env("GRAPEVINE_NODE", node)
                .args(["lock", "job", "--ttl", "5", "--", "sh", "-c", &script])
                .stderr(Stdio::null());
            command.spawn().expect("the program can be run")
        };
        let mut first = start(urls[0]);
        noted(1);
        let mut second = start(urls[1]);
        let busy = run(grapevine()
            .env("GRAPEVINE_NODE", urls[2])
            .args(["lock", "job", "--wait", "1", "--", "true"]));
        assert!(error_message(&busy).contains("holds the lease"), "{busy:?}");
        assert_eq!(noted(1).len(), 1, "the second one waits");

        let output = text_of(urls[2], &["lease", "show", "job"]);
        assert!(output.contains("job"), "{output}");
        let released = run_on(urls[2], &["lease", "release", "job"]);
        assert!(released.status.success(), "{}", error_message(&released));
        assert_eq!(
            wait(&mut first).code(),
            Some(128 + 15),
            "the command got SIGTERM"
        );
        let both = noted(2);
        assert!(both[1] > both[0], "{both:?}");

        signal(second.id(), "TERM");
        assert_eq!(wait(&mut second).code(), Some(128 + 15));
        let third = run(grapevine()
            .env("GRAPEVINE_NODE", urls[2])
            .args(["lock", "job", "--", "sh", "-c", "exit 7"]));
        assert_eq!(third.status.code(), Some(7), "{}", error_message(&third));
    })
    .await
    .expect("the commands run as expected");
}
