//! Tests of `grapevine dev`: the nodes serve when it says so, the next run has the same data, and
//! the error for a port in use names the flag that changes it.

use std::{
    net::TcpListener,
    path::Path,
    process::{Child, Stdio},
    sync::mpsc::Receiver,
};

use crate::support::{
    client::NodeClient,
    cluster::{all_agree, same_bytes},
    process::{lines_of, wait},
    program::{error_message, grapevine, run, signal},
    wait::{DEADLINE, until},
};

/// A running `grapevine dev`. It is killed when dropped.
struct DevProcess {
    child: Child,
    lines: Receiver<String>,
    output: Vec<String>,
}

impl DevProcess {
    /// Starts the process and waits for the last line of its first output.
    fn start(data: &Path) -> Self {
        Self::start_with(data, &[])
    }

    fn start_with(data: &Path, flags: &[&str]) -> Self {
        let mut child = grapevine()
            .args(["dev", "--http-port", "0", "--peer-port", "0"])
            .args(["--redis-port", "0", "--data"])
            .arg(data)
            .args(flags)
            .stdout(Stdio::piped())
            .spawn()
            .expect("the program can be run");
        let lines = lines_of(child.stdout.take().expect("standard output is piped"));
        let mut output = Vec::new();
        while !output
            .last()
            .is_some_and(|line: &String| line.contains("Ctrl-C"))
        {
            output.push(
                lines
                    .recv_timeout(DEADLINE)
                    .expect("the program prints more lines"),
            );
        }
        Self {
            child,
            lines,
            output,
        }
    }

    /// Returns the cells of the table rows for nodes.
    fn rows(&self) -> Vec<Vec<String>> {
        self.output
            .iter()
            .filter(|line| line.contains("node-"))
            .map(|line| {
                line.split(['│', '┆'])
                    .map(|cell| cell.trim().to_owned())
                    .filter(|cell| !cell.is_empty())
                    .collect()
            })
            .collect()
    }

    fn clients(&self) -> Vec<NodeClient> {
        self.rows()
            .iter()
            .map(|row| NodeClient::new(row[1].clone()))
            .collect()
    }

    /// Sends Ctrl-C and returns the remaining output.
    fn interrupt(mut self) -> Vec<String> {
        signal(self.child.id(), "INT");
        let status = wait(&mut self.child);
        assert!(status.success(), "the process ended with {status}");
        self.lines.iter().collect()
    }
}

impl Drop for DevProcess {
    fn drop(&mut self) {
        let _ended_before = self.child.kill();
        let _ended_before = self.child.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_serves_a_joined_cluster_and_the_next_run_has_the_same_data() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let data = directory.path().join("data");
    let dev = DevProcess::start(&data);
    let rows = dev.rows();
    assert_eq!(rows.len(), 3, "{:?}", dev.output);
    for (index, row) in rows.iter().enumerate() {
        let name = format!("node-{}", index + 1);
        assert_eq!(row[0], name);
        assert!(row[1].starts_with("http://127.0.0.1:"), "{row:?}");
        assert!(row[2].starts_with("127.0.0.1:"), "{row:?}");
        assert!(row[3].starts_with("127.0.0.1:"), "{row:?}");
        assert_eq!(Path::new(&row[4]), data.join(&name));
        assert!(data.join(&name).is_dir());
    }
    let curls = dev
        .output
        .iter()
        .filter(|line| line.contains("curl "))
        .count();
    assert_eq!(curls, 3, "{:?}", dev.output);
    let names_release = dev.output.iter().any(|line| line.contains("--release"));
    assert_eq!(names_release, cfg!(debug_assertions), "{:?}", dev.output);
    let clients = dev.clients();
    clients[0]
        .put_kv("greeting", "hello")
        .await
        .expect("the write is acknowledged");
    clients[1]
        .increment("runs", 1)
        .await
        .expect("the write is acknowledged");
    all_agree(&clients).await;
    assert_eq!(same_bytes(&clients, "/v1/kv/greeting").await, b"hello");
    let last_lines = dev.interrupt();
    assert!(last_lines.iter().any(|line| line.contains("same data")));

    let dev = DevProcess::start(&data);
    let clients = dev.clients();
    clients[2]
        .increment("runs", 1)
        .await
        .expect("the write is acknowledged");
    all_agree(&clients).await;
    assert_eq!(same_bytes(&clients, "/v1/kv/greeting").await, b"hello");
    assert_eq!(
        clients[0].counter("runs").await.expect("the node answers"),
        2
    );
    dev.interrupt();
}

#[test]
fn the_error_for_a_port_in_use_names_the_flag_that_changes_it() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let taken = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let port = taken
        .local_addr()
        .expect("the listener has an address")
        .port()
        .to_string();
    let address = format!("127.0.0.1:{port}");
    let data = directory.path().join("data");
    let cases: [(&[&str], &str); 4] = [
        (
            &["dev", "--http-port", &port, "--redis-port", "0"],
            "--http-port",
        ),
        (
            &[
                "dev",
                "--peer-port",
                &port,
                "--http-port",
                "0",
                "--redis-port",
                "0",
            ],
            "--peer-port",
        ),
        (
            &[
                "serve",
                "--name",
                "n",
                "--http",
                &address,
                "--peer",
                "127.0.0.1:0",
            ],
            "--http",
        ),
        (
            &[
                "serve",
                "--name",
                "n",
                "--peer",
                &address,
                "--http",
                "127.0.0.1:0",
            ],
            "--peer",
        ),
    ];
    for (args, flag) in cases {
        let output = run(grapevine().args(args).arg("--data").arg(&data));
        let stderr = error_message(&output);
        assert_eq!(output.status.code(), Some(1), "{stderr}");
        for part in ["already in use", &port, flag] {
            assert!(stderr.contains(part), "no {part:?} in {stderr:?}");
        }
        assert_eq!(stderr.lines().count(), 1, "{stderr}");
        assert!(!data.exists(), "the data directory was created: {stderr}");
    }
}

#[test]
fn ports_above_65535_are_refused() {
    let output = run(grapevine().args(["dev", "--nodes", "3", "--http-port", "65534"]));
    let stderr = error_message(&output);
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    for part in ["--http-port", "65534", "0 to 65533 with 3 nodes"] {
        assert!(stderr.contains(part), "no {part:?} in {stderr:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn dev_with_a_replication_factor_is_sharded() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let flags = ["--nodes", "2", "--replication-factor", "1"];
    let dev = DevProcess::start_with(directory.path(), &flags);
    let nodes = dev.clients();
    let layout = until("a settled layout", async || {
        let layout = nodes[0]
            .get("/v1/cluster/layout")
            .await
            .map_err(|error| error.0)?;
        (layout["settled"] == true)
            .then(|| layout.clone())
            .ok_or(layout.to_string())
    })
    .await;
    assert_eq!(layout["backup"], serde_json::json!(["node-1", "node-2"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_own_origin_controls_the_nodes_and_the_next_run_knows_them_all() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let data = directory.path();
    let control = |args: &[&str]| run(grapevine().arg("dev").args(args).arg("--data").arg(data));
    let dev = DevProcess::start_with(data, &["--nodes", "2", "--empty"]);
    let nodes = dev.clients();
    let url = std::fs::read_to_string(data.join("playground.url")).expect("the address");
    let http = reqwest::Client::builder()
        .no_proxy()
        .build()
        .expect("a client");
    let stop = format!("{url}/dev/stop/node-1");
    for request in [
        http.get(&stop),
        http.post(&stop).header("Origin", &dev.rows()[0][1]),
        http.post(&stop).header("Origin", "null"),
        http.post(&stop)
            .header("Host", "evil.example")
            .header("Origin", "http://evil.example"),
    ] {
        assert_eq!(request.send().await.expect("a response").status(), 403);
    }
    assert!(error_message(&control(&["cut", "node-9"])).contains("node-1 to node-2"));

    assert!(control(&["cut", "node-2"]).status.success());
    nodes[0].increment("likes", 2).await.expect("a count");
    nodes[1].increment("likes", 3).await.expect("a count");
    assert!(
        nodes[0]
            .get("/v1/cluster/convergence?wait=1s")
            .await
            .is_err()
    );
    assert_eq!(nodes[1].counter("likes").await.expect("a value"), 3);
    assert!(control(&["heal"]).status.success());
    all_agree(&nodes).await;
    assert_eq!(nodes[1].counter("likes").await.expect("a value"), 5);

    assert!(control(&["add"]).status.success());
    let first_token = http.post(format!("{}/v1/tokens/first", dev.rows()[0][1]));
    assert_eq!(first_token.send().await.expect("a response").status(), 201);
    dev.interrupt();
    let dev = DevProcess::start(data);
    assert_eq!(dev.rows().len(), 3);
    assert!(dev.output.iter().any(|line| line.contains("dev.token")));
    let token = std::fs::read_to_string(data.join("dev.token")).expect("a token");
    let request = http
        .get(format!("{}/v1/tokens", dev.rows()[2][1]))
        .bearer_auth(token);
    assert_eq!(request.send().await.expect("a response").status(), 200);
}
