//! Tests of the client commands: correct results, output that programs can read, other nodes when
//! one is down, and exit codes that scripts can use.

use std::{fs, process::Stdio};

use serde_json::{Value, json};
use uuid::Uuid;

use crate::support::{
    client::http_client,
    nodes::{TestCluster, UnresponsiveServer, nobody, url},
    process::lines_of,
    program::{
        command_for, error_message, grapevine, json_of, run, run_on, run_with_input, stdout_of,
        text_of,
    },
    responses::{expect, send},
    wait::{DEADLINE, until},
};

#[tokio::test(flavor = "multi_thread")]
async fn kv_returns_the_stored_bytes_unchanged() {
    let site = TestCluster::new();
    let node = site.start("one", &[]).secret().await;
    let node = url(&node);
    let bytes: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    let file = site.data("bytes");
    fs::write(&file, &bytes).expect("the file can be written");
    let path = file.to_str().expect("the path is UTF-8");
    text_of(&node, &["kv", "put", "a/file", "--file", path]);
    assert_eq!(run_on(&node, &["kv", "get", "a/file"]).stdout, bytes);
    stdout_of(&run_with_input(
        &node,
        &["kv", "put", "a/pipe"],
        b"\xff\x00",
    ));
    assert_eq!(run_on(&node, &["kv", "get", "a/pipe"]).stdout, b"\xff\x00");
    assert_eq!(
        json_of(&node, &["kv", "get", "a/pipe"])[0]["base64"],
        "/wA="
    );
    text_of(&node, &["kv", "put", "a/text", "hello"]);
    let text = &json_of(&node, &["kv", "get", "a/text"])[0];
    assert_eq!(text["text"], "hello");
    assert_eq!(text["content_type"], "text/plain; charset=utf-8");
    let keys: Vec<Value> = json_of(&node, &["kv", "list", "a/"])
        .into_iter()
        .map(|entry| entry["key"].clone())
        .collect();
    assert_eq!(keys, ["a/file", "a/pipe", "a/text"]);
    assert_eq!(json_of(&node, &["kv", "list", "--limit", "2"]).len(), 2);

    text_of(&node, &["kv", "put", "b\u{1b}[2J", ""]);
    let listed = text_of(&node, &["kv", "list", "b"]);
    assert!(!listed.contains('\u{1b}'), "control characters are escaped");

    let refused = run_on(&node, &["kv", "put", "a/text", "x", "--if-absent"]);
    assert_eq!(
        refused.status.code(),
        Some(1),
        "{}",
        error_message(&refused)
    );
    let tag = text["etag"].as_str().expect("the response has a tag");
    text_of(&node, &["kv", "put", "a/text", "y", "--if-match", tag]);
    text_of(&node, &["kv", "delete", "a/text", "a/text"]);
    let gone = run_on(&node, &["kv", "get", "a/text"]);
    assert_eq!(gone.status.code(), Some(1));
    assert_eq!(gone.stdout, b"");
    assert_eq!(error_message(&gone).lines().count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_value_is_stored_only_if_it_is_written_out() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    for arguments in [&["kv", "put", "k"][..], &["kv", "put", "k", "-"]] {
        let refused = run_with_input(&node, arguments, b"");
        assert_eq!(refused.status.code(), Some(1));
        assert!(
            error_message(&refused).contains("\"\""),
            "{}",
            error_message(&refused)
        );
    }
    assert!(!run_on(&node, &["kv", "get", "k"]).status.success());
    text_of(&node, &["kv", "put", "k", ""]);
    assert_eq!(text_of(&node, &["kv", "get", "k"]), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn familiar_names_of_commands_work() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    text_of(&node, &["kv", "set", "k", "-5"]);
    assert!(text_of(&node, &["kv", "ls"]).contains('k'));
    text_of(&node, &["kv", "rm", "k"]);
    text_of(&node, &["counters", "incr", "visits"]);
    text_of(&node, &["counter", "del", "visits"]);
    assert_eq!(text_of(&node, &["counter", "ls"]), "");
    text_of(&node, &["contact", "new", "Ada"]);
    text_of(&node, &["contacts", "remove", "Ada"]);
    text_of(&node, &["topic", "post", "news", "hello"]);
    assert_eq!(json_of(&node, &["topic", "list"])[0]["key"], "news");
}

#[test]
fn a_secret_file_is_private_and_never_replaced() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let file = directory.path().join("secret");
    let new = || run(grapevine().args(["secret", "new", "--out"]).arg(&file));
    assert_eq!(stdout_of(&new()), "");
    let secret = fs::read(&file).expect("the file exists");
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        let mode = fs::metadata(&file).expect("the file exists").permissions();
        assert_eq!(mode.mode() & 0o777, 0o600);
    }
    if cfg!(windows) {
        let rights = stdout_of(&run(std::process::Command::new("icacls").arg(&file)));
        assert!(!rights.contains("(I)"), "it inherits rights: {rights}");
    }
    stdout_of(&run(grapevine().args(["secret", "show"]).arg(&file)));
    assert_eq!(new().status.code(), Some(1));
    assert_eq!(fs::read(&file).expect("the file exists"), secret);
}

#[tokio::test(flavor = "multi_thread")]
async fn lifetimes_work_alike_in_all_collections() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let lines = |command: &str| json_of(&node, &command.split(' ').collect::<Vec<_>>());
    for (kind, write) in [
        ("kv", "incr kv"),
        ("counter", "incr counter"),
        ("map", "incr map field"),
        ("set", "add set member"),
    ] {
        let deadline_after = |command: String| {
            lines(&format!("{kind} {command}"));
            lines(&format!("{kind} list"))[0]["expires_at"].clone()
        };
        let first = deadline_after(format!("{write} --initial-ttl 1h"));
        assert!(first.is_string(), "{kind}");
        assert_eq!(deadline_after(format!("{write} --initial-ttl 2h")), first);
        assert!(deadline_after(format!("{write} --ttl none")).is_null());
        assert!(deadline_after(format!("expire {kind} 2h")).as_str() > first.as_str());
        assert!(deadline_after(format!("expire {kind}")).is_null());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_can_be_replaced_and_a_topic_deleted() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let lines = |command: &str| json_of(&node, &command.split(' ').collect::<Vec<_>>());
    assert_eq!(lines("set size online")[0]["size"], 0);
    lines("set add online ada");
    lines("set put online grace");
    assert_eq!(lines("set get online"), [json!("grace")]);
    lines("topic post news hello");
    for _ in 0..2 {
        lines("topic delete news");
        assert_eq!(lines("topic list"), [] as [serde_json::Value; 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_count_with_a_key_takes_effect_once() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    assert_eq!(text_of(&node, &["counter", "get", "visits"]), "0\n");
    assert_eq!(text_of(&node, &["counter", "incr", "visits"]), "1\n");
    assert_eq!(text_of(&node, &["counter", "incr", "visits", "41"]), "42\n");
    assert_eq!(text_of(&node, &["counter", "incr", "visits", "-2"]), "40\n");
    for _ in 0..2 {
        let arguments = [
            "counter",
            "incr",
            "sold",
            "18446744073709551615",
            "--key",
            "k",
        ];
        assert_eq!(text_of(&node, &arguments), "18446744073709551615\n");
    }
    let counters = json_of(&node, &["counter", "list"]);
    assert_eq!(
        counters,
        [
            json!({ "key": "sold", "value": u64::MAX }),
            json!({ "key": "visits", "value": 40 })
        ]
    );
    assert!(text_of(&node, &["counter", "list", "vi"]).contains("visits"));
    assert_eq!(text_of(&node, &["counter", "reset", "visits"]), "0\n");
    for wrong in ["0", "-18446744073709551616", "many", "18446744073709551616"] {
        let refused = run_on(&node, &["counter", "incr", "visits", wrong]);
        assert_eq!(refused.status.code(), Some(2), "{wrong}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_shows_the_members_waits_for_them_and_refuses_to_forget_a_live_one() {
    let site = TestCluster::new();
    let first = site.start("first", &[]).secret().await;
    let second = site.start("second", &[&first]).secret().await;
    let at = url(&first);
    text_of(&at, &["kv", "put", "k", "v"]);
    text_of(&at, &["cluster", "wait", "--members", "2", "--for", "30"]);
    assert_eq!(text_of(&url(&second), &["kv", "get", "k"]), "v");
    let members = json_of(&at, &["cluster", "members"]);
    assert_eq!(members.len(), 2);
    assert!(members.iter().all(|member| member["alive"] == true));
    let status = &json_of(&at, &["cluster", "status"])[0];
    assert_eq!(status["node"]["name"], "first");
    assert!(
        status["alarms"].is_object(),
        "the JSON output has all fields of the answer"
    );
    let text = text_of(&at, &["cluster", "status"]);
    assert!(text.contains("first") && text.contains("second"), "{text}");
    assert!(text.contains("ROUTE") && text.contains("direct"), "{text}");
    assert!(status["members"][1]["sent_bytes"].as_u64() > Some(0));
    let alive = run_on(&at, &["cluster", "forget", "second"]);
    assert_eq!(alive.status.code(), Some(1), "{}", error_message(&alive));
    let unknown = run_on(&at, &["cluster", "forget", "third"]);
    assert!(error_message(&unknown).contains("third"));
    let few = run_on(&at, &["cluster", "wait", "--members", "3", "--for", "0"]);
    assert_eq!(few.status.code(), Some(1));
    assert!(
        error_message(&few).contains("2 members"),
        "{}",
        error_message(&few)
    );

    second.shutdown().await;
    crate::support::wait::eventually("the first node is alone", async || {
        let members = first.cluster().members().await;
        members.iter().any(|member| !member.alive).then_some(())
    })
    .await;
    let alone = run_on(&at, &["cluster", "wait", "--for", "0"]);
    assert_eq!(alone.status.code(), Some(1));
    let message = error_message(&alone);
    assert!(
        message.contains("compared: second; with --live"),
        "{message}"
    );
    let live = &json_of(&at, &["cluster", "wait", "--live"])[0];
    assert_eq!(live["converged"], true);
    assert_eq!(live["uncompared"][0], "second");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_skips_a_node_that_is_down() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let up = url(&node);
    let down = nobody();
    let counted = run(&mut command_for(
        &[&down, &up],
        &["counter", "incr", "visits"],
    ));
    assert_eq!(stdout_of(&counted), "1\n");
    let both = format!("{down},{up}");
    let by_variable = run(grapevine()
        .env("GRAPEVINE_NODE", both)
        .args(["counter", "get", "visits"]));
    assert_eq!(stdout_of(&by_variable), "1\n");
    let pinged = run(&mut command_for(&[&down, &up], &["health"]));
    assert_eq!(pinged.status.code(), Some(3));
    assert_eq!(String::from_utf8_lossy(&pinged.stdout).lines().count(), 2);
    assert!(text_of(&up, &["health"]).contains("responded"));
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_nodes_wrong_arguments_and_unknown_results_have_their_own_exit_codes() {
    let down = nobody();
    for arguments in [
        &["kv", "get", "k"][..],
        &["counter", "incr", "c"],
        &["contacts", "list"],
        &["cluster", "status"],
        &["bundle", "token"],
    ] {
        let output = run_on(&down, arguments);
        let stderr = error_message(&output);
        assert_eq!(output.status.code(), Some(3), "{arguments:?}: {stderr}");
        assert_eq!(output.stdout, b"");
        assert_eq!(stderr.lines().count(), 1, "{stderr}");
        assert!(stderr.contains(&down), "{stderr}");
    }
    for wrong in ["ftp://ship", "http://", "ship:7801/v1", "::::"] {
        let output = run_on(wrong, &["kv", "get", "k"]);
        assert_eq!(
            output.status.code(),
            Some(2),
            "{wrong}: {}",
            error_message(&output)
        );
    }
    let mute = UnresponsiveServer::start(false).await;
    let unknown = run_on(&mute.url, &["counter", "incr", "visits"]);
    assert_eq!(
        unknown.status.code(),
        Some(4),
        "{}",
        error_message(&unknown)
    );
    assert!(error_message(&unknown).contains("unknown"));
    let unanswered = run_on(&mute.url, &["counter", "get", "visits"]);
    assert_eq!(
        unanswered.status.code(),
        Some(3),
        "{}",
        error_message(&unanswered)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_ends_silently_when_its_reader_closes_the_pipe() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let large = vec![b'x'; 4_000_000];
    stdout_of(&run_with_input(&node, &["kv", "put", "large"], &large));
    let mut command = command_for(&[&node], &["kv", "get", "large"]);
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program can be run");
    drop(child.stdout.take());
    let output = child.wait_with_output().expect("the program ends");
    assert_eq!(error_message(&output), "");
    assert!(output.status.success(), "{}", output.status);
}

#[test]
fn every_shell_gets_completions_for_the_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let script = stdout_of(&run(grapevine().args(["completions", shell])));
        for word in ["contacts", "counter", "members", "node"] {
            assert!(script.contains(word), "no {word} for {shell}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn follow_and_watch_print_events_as_they_happen() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let post = |body: &str| text_of(&node, &["topic", "post", "news", body, "--author", "ada"]);
    post("one");
    let read = json_of(&node, &["topic", "read", "news"]);
    assert_eq!((read.len(), &read[0]["body"]), (1, &json!("one")));
    post("other");
    let newest = json_of(
        &node,
        &["topic", "read", "news", "--newest", "--limit", "1"],
    );
    assert_eq!((newest.len(), &newest[0]["body"]), (1, &json!("other")));
    let mut follow = command_for(&[&node], &["topic", "follow", "news", "--json"]);
    follow.args(["--since", "2020-01-01T00:00:00Z"]);
    let mut follow = follow
        .stdout(Stdio::piped())
        .spawn()
        .expect("the program runs");
    let lines = lines_of(follow.stdout.take().expect("the stream is piped"));
    let next = || {
        let line = lines.recv_timeout(DEADLINE);
        let line = line.expect("the event arrives in time");
        serde_json::from_str::<Value>(&line).expect("a line is JSON")["body"].clone()
    };
    assert_eq!(next(), "one");
    assert_eq!(next(), "other");
    post("two");
    assert_eq!(next(), "two");
    follow.kill().expect("the program runs");
    follow.wait().expect("the process has ended");

    let watch = ["watch", "--collection", "kv", "--prefix", "seen/", "--json"];
    let mut watch = command_for(&[&node], &watch);
    let mut watch = watch
        .stdout(Stdio::piped())
        .spawn()
        .expect("the program runs");
    let lines = lines_of(watch.stdout.take().expect("the stream is piped"));
    // `watch` prints only changes after it has connected, so write until one arrives.
    let change = until("change", async || {
        text_of(&node, &["kv", "put", "seen/it", "x"]);
        lines.try_recv().map_err(|error| error.to_string())
    })
    .await;
    let change: Value = serde_json::from_str(&change).expect("a line is JSON");
    assert_eq!(change["key"], "seen/it");
    assert_eq!(change["value"]["text"], "x");
    watch.kill().expect("the program runs");
    watch.wait().expect("the process has ended");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_client_command_sends_its_access_token() {
    let site = TestCluster::new();
    let node = site.start("alone", &[]).secret().await;
    let url = url(&node);
    let too_early = error_message(&run_on(&url, &["token", "new", "--role", "write"]));
    assert!(too_early.contains("token bootstrap"), "{too_early}");
    let first = text_of(&url, &["token", "bootstrap"]);
    let first = first.trim();
    let run_with_token = |token: &str, arguments: &[&str]| {
        let mut command = command_for(&[&url], arguments);
        run(command.env("GRAPEVINE_TOKEN", token))
    };
    let file = site.data("till.token");
    let path = file.display().to_string();
    let new = [
        "token", "new", "--role", "write", "--days", "1", "--json", "--out", &path,
    ];
    let created: Value =
        serde_json::from_str(&stdout_of(&run_with_token(first, &new))).expect("the output is JSON");
    let id = created["id"].as_str().expect("the token has an id");
    assert!(created.get("token").is_none(), "{created}");
    let again = run_with_token(first, &new);
    assert!(
        error_message(&again).contains("cannot create"),
        "{}",
        error_message(&again)
    );
    let new_limited = ["token", "new", "--read", "news/", "--write", "maps:ann/"];
    let limited = stdout_of(&run_with_token(first, &new_limited));
    let listed = stdout_of(&run_with_token(first, &["token", "list"]));
    for text in [id, "first", "read news/*; write maps:ann/*"] {
        assert!(listed.contains(text), "{listed}");
    }
    let status = stdout_of(&run_with_token(limited.trim(), &["cluster", "status"]));
    assert!(
        status.lines().count() == 1 && status.contains("token"),
        "{status}"
    );
    let bundle = site.data("bundle").display().to_string();
    let stress = ["stress", "--connections", "2", "--duration", "200ms"];
    for arguments in [
        &["kv", "put", "a", "x"][..],
        &["counter", "incr", "visits"],
        &["contacts", "add", "Ada"],
        &["topic", "post", "news", "hello", "--author", "ada"],
        &["cluster", "wait"],
        &["bundle", "token"],
        &["bundle", "export", "-o", &bundle],
        &stress,
    ] {
        let refused = run_on(&url, arguments);
        // Without the token, the command fails.
        assert!(!refused.status.success(), "{arguments:?}");
        let arguments = [arguments, &["--token-file", &path]].concat();
        let done = run_on(&url, &arguments);
        assert!(
            done.status.success(),
            "{arguments:?}: {}",
            error_message(&done)
        );
    }
    let import = run_with_token(
        &std::fs::read_to_string(&file).expect("the file exists"),
        &["bundle", "import", &bundle],
    );
    assert!(
        error_message(&import).contains("role admin"),
        "{}",
        error_message(&import)
    );
    stdout_of(&run_with_token(first, &["bundle", "import", &bundle]));
    stdout_of(&run_with_token(first, &["token", "revoke", id]));
    let revoked = run_on(&url, &["kv", "get", "a", "--token-file", &path]);
    assert_eq!(
        revoked.status.code(),
        Some(1),
        "{}",
        error_message(&revoked)
    );
    // There is no flag for the token itself.
    let flag = run_on(&url, &["kv", "get", "a", "--token", first]);
    assert_eq!(flag.status.code(), Some(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_conflicts_of_a_deleted_map_are_listed_with_their_paths_and_settled() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let lines = |command: &str| json_of(&node, &command.split(' ').collect::<Vec<_>>());
    for (action, result) in [
        ("dismiss", json!({})),
        ("choose", json!({"checks": {"a/c": 1}})),
    ] {
        lines(r#"map put van {"checks":{"horn":0}}"#);
        let version = lines("map list")[0]["version"].clone();
        lines("map delete van");
        let edit = json!({"id": Uuid::now_v7(), "at": 1, "collection": "maps", "key": "van",
            "op": "patch", "patch": {"checks": {"a/c": 1}}, "creates": [], "version": version});
        let merge = http_client().post(format!("{node}/v1/merge"));
        expect(
            send(merge.json(&json!({"now": 1, "edits": [edit]}))).await,
            200,
        )
        .await;

        let table = text_of(&node, &["map", "conflicts", "van"]);
        let row = table.lines().last().expect("there is a conflict");
        let row: Vec<_> = row.split_whitespace().collect();
        assert_eq!(row[2..5], ["checks/a~1c", "1", "(deleted)"]);
        assert_eq!(lines(&format!("map {action} van {}", row[1])), [result]);
        assert_eq!(lines("map conflicts"), [] as [serde_json::Value; 0]);
    }
}
