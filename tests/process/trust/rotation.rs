//! One command changes the cluster secret on all hubs.

#[cfg(unix)]
use std::os::unix::fs::{PermissionsExt as _, symlink};
#[cfg(windows)]
use std::os::windows::fs::symlink_file as symlink;
use std::{
    fs::{self, File},
    process::Stdio,
};

use grapevine_secret::Secrets;
use reqwest::Method;
use serde_json::{Value, json};

use super::{Operator, assert_refused, until_logged};
use crate::support::{
    client::NodeClient,
    cluster::{all_agree, all_see_all},
    process::{NodeProcess, wait},
    program::{command_for, stdout_of},
    wait::until,
};

const PATH: &str = "/v1/cluster/secret/rotate";

async fn until_agreed(nodes: &[&NodeProcess]) {
    let clients: Vec<_> = nodes
        .iter()
        .map(|node| NodeClient::new(node.url()))
        .collect();
    all_see_all(&clients).await;
    all_agree(&clients).await;
}

/// Asks `node` for rounds until the progress is as expected.
async fn rotate_until(node: &NodeProcess, old: &str, is_expected: fn(&Value) -> bool) -> Value {
    let client = NodeClient::new(node.url());
    until("the progress of the rotation", async || {
        match client
            .json(Method::POST, PATH, Some(json!({ "old": old })))
            .await
        {
            Ok(progress) if is_expected(&progress) => Ok(progress),
            other => Err(format!("{other:?}")),
        }
    })
    .await
}

fn permissions(operator: &Operator, file: &str) -> fs::Permissions {
    let metadata = operator.path(file).metadata();
    metadata.expect("the file exists").permissions()
}

/// Windows has only the owner's right to write.
fn set_mode(operator: &Operator, file: &str, mode: u32) {
    let mut permissions = permissions(operator, file);
    #[cfg(unix)]
    permissions.set_mode(mode);
    #[cfg(windows)]
    permissions.set_readonly(mode & 0o200 == 0);
    fs::set_permissions(operator.path(file), permissions).expect("the file is ours");
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_rotation_waits_for_a_crashed_hub_and_the_old_secret_then_only_opens_backups() {
    let operator = Operator::new(&["old"]);
    let old = operator.fingerprint("old");
    let ann = operator.start("ann", &["old"], &[]);
    let bob = operator.start("bob", &["old"], &[ann.seed()]);
    let mut start = operator.node("cat", &[], &[ann.seed()]);
    symlink("ann.secret", operator.path("link")).expect("a link can be made");
    start.more = vec!["--cluster-secret-file".into(), operator.path("link").into()];
    let cat = NodeProcess::start(start);
    until_agreed(&[&ann, &bob, &cat]).await;
    operator.text(&ann, "", "kv put cargo tea");
    operator.text(&ann, "", "backup -o backup");
    operator.text(&ann, "", "kv delete cargo");
    operator.text(&ann, "", r#"map put order {"item":"tea"}"#);
    let client = NodeClient::new(ann.url());
    let order = client.get("/v1/maps").await.expect("the map exists");

    set_mode(&operator, "bob.secret", 0o400);
    let refused = operator.run_on(&ann, "", "secret rotate");
    assert_refused(&refused, "The hub bob cannot change its secret");
    assert_eq!(operator.read("ann.secret"), operator.read("old"));
    set_mode(&operator, "bob.secret", 0o640);

    rotate_until(&bob, &old, |progress| progress["new"].is_string()).await;
    let mut start = bob.kill_nine();
    let mut command = command_for(&[&cat.url()], &["secret", "rotate"])
        .stdout(Stdio::null())
        .stderr(File::create(operator.path("progress")).expect("a file can be made"))
        .spawn()
        .expect("the program starts");
    until("the name of the missing hub", async || {
        let progress = operator.read("progress");
        progress
            .contains("waiting for the hub bob")
            .then_some(())
            .ok_or(progress)
    })
    .await;
    start.http = "127.0.0.1:0".to_owned();
    start.peer = "127.0.0.1:0".to_owned();
    let bob = NodeProcess::start(start);
    assert!(
        wait(&mut command).success(),
        "{}",
        operator.read("progress")
    );
    assert!(operator.read("progress").contains("round 3 of 3"));

    let file = operator.read("bob.secret");
    let (new, retired) = file.split_once('\n').expect("there are two lines");
    assert_eq!(retired, format!("retired:{}", operator.read("old")));
    assert_eq!(operator.read("ann.secret"), file);
    assert!(operator.path("link").is_symlink());
    #[cfg(unix)]
    assert_eq!(permissions(&operator, "bob.secret").mode() & 0o777, 0o640);
    for output in [
        ann.logged(),
        bob.logged(),
        cat.logged(),
        operator.read("progress"),
    ] {
        assert!(!output.contains(&new[10..30]));
    }

    until_agreed(&[&ann, &bob, &cat]).await;
    let later = client.get("/v1/maps").await.expect("the map exists");
    assert!(order["items"][0]["version"].is_string());
    assert_eq!(later["items"][0]["version"], order["items"][0]["version"]);
    assert_refused(&operator.run_on(&ann, "", "bundle import backup"), &old);
    assert!(
        operator
            .text(&ann, "", "recover backup")
            .contains("recovered: 1")
    );
    stdout_of(&operator.run("restore backup --data again --secret-file bob.secret"));
    let stranger = operator.start("stranger", &["old"], &[ann.seed()]);
    until_logged(&stranger, &["another cluster secret"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_admins_who_began_with_different_secrets_end_with_the_same() {
    let operator = Operator::new(&["old"]);
    let old = operator.fingerprint("old");
    fs::write(
        operator.path("retired"),
        format!("retired:{}", operator.read("old")),
    )
    .expect("the file can be written");
    let mut candidates = ["one", "other"];
    for name in candidates {
        stdout_of(&operator.run(&format!("secret new --after old --out {name}")));
    }
    candidates.sort_by_key(|name| operator.fingerprint(name));
    let [winner, loser] = candidates;
    let ann = operator.start("ann", &["old", winner, "retired"], &[]);
    let bob = operator.start("bob", &["old", loser, "retired"], &[ann.seed()]);
    until_agreed(&[&ann, &bob]).await;

    rotate_until(&bob, &old, |progress| progress["completed_rounds"] != 0).await;
    let is_complete: fn(&Value) -> bool = |progress| progress["completed_rounds"] == 3;
    tokio::join!(
        rotate_until(&ann, &old, is_complete),
        rotate_until(&bob, &old, is_complete)
    );
    // A repeated request begins no further change.
    let progress = rotate_until(&ann, &old, is_complete).await;
    assert_eq!(progress["new"], operator.fingerprint(winner));
    let expected = operator.read(winner) + &operator.read("retired");
    assert_eq!(operator.read("ann.secret"), expected);
    assert_eq!(operator.read("bob.secret"), expected);
    let hub_key = |text: &str| {
        Secrets::parse(text).expect("it is valid").keys("")[0]
            .hub
            .public()
    };
    assert_eq!(hub_key(&expected), hub_key(&operator.read("old")));
}
