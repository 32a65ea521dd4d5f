//! Fenced keys while the voters are gone: what a holder can still do, and what an admin can.

use serde_json::json;

use super::{Operator, assert_refused, until_logged};
use crate::support::{
    client::http_client,
    process::NodeProcess,
    responses::{expect, send},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_verified_token_survives_a_restart_and_an_admin_unbinds_without_voters() {
    let operator = Operator::new(&[]);
    let home = operator.start("home", &[], &[]);
    let voter = operator.start("voter", &[], &[home.seed()]);
    operator.text(&home, "", "cluster wait --members 2");
    operator.text(&home, "", "cluster voters set voter");
    let acquire = http_client().post(home.url() + "/v1/leases/job/acquire");
    let acquired = send(acquire.json(&json!({"holder": "worker", "ttl": 600}))).await;
    let token = &expect(acquired, 200).await["token"];
    let put = |value| format!("kv put state {value} --lease job --fencing-token {token}");
    operator.text(&home, "", &put("one"));

    voter.kill_nine();
    let home = NodeProcess::start(home.kill_nine().alone());
    operator.text(&home, "", &put("two"));
    let plan = operator.text(&home, "", "lease unbind --prefix st --dry-run");
    assert!(
        plan.contains("state") && plan.contains("would be unbound: 1"),
        "{plan}"
    );
    assert_refused(
        &operator.run_on(&home, "", "kv put state three"),
        "lease unbind",
    );

    let reset = operator.run_on(&home, "", "lease unbind --reset job");
    assert!(
        String::from_utf8_lossy(&reset.stderr).contains("can be lower"),
        "{reset:?}"
    );
    until_logged(
        &home,
        &["audit", "leases reset", "job", r#""outcome":"done""#],
    )
    .await;
    assert_eq!(operator.text(&home, "", "kv get state"), "two");
    operator.text(&home, "", "kv put state three");
    operator.text(&home, "", "counter purge visits");
    until_logged(&home, &["audit", "counters purge", "visits"]).await;
}
