//! Bundles between sites without a network: late, twice, out of order or damaged, they lose
//! nothing, count nothing twice, and are applied completely or not at all.

use std::{fs, path::Path, process::Output};

use reqwest::Method;
use serde_json::{Value, json};

use crate::support::{
    client::NodeClient,
    cluster::same_bytes,
    process::{NodeProcess, Start},
    program::{error_message, grapevine, run},
};

fn bundle(arguments: &[&str]) -> Output {
    run(grapevine().arg("bundle").args(arguments))
}

fn stdout_text(output: &Output) -> String {
    assert!(output.status.success(), "{}", error_message(output));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn token(node: &NodeProcess) -> String {
    stdout_text(&bundle(&["token", "--node", &node.url()]))
}

fn export(node: &NodeProcess, since: &str, file: &Path) {
    let file = file.to_str().expect("a path in UTF-8");
    let url = node.url();
    let mut arguments = vec!["export", "--node", &url, "-o", file];
    if !since.is_empty() {
        arguments.extend(["--since", since]);
    }
    stdout_text(&bundle(&arguments));
}

fn import(node: &NodeProcess, file: &Path) -> Output {
    let file = file.to_str().expect("a path in UTF-8");
    bundle(&["import", file, "--node", &node.url(), "--json"])
}

fn import_report(node: &NodeProcess, file: &Path) -> Value {
    serde_json::from_str(&stdout_text(&import(node, file))).expect("the response is JSON")
}

const PATHS: [&str; 4] = [
    "/v1/contacts?limit=1000",
    "/v1/kv?limit=1000",
    "/v1/counters?limit=1000",
    "/v1/kv/notice",
];

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn nodes_without_a_network_agree_through_bundles() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let home = NodeProcess::start(Start::new("home", directory.path(), &[]));
    let ship = NodeProcess::start(Start::new("ship", directory.path(), &[]));
    let clients = [NodeClient::new(home.url()), NodeClient::new(ship.url())];
    for (number, node) in clients.iter().enumerate() {
        for key in 0..50 {
            let contact = json!({ "name": format!("{number}-{key}") });
            node.create_contact(contact)
                .await
                .expect("the write is acknowledged");
        }
        node.put_kv("notice", &number.to_string())
            .await
            .expect("the write is acknowledged");
        node.increment("cargo", 10)
            .await
            .expect("the write is acknowledged");
    }
    let file = |name: &str| directory.path().join(name);
    let first = file("first");
    let back = file("back");
    let second = file("second");
    export(&home, &token(&ship), &first);
    assert!(!file("first.partial").exists());
    let report = import_report(&ship, &first);
    assert_eq!(report["from"], "home");
    let token_of_home = report["token"].as_str().expect("a token").to_owned();
    export(&ship, &token(&home), &back);
    import_report(&home, &back);
    for path in PATHS {
        same_bytes(&clients, path).await;
    }
    assert_eq!(
        clients[1].counter("cargo").await.expect("the node answers"),
        20
    );
    // The next bundle has only the new writes, and depends on the first.
    clients[0]
        .increment("cargo", 1)
        .await
        .expect("the write is acknowledged");
    export(&home, &token_of_home, &second);
    assert!(fs::metadata(&second).expect("a file").len() < 10_000);
    let stranger = NodeProcess::start(Start::new("stranger", directory.path(), &[]));
    let refused = import(&stranger, &second);
    assert!(!refused.status.success());
    assert!(
        error_message(&refused).contains("does not have"),
        "{}",
        error_message(&refused)
    );
    let stranger = NodeClient::new(stranger.url());
    assert_eq!(
        stranger.counter("cargo").await.expect("the node answers"),
        0
    );
    // Late, repeated and out of order, the bundles do no harm.
    for carried in [&second, &first, &second, &back, &first] {
        import_report(&ship, carried);
    }
    assert_eq!(import_report(&ship, &second)["changes"], 0);
    assert_eq!(
        clients[1].counter("cargo").await.expect("the node answers"),
        21
    );
    for path in PATHS {
        same_bytes(&clients, path).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_damaged_bundle_is_refused_by_the_command_and_by_the_node() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let home = NodeProcess::start(Start::new("home", directory.path(), &[]));
    let ship = NodeProcess::start(Start::new("ship", directory.path(), &[]));
    let at_home = NodeClient::new(home.url());
    let at_sea = NodeClient::new(ship.url());
    for key in 0..200 {
        at_home
            .put_kv(&key.to_string(), "x")
            .await
            .expect("the write is acknowledged");
    }
    let intact = directory.path().join("whole");
    export(&home, "", &intact);
    let bytes = fs::read(&intact).expect("a file");
    let damaged = directory.path().join("damaged");
    for offset in [0, 8, bytes.len() / 2, bytes.len() - 40, bytes.len() - 1] {
        let mut wrong = bytes.clone();
        wrong[offset] ^= 1;
        for wrong in [&wrong[..], &bytes[..offset]] {
            fs::write(&damaged, wrong).expect("the file can be written");
            let refused = import(&ship, &damaged);
            assert!(!refused.status.success(), "byte {offset}");
            let body = Some(("application/octet-stream", wrong.to_vec()));
            let refused = at_sea.send(Method::POST, "/v1/bundle", body).await;
            let refused = refused.expect("the node answers");
            assert_eq!(refused.status().as_u16(), 400, "byte {offset}");
        }
    }
    let listed = at_sea.get("/v1/kv").await.expect("the node answers");
    assert_eq!(listed["items"], json!([]));
    let files = fs::read_dir(ship.data()).expect("a directory");
    let left = files.filter(|entry| {
        let name = entry.as_ref().expect("an entry").file_name();
        name.to_string_lossy().contains("bundle")
    });
    assert_eq!(left.count(), 0, "no temporary file is left");
    import_report(&ship, &intact);
    assert_eq!(
        at_sea
            .get_kv("7")
            .await
            .expect("the node answers")
            .as_deref(),
        Some("x")
    );
}

async fn write_all(node: &NodeProcess, writes: &[(Method, &str, &str)]) {
    let client = NodeClient::new(node.url());
    for (method, path, body) in writes {
        let body = (!body.is_empty()).then(|| ("application/json", body.as_bytes().to_vec()));
        let path = format!("/v1/{path}");
        client
            .bytes(method.clone(), &path, body)
            .await
            .expect("the write is acknowledged");
    }
}

fn counts([created, changed, deleted, conflicts]: [u64; 4]) -> Value {
    json!({ "created": created, "changed": changed, "deleted": deleted, "conflicts": conflicts })
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_counts_the_changes_that_users_see() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let [home, ship] = ["home", "ship"].map(|name| {
        let mut start = Start::new(name, directory.path(), &[]);
        // Otherwise the nodes would connect as soon as a bundle brings an address.
        start.more.push("--advertise-peer=127.0.0.1:1".into());
        NodeProcess::start(start)
    });
    let file = directory.path().join("stick");
    let parts = [0, 1].map(|part| format!("kv/order/~files/{}/{part:06}", uuid::Uuid::nil()));
    let writes = [
        (Method::PUT, "contacts/ada", r#"{"name":"Ada"}"#),
        (Method::PUT, "contacts/bo", r#"{"name":"Bo"}"#),
        (Method::PUT, "maps/order", r#"{"status":"open"}"#),
        (Method::PUT, "kv/same", "1"),
        (Method::PUT, "kv/gone", "1"),
        (Method::DELETE, "kv/gone", ""),
        (Method::PUT, &parts[0], "1"),
        (Method::PUT, &parts[1], "1"),
        (Method::POST, "counters/cargo/increment", ""),
        (Method::PATCH, "sets/crew", r#"{"add":["ada"]}"#),
        (
            Method::POST,
            "topics/news/messages",
            r#"{"author":"Bo","body":"Hi"}"#,
        ),
    ];
    write_all(&home, &writes).await;
    export(&home, "", &file);
    let one = counts([1, 0, 0, 0]);
    let expected = json!({
        "contacts": counts([2, 0, 0, 0]), "counters": one, "files": one, "kv": one, "maps": one,
        "messages": one, "set_members": one,
    });
    assert_eq!(import_report(&ship, &file)["data"], expected);

    write_all(
        &ship,
        &[(Method::PATCH, "maps/order", r#"{"status":"late"}"#)],
    )
    .await;
    let writes = [
        (Method::PATCH, "contacts/ada", r#"{"title":"Cook"}"#),
        (Method::DELETE, "contacts/bo", ""),
        (Method::PUT, "kv/same", "1"),
        (Method::DELETE, "counters/cargo", ""),
        (Method::DELETE, "sets/crew", ""),
        (
            Method::PATCH,
            "maps/order",
            r#"{"status":"done","by":"Bo"}"#,
        ),
    ];
    write_all(&home, &writes).await;
    export(&home, "", &file);
    let path = file.to_str().expect("a path in UTF-8");
    let import_text = || stdout_text(&bundle(&["import", path, "--node", &ship.url()]));
    assert_eq!(
        import_text()
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" "),
        "Imported the bundle from home. DATA CREATED CHANGED DELETED NEW CONFLICTS \
         contacts 0 1 1 0 counters 0 0 1 0 maps 0 1 0 1 set members 0 0 1 0"
    );
    assert!(import_text().starts_with("Nothing new"));
}
