//! Bundles and backups are sealed with the cluster secret.

use std::fs;

use super::{Operator, assert_refused, until_logged};
use crate::support::{
    process::NodeProcess,
    program::{error_message, stdout_of},
    wait::until,
};

const VALUE: &str = "confidential-cargo";

/// Starts a node with one key and the admin token `NAME.token`, and exports it to `NAME.bundle`.
fn exported(operator: &Operator, name: &str, secrets: &[&str]) -> NodeProcess {
    stdout_of(&operator.run(&format!("token bootstrap --data {name} --out {name}.token")));
    let mut start = operator.node(name, secrets, &[]);
    if secrets.is_empty() {
        start.more.push("--insecure".into());
    }
    let node = NodeProcess::start(start);
    let token = format!("{name}.token");
    operator.text(&node, &token, &format!("kv put {name} {VALUE}"));
    operator.text(&node, &token, &format!("bundle export -o {name}.bundle"));
    node
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_foreign_or_unsealed_file_is_refused_and_a_flag_takes_only_its_data() {
    let operator = Operator::new(&["ours", "theirs"]);
    let home = exported(&operator, "home", &["ours"]);
    let run = |line: &str| operator.run_on(&home, "home.token", line);
    let theirs = operator.fingerprint("theirs");
    for (name, secrets, reason, flags) in [
        (
            "foreign",
            &["theirs"][..],
            &theirs[..],
            "--foreign --secret-file theirs",
        ),
        ("unsealed", &[], "not sealed", "--foreign"),
        ("older", &["theirs"], &theirs, "--secret-file theirs"),
    ] {
        drop(exported(&operator, name, secrets));
        assert_refused(&run(&format!("bundle import {name}.bundle")), reason);
        assert_refused(&run(&format!("recover {name}.bundle")), reason);
        let restore = format!("restore {name}.bundle --data never --secret-file ours");
        assert_refused(&operator.run(&restore), reason);
        assert!(!operator.path("never").exists());
        assert!(!run(&format!("kv get {name}")).status.success());

        stdout_of(&run(&format!("bundle import {name}.bundle {flags}")));
        assert_eq!(stdout_of(&run(&format!("kv get {name}"))).trim(), VALUE);
        assert!(!operator.is_accepted(&home, &format!("{name}.token")).await);
        assert_eq!(operator.members(&home, "home.token").len(), 1, "{name}");
    }
    stdout_of(&run("kv put unsealed ours"));
    stdout_of(&run("bundle import unsealed.bundle --foreign"));
    assert_eq!(stdout_of(&run("kv get unsealed")).trim(), "ours");
    let restore = "restore unsealed.bundle --data later";
    assert_refused(&operator.run(restore), "tokens but no seal");
    assert!(!operator.path("later").exists());
    stdout_of(&operator.run(&format!("{restore} --insecure")));
}

#[tokio::test(flavor = "multi_thread")]
async fn either_current_secret_opens_a_bundle_and_its_tokens_are_audited() {
    let operator = Operator::new(&["old", "new"]);
    let home = exported(&operator, "home", &["new", "old"]);
    for (name, secret) in [("ship", "old"), ("boat", "new")] {
        drop(exported(&operator, name, &[secret]));
        operator.text(&home, "home.token", &format!("bundle import {name}.bundle"));
        let token = format!("{name}.token");
        assert!(operator.is_accepted(&home, &token).await);
        let id = operator.token_id(&token);
        until_logged(&home, &[r#""target":"audit""#, "added", &id]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_encrypted_and_needs_its_secret_also_after_a_change() {
    let operator = Operator::new(&["old", "new"]);
    let home = exported(&operator, "home", &["old"]);
    let run = |line: &str| operator.run_on(&home, "home.token", line);
    let old = operator.fingerprint("old");
    let output = run("backup -o backup");
    assert!(stdout_of(&output).contains(&format!("sealed_with: {old}")));
    let note = format!("you need the cluster secret {old} to restore");
    assert!(error_message(&output).contains(&note));
    for file in ["backup", "home.bundle"] {
        let bytes = fs::read(operator.path(file)).expect("the file exists");
        assert!(!String::from_utf8_lossy(&bytes).contains(VALUE), "{file}");
    }
    stdout_of(&run("kv delete home"));
    assert!(stdout_of(&run("recover backup")).contains("recovered: 1"));

    operator.give_secrets("home", &["new"]);
    let new = serde_json::json!([operator.fingerprint("new")]);
    until("the new secret", async || {
        let members = operator.members(&home, "home.token");
        (members[0]["secret_fingerprints"] == new)
            .then_some(())
            .ok_or(members)
    })
    .await;
    stdout_of(&run("kv delete home"));
    assert_refused(&run("recover backup"), &old);
    assert!(stdout_of(&run("recover backup --secret-file old")).contains("recovered: 1"));

    drop(home);
    assert_refused(&operator.run("restore backup --data again"), &old);
    stdout_of(&operator.run("restore backup --data again --secret-file old"));
    let again = operator.start("again", &["new"], &[]);
    let value = operator.text(&again, "home.token", "kv get home");
    assert_eq!(value.trim(), VALUE);
}
