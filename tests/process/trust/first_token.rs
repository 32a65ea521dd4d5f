//! The setting `first_token_file`.

use std::fs;

use reqwest::Method;

use super::{Operator, assert_refused};
use crate::support::{
    client::NodeClient,
    process::{NodeProcess, Start},
    program::{error_message, stdout_of},
    wait::until,
};

fn pod(operator: &Operator, name: &str, seeds: &[String]) -> NodeProcess {
    let mut start = operator.node(name, &["secret"], seeds);
    let file = operator.path("first.token");
    start
        .more
        .extend(["--first-token-file".into(), file.into()]);
    NodeProcess::start(start)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_first_token_comes_back_neither_by_a_restart_nor_by_an_empty_disk() {
    let operator = Operator::new(&["secret"]);
    stdout_of(&operator.run("token generate --out first.token"));
    let one = pod(&operator, "one", &[]);
    assert!(operator.is_accepted(&one, "first.token").await);
    operator.text(
        &one,
        "first.token",
        "token new --role admin --out admin.token",
    );
    let revoke = format!("token revoke {}", operator.token_id("first.token"));
    operator.text(&one, "admin.token", &revoke);
    let one = NodeProcess::start(one.terminate().alone());
    assert!(!operator.is_accepted(&one, "first.token").await);

    // A new node does not accept the token while its cluster is silent.
    one.signal("STOP");
    let two = pod(&operator, "two", &[one.seed()]);
    let client = NodeClient::new(two.url());
    until("the reason why the node is not ready", async || {
        let response = client.send(Method::GET, "/readyz", None).await;
        let text = response.expect("a response").text().await.expect("a text");
        text.contains("not met its cluster")
            .then_some(())
            .ok_or(text)
    })
    .await;
    assert!(!operator.is_accepted(&two, "first.token").await);
    let anonymous = client.send(Method::GET, "/v1/kv", None).await;
    assert_eq!(anonymous.expect("a response").status(), 401);
    one.signal("CONT");

    // A node without seeds adds the token again, later than the revocation.
    let three = pod(&operator, "three", &[]);
    assert!(operator.is_accepted(&three, "first.token").await);
    let three = NodeProcess::start(Start {
        seeds: vec![one.seed()],
        ..three.terminate().alone()
    });
    operator.text(&one, "admin.token", "cluster wait --members 3");
    for node in [&one, &two, &three] {
        operator.until_accepted(node, "admin.token", true).await;
        assert!(!operator.is_accepted(node, "first.token").await);
    }
}

#[test]
fn a_node_does_not_start_with_an_unusable_first_token_and_does_not_show_it() {
    let operator = Operator::new(&["secret"]);
    let token = stdout_of(&operator.run("token generate"));
    fs::write(operator.path("whole"), &token).expect("the file can be written");
    fs::write(operator.path("half"), &token[..40]).expect("the file can be written");
    let serve = "serve --name one --data one --http 127.0.0.1:0 --peer [127.0.0.1]:0";
    for (flags, reason) in [
        ("half --cluster-secret-file secret", "token generate"),
        ("missing --cluster-secret-file secret", "missing"),
        ("whole", "cluster secret"),
        (token.trim(), "path of a file"),
    ] {
        let output = operator.run(&format!("{serve} --first-token-file {flags}"));
        assert_refused(&output, reason);
        assert!(!error_message(&output).contains(&token[22..40]));
    }
}
