//! Commands and writes say what they will cost, and why they fail.

use serde_json::json;

use super::cluster::Cluster;
use crate::support::{
    program::{run, shell},
    wait::until,
};

/// With these flags, a response that waits for a replica ends the test.
const PATIENT: &str = "--write-concern all --write-concern-timeout-ms 60000";

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "needs the program `script`: use .ci/run")]
async fn commands_that_cannot_be_undone_ask_on_a_terminal_and_fewer_copies_need_yes() {
    let cluster = Cluster::unsharded(&["--zone a", "--zone a", ""]).await;
    for command in [
        "rebalance --replication-factor 3",
        "forget n2",
        "voters set n0 --anew",
    ] {
        let command = format!(
            "grapevine cluster {command} --node {}",
            cluster.nodes[&0].url()
        );
        let output = run(&mut shell(&format!(
            "echo no | script -qec '{command}' /dev/null"
        )));
        let screen = String::from_utf8_lossy(&output.stdout);
        assert!(
            screen.contains("Type yes") && screen.contains("nothing has changed"),
            "{output:?}"
        );
    }
    let plan = cluster.run("cluster rebalance --replication-factor 3");
    assert!(plan.contains("warning: n2 has no zone"), "{plan}");
    let layout = cluster.run("cluster layout");
    assert!(
        layout.contains("253 partitions have two copies in one zone"),
        "{layout}"
    );
    cluster.assert_refused(
        0,
        "cluster rebalance --replication-factor 1",
        "deletes 2 of the 3 copies",
    );
    assert!(cluster.json("cluster locate k1")["replicas"][2].is_object());
    cluster.run("cluster rebalance --replication-factor 1 --yes");
    assert!(cluster.json("cluster locate k1")["replicas"][1].is_null());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_does_not_wait_for_replicas_that_are_down() {
    let mut cluster = Cluster::unsharded(&[PATIENT, ""]).await;
    let put = async |cluster: &Cluster, concern, value: u8| {
        let began = std::time::Instant::now();
        let response = cluster
            .write("PUT", "/v1/kv/k", concern, &json!(value))
            .await;
        assert!(began.elapsed().as_secs() < 30);
        (
            response,
            cluster.client(0).get("/v1/kv/k").await.expect("a value") == value,
        )
    };
    let down = cluster.kill(1).await;
    assert!(matches!(put(&cluster, "2", 1).await, ((504, _), true)));
    cluster.restart(1, down);
    cluster.until_all_ready().await;
    cluster.run("cluster rebalance --replication-factor 2");
    // A node counts its data at its start.
    until("the sizes", async || {
        let layout = cluster.json("cluster layout");
        let sizes = [
            &layout["members"][1]["bytes"],
            &layout["largest"][4]["bytes"],
        ];
        sizes
            .iter()
            .all(|size| size.as_u64() > Some(0))
            .then_some(())
            .ok_or(layout.to_string())
    })
    .await;
    cluster.kill(1).await;
    assert!(cluster.run("cluster locate k").contains("down"));
    assert!(matches!(put(&cluster, "", 2).await, ((504, _), true)));
    let ((status, body), is_written) = put(&cluster, "2", 3).await;
    assert_eq!((status, is_written), (503, false));
    assert!(
        body.contains("n1 (down)") && body.contains("this attempt wrote nothing"),
        "{body}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_put_of_a_contact_waits_as_a_hint_and_removes_no_field() {
    let mut cluster = Cluster::start(&["--weight 0", ""], 1).await;
    let paths =
        [1, 2, 3].map(|number| format!("/v1/contacts/01974c2e-8a00-7000-8000-00000000000{number}"));
    let [stored, deleted, _new] = &paths;
    let phones = json!([{"number": "+1 202 555 0100"}]);
    for path in [stored, deleted] {
        let ada = json!({"name": "Ada", "title": "Countess", "note": "stays", "phones": phones});
        assert_eq!(cluster.write("PUT", path, "1", &ada).await.0, 201);
    }
    assert_eq!(
        cluster.write("DELETE", deleted, "1", &json!({})).await.0,
        204
    );
    let down = cluster.kill(1).await;
    for path in &paths {
        let ada =
            json!({"name": "Ada", "title": "Analyst", "phones": phones, "groups": ["friends"]});
        assert_eq!(cluster.write("PUT", path, "any", &ada).await.0, 202);
    }
    let (status, body) = cluster.write("DELETE", stored, "any", &json!({})).await;
    assert!(
        status == 503 && body.contains("cannot wait as a hint, because"),
        "{body}"
    );
    cluster.restart(1, down);
    let client = cluster.client(0);
    until("the delivery", async || {
        let hints = client
            .whole_list("/v1/cluster/hints")
            .await
            .expect("a list");
        hints.is_empty().then_some(()).ok_or(hints)
    })
    .await;
    for path in &paths {
        let contact = client.get(path).await.expect("the contact exists");
        assert!(
            contact["title"] == "Analyst" && contact["groups"] == json!(["friends"]),
            "{contact}"
        );
        assert_eq!(
            contact["phones"].as_array().map(Vec::len),
            Some(1),
            "{contact}"
        );
        assert_eq!(contact["note"] == "stays", path == stored, "{contact}");
    }
    let conflicts = client.whole_list("/v1/conflicts").await.expect("a list");
    assert!(
        conflicts.len() == 1 && conflicts[0].to_string().contains("Countess"),
        "{conflicts:?}"
    );
}
