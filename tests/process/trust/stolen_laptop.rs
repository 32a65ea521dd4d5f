//! Runs the steps of "Lock out a stolen hub" in `docs/operations/lock-out.md`.

use std::{convert::Infallible, fs, sync::Arc};

use grapevine_model::{Bearer, Grant, GrantDraft};
use grapevine_node::{BUILT_FEATURES, store_hooks};
use grapevine_store::{Edit, Store, StoreOptions, WriteMode};
use grapevine_util::clock::SystemClock;
use serde_json::json;

use super::{Operator, assert_refused, until_logged};
use crate::support::{
    client::http_client,
    process::{NodeProcess, Start},
    program::{run, shell, stdout_of},
    responses::send,
    wait::{DEADLINE, until},
};

const PAGE: &str = include_str!("../../../docs/operations/lock-out.md");
const AUDIT: &str = r#""target":"audit""#;

/// Runs the commands of the runbook on `node`.
fn run_commands(operator: &Operator, node: &NodeProcess) {
    let section = PAGE.split("## Lock out a stolen hub").nth(1);
    let block = section.and_then(|section| section.split("```").nth(1));
    let script = block.and_then(|block| block.strip_prefix("sh\n"));
    let script = script.expect("the section has commands");
    let script = script.replace(
        "0123456789abcdef0123456789abcdef",
        &operator.token_id("till.token"),
    );
    let mut command = shell(&format!("set -e\n{script}"));
    command.env("GRAPEVINE_NODE", node.url());
    command.env("GRAPEVINE_TOKEN_FILE", "admin.token");
    stdout_of(&run(command.current_dir(operator.directory())));
}

/// Makes `token` an admin token in the directory of a stopped node, as a changed program can.
pub(super) async fn forge_admin(operator: &Operator, node: &str, token: &str) {
    let bearer = Bearer::parse(token.trim()).expect("a token");
    let grant = Grant::new(&bearer, GrantDraft::admin(""), 0).expect("a grant");
    let options = StoreOptions::new(operator.path(node), store_hooks(BUILT_FEATURES));
    let store = Store::open(options, Arc::new(SystemClock)).expect("the node has stopped");
    let put = move |edit: Edit<'_>| Ok::<_, Infallible>((vec![grant.put(edit.dot, edit.time)], ()));
    store
        .write(WriteMode::Queued, bearer.id().entity_id(), put)
        .await
        .expect("the store works");
    store.close().await;
}

/// Replaces the secret in one step, and waits as the runbook says.
async fn change_secret(operator: &Operator, nodes: [&NodeProcess; 2]) {
    let expected = [operator.fingerprint("new")];
    for node in nodes {
        operator.give_secrets(node.name(), &["new"]);
    }
    until("the fingerprints of both nodes", async || {
        let members = operator.members(nodes[0], "admin.token");
        let done = members.iter().filter(|member| {
            member["secret_fingerprints"] == json!(expected)
                && member["version"] == env!("CARGO_PKG_VERSION")
        });
        (done.count() == 2).then_some(()).ok_or(members)
    })
    .await;
    until("the end of the laptop's links", async || {
        let members = operator.members(nodes[0], "admin.token");
        let alive = members.iter().filter(|member| member["alive"] == true);
        let names: Vec<_> = alive.map(|member| &member["name"]).collect();
        (names == ["home", "office"])
            .then_some(())
            .ok_or(members.clone())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn the_runbook_locks_out_the_thief_and_tokens_that_arrive_later() {
    let operator = Operator::new(&["old", "new"]);
    stdout_of(&operator.run("token bootstrap --data home --out admin.token"));
    let home = operator.start("home", &["old"], &[]);
    let [office, ship, laptop] =
        ["office", "ship", "laptop"].map(|name| operator.start(name, &["old"], &[home.seed()]));
    operator.text(
        &home,
        "admin.token",
        "token new --role write --out till.token",
    );
    operator.text(
        &home,
        "admin.token",
        "token new --role add --out page.token",
    );
    operator.text(&home, "admin.token", "cluster wait --members 4");

    // The thief makes a token offline, and every node logs its arrival.
    let laptop = laptop.terminate();
    stdout_of(&operator.run("token new --role admin --data laptop --out thief.token"));
    // The thief also reads the token of a public web page.
    let serve = "serve --name thief --data thief --http 127.0.0.1:0 --peer 127.0.0.1:0 \
                 --cluster-secret-file old --first-token-file page.token";
    assert_refused(&operator.run(serve), "cannot be the first token");
    forge_admin(&operator, "laptop", &operator.read("page.token")).await;
    let laptop = NodeProcess::start(Start {
        seeds: vec![home.seed()],
        ..laptop.alone()
    });
    let id = operator.token_id("thief.token");
    for node in [&home, &office, &ship] {
        until_logged(node, &[AUDIT, "added", &id, "role admin"]).await;
        until_logged(node, &[AUDIT, "added", "members", "laptop"]).await;
    }
    // Another token of the thief is only on a member that is away.
    let ship = ship.terminate();
    stdout_of(&operator.run("token new --role admin --data ship --out late.token"));

    change_secret(&operator, [&home, &office]).await;
    assert!(operator.is_accepted(&office, "thief.token").await);
    let client = reqwest::Client::builder().no_proxy().build();
    let watch = client.expect("a client").get(home.url() + "/v1/watch");
    let watch = watch.bearer_auth(operator.read("thief.token").trim());
    let watch = watch.send().await.expect("the stream begins");
    assert_eq!(watch.status(), 200);
    run_commands(&operator, &home);
    let page = operator.token_id("page.token");
    for command in ["confirm", "revoke-all --keep"] {
        let refused = operator.run_on(&home, "new-admin.token", &format!("token {command} {page}"));
        assert_refused(&refused, "other rights");
        assert_refused(&refused, "role admin, for all data, expires never");
    }
    operator.text(&home, "till.token", "kv put afterwards private");
    let rest = tokio::time::timeout(DEADLINE, watch.text()).await;
    assert!(
        !rest
            .expect("the stream ends")
            .unwrap_or_default()
            .contains("afterwards")
    );

    operator.give_secrets("ship", &["new"]);
    let ship = NodeProcess::start(Start {
        seeds: vec![home.seed()],
        ..ship.alone()
    });
    operator.text(&home, "new-admin.token", "cluster wait --members 3 --live");
    let id = operator.token_id("late.token");
    until_logged(&home, &[AUDIT, "added", &id]).await;
    let listed = operator.text(&home, "new-admin.token", "token list");
    assert!(
        listed
            .lines()
            .any(|line| line.contains(&id) && line.contains("suspended"))
    );
    for node in [&home, &office, &ship] {
        for token in ["new-admin.token", "till.token"] {
            operator.until_accepted(node, token, true).await;
        }
        for token in ["admin.token", "thief.token", "late.token", "page.token"] {
            assert!(!operator.is_accepted(node, token).await, "{token}");
        }
    }
    let members = operator.members(&home, "new-admin.token");
    assert!(members.iter().all(|member| member["name"] != "laptop"));
    let stolen = operator.run_on(&laptop, "thief.token", "kv get afterwards");
    assert!(!stolen.status.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn another_node_audits_the_confirmation_of_a_token() {
    let operator = Operator::new(&["secret"]);
    stdout_of(&operator.run("token bootstrap --data home --out admin.token"));
    stdout_of(&operator.run("token new --role read --data home --out till.token"));
    let id = operator.token_id("till.token");
    let home = operator.start("home", &["secret"], &[]);
    let ship = operator.start("ship", &["secret"], &[home.seed()]);
    until_logged(&ship, &[AUDIT, "added", &id]).await;
    operator.text(&home, "admin.token", "token revoke-all --out new.token");
    operator.text(&home, "new.token", &format!("token confirm {id}"));
    until_logged(&ship, &[AUDIT, r#""outcome":"confirmed""#, &id]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_whose_secret_a_member_has_replaced_cannot_be_confirmed() {
    let operator = Operator::new(&["secret"]);
    stdout_of(&operator.run("token bootstrap --data home --out admin.token"));
    stdout_of(&operator.run("token new --role read --data home --out till.token"));
    let id = operator.token_id("till.token");
    let forged = operator.path("forged.token");
    fs::write(&forged, format!("gvt1.{id}.{}", "A".repeat(43))).expect("it can be written");
    forge_admin(&operator, "home", &operator.read("forged.token")).await;
    let home = operator.start("home", &["secret"], &[]);
    operator.until_accepted(&home, "forged.token", true).await;
    operator.text(&home, "admin.token", "token revoke-all --out new.token");
    let confirmed = operator.run_on(&home, "new.token", &format!("token confirm {id}"));
    assert_refused(&confirmed, "another secret");
    assert!(!operator.is_accepted(&home, "forged.token").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_not_confirmed_with_other_rights_than_it_has() {
    let operator = Operator::new(&["secret"]);
    stdout_of(&operator.run("token bootstrap --data home --out admin.token"));
    stdout_of(&operator.run("token new --role read --data home --out page.token"));
    let id = operator.token_id("page.token");
    let home = operator.start("home", &["secret"], &[]);
    operator.text(&home, "admin.token", "token revoke-all --out new.token");
    for (role, status) in [("add", 409), ("read", 200)] {
        let confirm = http_client().post(format!("{}/v1/tokens/{id}/confirm", home.url()));
        let confirm = confirm.bearer_auth(operator.read("new.token").trim());
        assert_eq!(
            send(confirm.json(&json!({"role": role}))).await.status(),
            status
        );
        assert_eq!(
            operator.is_accepted(&home, "page.token").await,
            status == 200
        );
    }
}
