use std::time::Duration;

use grapevine_cluster::{
    Alarms, BlockCause, BlockedBy, Divergence, GcProgress, Health, MemberStatus, Route,
    TransferStatus,
};
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{FeatureSet, PartitionId};
use serde_json::json;

use crate::support::{
    nodes::TestNode,
    responses::{expect, expect_problem, send},
};

fn member(name: &str, agrees: bool) -> MemberStatus {
    MemberStatus {
        name: name.to_owned(),
        replica: ReplicaId::from_bytes([7; 16]),
        http: "127.0.0.1:1".to_owned(),
        peer: "127.0.0.1:2".to_owned(),
        version: "1.2.3".to_owned(),
        features: FeatureSet::ALL,
        secret_fingerprints: vec!["8447fcd5".to_owned()],
        leaf: false,
        ephemeral: false,
        alive: true,
        agrees,
        lag: (!agrees).then_some(3),
        last_heard: agrees.then_some(Duration::from_millis(40)),
        clock_offset_ms: agrees.then_some(-12),
        condition: None,
        route: Route::Direct,
        transfer: TransferStatus::default(),
    }
}

fn set_members(server: &TestNode, members: Vec<MemberStatus>) {
    *server
        .view
        .members
        .lock()
        .expect("no holder of the lock panics") = members;
}

#[tokio::test]
async fn the_cluster_has_the_promised_shape() {
    let server = TestNode::start_api().await;
    let beta = MemberStatus {
        route: Route::Relayed(vec!["home".to_owned(), "port".to_owned()]),
        transfer: TransferStatus {
            bytes_in: 10,
            bytes_out: 20,
            missing: Some(30),
            remaining: Some(Duration::from_secs(4)),
            stalled: true,
            lacks_copy: false,
            behind: Some(Duration::from_secs(200)),
        },
        ..member("beta", false)
    };
    set_members(&server, vec![member("alpha", true), beta]);
    let cluster = expect(server.get("/v1/cluster").await, 200).await;
    assert_eq!(cluster["node"]["name"], "alpha");
    assert_eq!(cluster["node"]["uptime_ms"], 1_500);
    let alpha = json!({
        "name": "alpha", "replica": "07070707-0707-0707-0707-070707070707", "http": "127.0.0.1:1",
        "peer": "127.0.0.1:2", "alive": true, "agrees": true, "lag": null, "last_heard_ms": 40,
        "clock_offset_ms": -12, "route": "direct", "via": [], "received_bytes": 0, "sent_bytes": 0,
        "missing": null, "remaining_ms": null, "stalled": false, "condition": null,
        "leaf": false, "scope": null, "ephemeral": false, "absence": null, "behind_ms": null,
        "version": "1.2.3", "missing_features": [], "secret_fingerprints": ["8447fcd5"],
    });
    assert_eq!(cluster["members"][0], alpha);
    let beta = json!({
        "name": "beta", "replica": "07070707-0707-0707-0707-070707070707", "http": "127.0.0.1:1",
        "peer": "127.0.0.1:2", "alive": true, "agrees": false, "lag": 3, "last_heard_ms": null,
        "clock_offset_ms": null, "route": "relayed", "via": ["home", "port"], "received_bytes": 10,
        "sent_bytes": 20, "missing": 30, "remaining_ms": 4_000, "stalled": true, "condition": null,
        "leaf": false, "scope": null, "ephemeral": false, "absence": null, "behind_ms": 200_000,
        "version": "1.2.3", "missing_features": [], "secret_fingerprints": ["8447fcd5"],
    });
    assert_eq!(cluster["members"][1], beta);
}

#[tokio::test]
async fn convergence_names_the_members_that_do_not_agree() {
    let server = TestNode::start_api().await;
    set_members(&server, vec![member("alpha", true)]);
    let agreed = expect(server.get("/v1/cluster/convergence").await, 200).await;
    assert_eq!(
        agreed,
        json!({"converged": true, "uncompared": [], "absent": []})
    );
    set_members(&server, vec![member("alpha", true), member("beta", false)]);
    let problem = server.get("/v1/cluster/convergence?wait=500ms").await;
    let problem = expect_problem(problem, 504, None).await;
    assert_eq!(problem["disagreeing"][0]["name"], "beta");
    assert!(
        problem["detail"]
            .as_str()
            .expect("a detail")
            .contains("beta")
    );
    for wait in [
        "61s",
        "2m",
        "61",
        "-1s",
        "soon",
        "",
        "s",
        "1h",
        "99999999999999999999s",
        "18446744073709551615m",
    ] {
        let response = server
            .get(&format!("/v1/cluster/convergence?wait={wait}"))
            .await;
        expect_problem(response, 400, Some("wait")).await;
    }
    expect(server.get("/v1/cluster/convergence?wait=0s").await, 504).await;
}

#[tokio::test]
async fn convergence_names_the_members_that_could_not_be_compared() {
    let server = TestNode::start_api().await;
    // Its last report agreed, but it may have written since.
    let away = MemberStatus {
        alive: false,
        ..member("ship", true)
    };
    set_members(&server, vec![member("alpha", true), away]);
    let problem = server.get("/v1/cluster/convergence?wait=200ms").await;
    let problem = expect_problem(problem, 504, None).await;
    assert_eq!(problem["converged"], false);
    assert_eq!(problem["uncompared"][0]["name"], "ship");
    assert_eq!(problem["disagreeing"], json!([]));
    let live = expect(server.get("/v1/cluster/convergence?live=true").await, 200).await;
    assert_eq!(live["uncompared"][0]["name"], "ship");
    let invalid = server.get("/v1/cluster/convergence?live=yes").await;
    expect_problem(invalid, 400, Some("live")).await;

    let come_back = async {
        server.wait_for_requests(1).await;
        set_members(&server, vec![member("alpha", true), member("ship", true)]);
    };
    let (waited, ()) = tokio::join!(server.get("/v1/cluster/convergence?wait=30s"), come_back);
    assert_eq!(expect(waited, 200).await["uncompared"], json!([]));
}

#[tokio::test]
async fn the_cluster_status_names_who_blocks_garbage_collection_and_what_differs() {
    let server = TestNode::start_api().await;
    let calm = expect(server.get("/v1/cluster").await, 200).await;
    let nothing = json!({"partitions_collected": 0, "garbage": 0, "remembered": 0, "remembered_bytes": 0, "blocked_by": []});
    assert_eq!(calm["collection"], nothing);
    assert_eq!(calm["divergences"], json!([]));
    let beta = member("beta", true);
    let replica = beta.replica;
    set_members(&server, vec![beta]);
    *server
        .view
        .health
        .lock()
        .expect("no holder of the lock panics") = Health {
        collection: GcProgress {
            partitions_collected: 3,
            garbage: 12,
            remembered: 34,
            remembered_bytes: 5_600,
            blocked_by: vec![BlockedBy {
                replica,
                why: BlockCause::Silent,
                blocked_ms: 60_000,
            }],
        },
        divergences: vec![Divergence {
            peer: replica,
            partition: PartitionId::new(9),
            lasted_ms: 2_000,
        }],
        alarms: Alarms {
            damaged: 1,
            divergences: 2,
            clashes: 3,
        },
    };
    let cluster = expect(server.get("/v1/cluster").await, 200).await;
    let replica = replica.to_string();
    let blocker =
        json!({"name": "beta", "replica": replica, "why": "silent", "blocked_ms": 60_000});
    assert_eq!(
        cluster["collection"],
        json!({"partitions_collected": 3, "garbage": 12, "remembered": 34, "remembered_bytes": 5_600, "blocked_by": [blocker]})
    );
    let divergence =
        json!({"name": "beta", "replica": replica, "partition": 9, "lasted_ms": 2_000});
    assert_eq!(cluster["divergences"], json!([divergence]));
    let alarms = json!({"damaged": 1, "divergences": 2, "clashes": 3});
    assert_eq!(cluster["alarms"], alarms);
}

#[tokio::test]
async fn an_absent_member_can_be_removed_and_a_live_one_cannot() {
    let server = TestNode::start_api().await;
    set_members(&server, vec![member("beta", true)]);
    let path = "/v1/cluster/members/07070707-0707-0707-0707-070707070707";
    expect_problem(server.delete(path).await, 409, None).await;
    let dead = MemberStatus {
        alive: false,
        ..member("beta", false)
    };
    set_members(&server, vec![dead]);
    expect(server.delete(path).await, 204).await;
    expect_problem(server.delete(path).await, 404, None).await;
    let nobody = server.delete("/v1/cluster/members/beta").await;
    expect_problem(nobody, 400, Some("id")).await;
}

#[tokio::test]
async fn health_is_reported() {
    let server = TestNode::start_api().await;
    let pong = server.get("/ping").await;
    assert_eq!(pong.text().await.expect("text"), "pong");
    let live = expect(server.get("/healthz").await, 200).await;
    assert_eq!(live["status"], "ok");
    assert_eq!(
        live["checks"],
        json!({"store": {"ok": true, "reason": null}})
    );
    let ready = expect(server.get("/readyz").await, 200).await;
    assert_eq!(ready["status"], "ready");
    for check in [
        "draining",
        "leaving",
        "reads",
        "writes",
        "caught_up",
        "link",
        "clock",
    ] {
        assert_eq!(ready["checks"][check], json!({"ok": true, "reason": null}));
    }
    let head = send(server.request("HEAD", "/healthz")).await;
    assert_eq!(head.status().as_u16(), 200);
}
