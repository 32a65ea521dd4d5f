//! The commands that invite machines and lock leaves out.

use std::process::Output;

use grapevine_secret::{Invitation, JoinGrant, KeyPair};

use crate::support::{
    invitations::join,
    nodes::{TestCluster, TestNode, all_equal, close, sees_alive, url},
    program::{command_for, error_message, grapevine, report, run, stdout_of, text, text_of},
    wait::{eventually, until},
};

fn run_as(token: &str, node: &TestNode, line: &str) -> Output {
    let arguments: Vec<&str> = line.split(' ').collect();
    run(command_for(&[&url(node)], &arguments).env("GRAPEVINE_TOKEN", token.trim()))
}

#[track_caller]
fn assert_fails(output: &Output, reason: &str) {
    let message = error_message(output);
    assert!(
        !output.status.success() && message.contains(reason),
        "{message}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn one_command_locks_out_a_leaf_in_any_state() {
    let site = TestCluster::new();
    let hub = site.start("hub", &[]).secret().founder().await;
    let token = text_of(&url(&hub), &["token", "bootstrap"]);
    let admin = |line: &str| run_as(&token, &hub, line);
    let invite = |name: &str| {
        let output = admin(&format!("cluster invite --leaf {name}"));
        assert!(error_message(&output).contains("loopback"), "{output:?}");
        Invitation::parse(&stdout_of(&output)).expect("the output is only the string")
    };
    let lock_out = |name: &str| {
        let report = report(&admin(&format!("cluster forget {name} --revoke --json")));
        ["keys", "invitations", "tokens"].map(|field| report[field].as_u64().expect("a count"))
    };
    let mut config = site.config("shop", &[]);
    config.join = Some(invite("shop"));
    let early = stdout_of(&admin("token new --role read --leaf shop"));
    let shop = TestNode::start(config.clone()).await;
    sees_alive(&hub, &["hub", "shop"]).await;
    all_equal(&[&hub, &shop]).await;
    for (line, reason) in [
        ("cluster invite --leaf shop", "a live leaf has the name"),
        (
            "cluster invite --leaf --role admin",
            "cannot have the role admin",
        ),
        (
            "cluster invite --hub --seed https://a.example/",
            "only a leaf",
        ),
        ("cluster forget hub --revoke", "grapevine secret new"),
        ("cluster forget shpo --revoke", "no leaf with the name"),
        (
            "token new --role admin --leaf shop",
            "cannot have the role admin",
        ),
        ("token new --role read --leaf shpo", "invite it first"),
    ] {
        assert_fails(&admin(line), reason);
    }
    for line in [
        "cluster invite --leaf",
        "token new --role read",
        "token revoke-all",
    ] {
        assert_fails(&run_as(&token, &shop, line), "this node is a leaf");
    }
    assert!(!stdout_of(&admin("dump")).contains("shop"));

    // An ordinary eviction ends no key.
    shop.shutdown().await;
    let offline = [
        "token",
        "new",
        "--role",
        "admin",
        "--data",
        text(&config.data),
    ];
    assert_fails(&run(grapevine().args(offline)), "belongs to a leaf");
    let replica = eventually("an absent shop", async || {
        let mut members = hub.cluster().members().await.into_iter();
        Some(members.find(|member| member.leaf && !member.alive)?.replica)
    })
    .await;
    until("the eviction", || hub.cluster().forget(replica)).await;
    let shop = TestNode::start(config).await;
    sees_alive(&hub, &["hub", "shop"]).await;

    stdout_of(&run_as(&early, &hub, "kv list"));
    assert_eq!(lock_out("shop"), [1, 1, 2]);
    assert!(!run_as(&early, &hub, "kv list").status.success());
    // The shop was rejoining, so its new entry may have arrived after the first command.
    eventually("a cluster without the shop", async || {
        assert_eq!(lock_out("shop"), [0, 0, 0]);
        (hub.cluster().members().await.len() == 1).then_some(())
    })
    .await;

    // Neither of these leaves is on the member list.
    let joined = join(&invite("ship"), &KeyPair::random()).await;
    assert!(matches!(joined, Ok(JoinGrant::Leaf { .. })));
    assert_eq!(lock_out("ship"), [1, 1, 1]);
    invite("van");
    assert_eq!(lock_out("van"), [0, 1, 0]);
    let mislaid = invite("stall").reveal();
    stdout_of(&admin(&format!("cluster invitations revoke {}", *mislaid)));
    let list = stdout_of(&admin("cluster invitations"));
    assert!(
        list.contains("ship (revoked)") && !list.contains("open"),
        "{list}"
    );
    close(vec![shop, hub]).await;
}
