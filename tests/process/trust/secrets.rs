//! The secrets of a running cluster can be changed without a lost write or a separated node, and no
//! output of a node contains a secret.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::task::JoinSet;

use crate::support::{
    client::{NodeClient, RequestError},
    cluster::{all_agree, all_see_all, clients, same_bytes},
    process::{NodeProcess, Start, wait},
    program::{error_message, grapevine, run, text, text_of},
    wait::until,
};

const NAMES: [&str; 3] = ["one", "two", "three"];

/// Returns a new secret from `grapevine secret new`.
fn new_secret() -> String {
    let output = run(grapevine().args(["secret", "new"]));
    assert!(output.status.success(), "{}", error_message(&output));
    let text = String::from_utf8(output.stdout).expect("the output is UTF-8");
    assert_eq!(text.lines().count(), 1);
    text.trim_end().to_owned()
}

fn fingerprint(secret: &str, directory: &Path) -> String {
    let file = directory.join("one-secret");
    fs::write(&file, secret).expect("the file can be written");
    let output = run(grapevine().args(["secret", "show"]).arg(file));
    assert!(output.status.success(), "{}", error_message(&output));
    let text = String::from_utf8(output.stdout).expect("the output is UTF-8");
    text.trim_end().to_owned()
}

fn secret_file(directory: &Path, name: &str) -> PathBuf {
    directory.join(format!("{name}.secret"))
}

/// Replaces the file of secrets as an operator does: by renaming a complete file.
fn write_secrets(directory: &Path, name: &str, secrets: &[&str]) {
    let new = directory.join(format!("{name}.secret.new"));
    fs::write(&new, secrets.join("\n") + "\n").expect("the file can be written");
    fs::rename(new, secret_file(directory, name)).expect("the file can be renamed");
}

fn sealed(directory: &Path, name: &str, seeds: &[String], level: &str) -> Start {
    let mut start = Start::new(name, directory, seeds);
    start.more = vec![
        "--cluster-secret-file".into(),
        secret_file(directory, name).into(),
        "--log-level".into(),
        level.into(),
    ];
    start
}

fn log(directory: &Path, name: &str) -> String {
    fs::read_to_string(directory.join(format!("{name}.log"))).expect("a node logs")
}

/// Writes to one node until `stop` is set. Every write must be accepted.
async fn write(node: NodeClient, name: &'static str, stop: Arc<AtomicBool>) -> Vec<String> {
    let mut written = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let key = format!("{name}-{}", written.len());
        node.put_kv(&key, &key)
            .await
            .expect("the write is accepted");
        written.push(key);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    written
}

/// Checks again and again whether a node sees all members alive, until `stop` is set. Returns the
/// number of checks and every other state that it saw.
async fn watch(node: NodeClient, stop: Arc<AtomicBool>) -> (usize, Vec<String>) {
    let mut polls = 0;
    let mut missed = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let cluster = node.get("/v1/cluster").await.expect("the node answers");
        let members = cluster["members"].as_array().expect("a list");
        let alive = members.iter().filter(|member| member["alive"] == true);
        if alive.count() != NAMES.len() {
            missed.push(cluster.to_string());
        }
        polls += 1;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    (polls, missed)
}

/// Waits until a node logs that it uses these secrets.
async fn until_read(directory: &Path, name: &str, sends_with: &str, also: &str) {
    let parts = [
        format!("\"sends_with\":\"{sends_with}\""),
        format!("\"also_accepts\":\"{also}\""),
    ];
    until("the log line about the new secrets", async || {
        let log = log(directory, name);
        let mut lines = log.lines();
        let found = lines.any(|found| parts.iter().all(|part| found.contains(part)));
        if found { Ok(()) } else { Err("none") }
    })
    .await;
}

async fn until_there(node: &NodeClient, key: &str) {
    until("value of a key", async || match node.get_kv(key).await {
        Ok(Some(_)) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn changing_the_secrets_of_one_node_after_another_loses_no_write_and_no_member() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let directory = directory.path();
    let old = new_secret();
    let new = new_secret();
    let mut nodes: Vec<NodeProcess> = Vec::new();
    for name in NAMES {
        write_secrets(directory, name, &[&old]);
        let seeds: Vec<String> = nodes.first().map(NodeProcess::seed).into_iter().collect();
        nodes.push(NodeProcess::start(sealed(directory, name, &seeds, "info")));
    }
    let to = clients(&nodes);
    all_see_all(&to).await;
    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = JoinSet::new();
    let mut watchers = JoinSet::new();
    for (node, name) in to.iter().zip(NAMES) {
        writers.spawn(write(node.clone(), name, stop.clone()));
        watchers.spawn(watch(node.clone(), stop.clone()));
    }
    let prints = [fingerprint(&old, directory), fingerprint(&new, directory)];
    let steps: [(&[&str], [&str; 2]); 3] = [
        (&[&old, &new], [&prints[0], &prints[1]]),
        (&[&new, &old], [&prints[1], &prints[0]]),
        (&[&new], [&prints[1], ""]),
    ];
    for (secrets, [sends_with, also]) in steps {
        for name in NAMES {
            write_secrets(directory, name, secrets);
            until_read(directory, name, sends_with, also).await;
            // A write reaches all nodes at every step of the change.
            let key = format!("step-{name}-{sends_with}-{also}");
            to[0]
                .put_kv(&key, "x")
                .await
                .expect("the write is accepted");
            for node in &to {
                until_there(node, &key).await;
            }
        }
    }
    stop.store(true, Ordering::Relaxed);
    let written: Vec<String> = writers.join_all().await.concat();
    let watched = watchers.join_all().await;
    let polls: usize = watched.iter().map(|(polls, _)| polls).sum();
    println!(
        "{} writes and {polls} looks while the secrets were changed",
        written.len()
    );
    for (_, missed) in watched {
        assert_eq!(missed, [""; 0], "a member was not seen alive");
    }
    assert!(written.len() > 100, "{}", written.len());
    all_agree(&to).await;
    for key in &written {
        let value = to[0].get_kv(key).await.expect("the node answers");
        assert_eq!(value.as_deref(), Some(key.as_str()));
    }
    same_bytes(&to, "/v1/kv?limit=1000").await;
    assert_the_old_secret_is_refused(directory, nodes, &to, &old).await;
}

/// Restarts the third node with the old secret, which is refused. Then damages the file of the
/// first node.
async fn assert_the_old_secret_is_refused(
    directory: &Path,
    mut nodes: Vec<NodeProcess>,
    to: &[NodeClient],
    old: &str,
) {
    let last = nodes.pop().expect("there are three nodes");
    let start = last.terminate();
    write_secrets(directory, "three", &[old]);
    let outside = NodeProcess::start(start);
    until("the refusal of the old secret", async || {
        let cluster = to[0].get("/v1/cluster").await?;
        let refused = cluster["refused"].as_array().cloned().unwrap_or_default();
        let named = refused.iter().any(|refused| {
            let reason = refused["reason"].as_str().unwrap_or_default();
            reason.contains("another cluster secret")
        });
        if named {
            Ok(())
        } else {
            Err(RequestError(cluster.to_string()))
        }
    })
    .await;
    to[0]
        .put_kv("afterwards", "x")
        .await
        .expect("the write is accepted");
    until_there(&to[1], "afterwards").await;
    let outside_client = NodeClient::new(outside.url());
    assert_eq!(
        outside_client
            .get_kv("afterwards")
            .await
            .expect("the node answers"),
        None
    );
    // A damaged file changes nothing, and is reported.
    fs::write(secret_file(directory, "one"), "gvsecret1_half").expect("the file can be written");
    until("the complaint about the file", async || {
        let found = log(directory, "one").contains("the previous secrets stay in use");
        if found { Ok(()) } else { Err("none") }
    })
    .await;
    to[0]
        .put_kv("still", "x")
        .await
        .expect("the write is accepted");
    until_there(&to[1], "still").await;
}

#[tokio::test]
async fn the_word_none_opens_neither_a_running_node_nor_one_with_tokens() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let directory = directory.path();
    let secret = new_secret();
    write_secrets(directory, "one", &[&secret]);
    let node = NodeProcess::start(sealed(directory, "one", &[], "info"));
    write_secrets(directory, "one", &[&secret, "none"]);
    until("the complaint about the file", async || {
        let found = log(directory, "one").contains("lets anybody join");
        if found { Ok(()) } else { Err("none") }
    })
    .await;
    // Only a node that refuses peers without a secret creates the first token.
    text_of(&node.url(), &["token", "bootstrap"]);
    let data = node.terminate().data;
    let mut serve = grapevine();
    serve.args([
        "serve",
        "--name=one",
        "--http=127.0.0.1:0",
        "--peer=127.0.0.1:0",
        "--data",
        text(&data),
    ]);
    serve
        .arg("--cluster-secret-file")
        .arg(secret_file(directory, "one"));
    let mut child = serve
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program starts");
    assert!(!wait(&mut child).success());
    let output = child.wait_with_output().expect("the output can be read");
    let message = error_message(&output);
    assert!(message.contains("has access tokens"), "{message}");
}

/// Every form in which a program might print the secret: its text, and its bytes in several
/// formats.
fn printed_forms(secret: &str) -> Vec<String> {
    let body = secret.strip_prefix("gvsecret1_").expect("a secret");
    let decoded = base64_bytes(body);
    let hex = decoded.iter().map(|byte| format!("{byte:02x}"));
    let hex = hex.collect::<Vec<_>>().concat();
    let listed: Vec<String> = decoded.iter().map(ToString::to_string).collect();
    vec![
        body[..16].to_owned(),
        body[20..36].to_owned(),
        hex[..16].to_owned(),
        hex[..16].to_uppercase(),
        listed[..6].join(", "),
        listed[..6].join(","),
    ]
}

fn base64_bytes(text: &str) -> Vec<u8> {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut bits = 0_u32;
    let mut bytes = Vec::new();
    for (index, character) in text.bytes().enumerate() {
        let digit = DIGITS.iter().position(|digit| *digit == character);
        bits = (bits << 6) | u32::try_from(digit.expect("base64")).expect("the message is small");
        if index % 4 == 3 {
            bytes.extend_from_slice(&bits.to_be_bytes()[1..]);
            bits = 0;
        }
    }
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn no_log_answer_or_error_contains_a_secret() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let directory = directory.path();
    let secret = new_secret();
    let other = new_secret();
    let mistaken = new_secret();
    write_secrets(directory, "one", &[&secret, &other]);
    write_secrets(directory, "two", &[&secret]);
    write_secrets(directory, "three", &[&mistaken]);
    let one = NodeProcess::start(sealed(directory, "one", &[], "trace"));
    let seeds = [one.seed()];
    let two = NodeProcess::start(sealed(directory, "two", &seeds, "trace"));
    let three = NodeProcess::start(sealed(directory, "three", &seeds, "trace"));
    let to = [NodeClient::new(one.url()), NodeClient::new(two.url())];
    for node in &to {
        until("all members on every node", async || {
            let cluster = node.get("/v1/cluster").await?;
            let members = cluster["members"].as_array().map_or(0, Vec::len);
            if members == 2 {
                Ok(())
            } else {
                Err(RequestError(cluster.to_string()))
            }
        })
        .await;
    }
    to[0]
        .put_kv("key", "value")
        .await
        .expect("the write is accepted");
    all_agree(&to).await;
    until("the refusal of the third node", async || {
        let cluster = to[0].get("/v1/cluster").await?;
        let refused = cluster["refused"].as_array().map_or(0, Vec::len);
        if refused > 0 {
            Ok(())
        } else {
            Err(RequestError(cluster.to_string()))
        }
    })
    .await;
    let mut output = to[0]
        .get("/v1/cluster")
        .await
        .expect("the node answers")
        .to_string();
    for node in [one, two, three] {
        let name = node.name().to_owned();
        node.terminate();
        let log = log(directory, &name);
        assert!(
            log.contains("\"level\":\"DEBUG\""),
            "the log has every level"
        );
        output.push_str(&log);
    }
    output.push_str(&mistakes(directory, &secret));
    for secret in [&secret, &other, &mistaken] {
        for form in printed_forms(secret) {
            assert!(!output.contains(&form), "the output contains {form}");
        }
    }
}

/// Arguments, variables, and the words that the error must contain.
type Mistake<'a> = (&'a [&'a str], &'a [(&'a str, &'a str)], &'a [&'a str]);

/// Returns the errors for secrets that are given in the wrong place.
fn mistakes(directory: &Path, secret: &str) -> String {
    let damaged = format!(
        "{}{}",
        &secret[..secret.len() - 1],
        if secret.ends_with('A') { "B" } else { "A" }
    );
    let half = &secret[..40];
    let settings = directory.join("settings.toml");
    fs::write(&settings, format!("cluster_secret = \"{secret}\""))
        .expect("the file can be written");
    let in_the_file = directory.join("settings-2.toml");
    fs::write(&in_the_file, format!("cluster_secret_file = \"{secret}\""))
        .expect("the file can be written");
    let bad_file = directory.join("bad.secret");
    fs::write(&bad_file, &damaged).expect("the file can be written");
    let good_file = secret_file(directory, "two");
    let path = |path: &Path| path.to_string_lossy().into_owned();
    let wrong: [Mistake<'_>; 9] = [
        (
            &[],
            &[("GRAPEVINE_CLUSTER_SECRET", &damaged)],
            &["GRAPEVINE_CLUSTER_SECRET", "checksum"],
        ),
        (
            &[],
            &[("GRAPEVINE_CLUSTER_SECRET", half)],
            &["GRAPEVINE_CLUSTER_SECRET", "48 characters"],
        ),
        (
            &[],
            &[("GRAPEVINE_CLUSTER_SECRET", "hunter2")],
            &["GRAPEVINE_CLUSTER_SECRET", "gvsecret1_"],
        ),
        (
            &[],
            &[("GRAPEVINE_CLUSTER_SECERT", secret)],
            &["GRAPEVINE_CLUSTER_SECERT", "GRAPEVINE_CLUSTER_SECRET"],
        ),
        (
            &["--config", &path(&settings)],
            &[],
            &["`cluster_secret`", "cluster_secret_file"],
        ),
        (
            &["--config", &path(&in_the_file)],
            &[],
            &["`cluster_secret_file`", "path of a file"],
        ),
        (
            &["--cluster-secret-file", secret],
            &[],
            &["`cluster_secret_file`", "path of a file"],
        ),
        (
            &["--cluster-secret-file", &path(&bad_file)],
            &[],
            &["cluster_secret_file", "bad.secret", "checksum"],
        ),
        (
            &["--cluster-secret-file", &path(&good_file)],
            &[("GRAPEVINE_CLUSTER_SECRET", secret)],
            &["both", "remove one"],
        ),
    ];
    let mut message = String::new();
    for (arguments, variables, words) in wrong {
        let data = directory.join("never");
        let mut command = grapevine();
        command
            .args(["serve", "--name", "never", "--data"])
            .arg(&data);
        command.args(["--http", "127.0.0.1:0", "--peer", "127.0.0.1:0"]);
        command.args(arguments).envs(variables.iter().copied());
        let output = run(&mut command);
        let error_message = error_message(&output);
        assert_eq!(output.status.code(), Some(2), "{error_message}");
        for word in words {
            assert!(
                error_message.contains(word),
                "{error_message} does not contain {word}"
            );
        }
        assert!(!data.exists(), "the node did not open its data directory");
        message.push_str(&error_message);
        assert_eq!(output.stdout, b"");
    }
    // No flag takes the secret itself.
    let output = run(grapevine().args(["serve", "--cluster-secret", "hunter2"]));
    assert_eq!(output.status.code(), Some(2));
    message
}
