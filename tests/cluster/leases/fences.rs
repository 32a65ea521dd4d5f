//! Fenced writes across a network partition: only tokens of the voters bind keys, the later holder
//! wins, and an admin wins over all of them.

use grapevine_crdt::raw::Fence;
use reqwest::RequestBuilder;
use serde_json::{Value, json};

use super::sites::{Response, Site, Sites};

const MAX_TOKEN: u64 = (1 << 53) - 1;

async fn status(request: RequestBuilder) -> u16 {
    Response::fetch(request).await.status
}

async fn accepted(request: RequestBuilder) -> Value {
    Response::fetch(request).await.assert_success().body
}

/// Returns the JSON at `path`; null if there is none.
async fn read(node: &Site, path: &str) -> Value {
    let response = Response::fetch(node.request("GET", path)).await;
    if response.status == 404 {
        Value::Null
    } else {
        response.body
    }
}

async fn unbind(node: &Site, body: Value) -> Value {
    accepted(node.request("POST", "/v1/unbind").json(&body)).await
}

/// Ends the lease `job`, and returns the token of its next holder.
async fn next_holder(node: &Site, token: u64) -> u64 {
    accepted(node.lease("job/release", &json!({ "token": token }))).await;
    node.acquire("job", 600, 0).await.token()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_holder_changes_nothing_that_a_later_one_wrote_beyond_a_network_partition() {
    let sites = Sites::start(2, 1).await;
    let ann = &sites.nodes[0];
    let bob = &sites.nodes[1];
    let patch =
        |at: &Site, token, fields: Value| at.under(token, "PATCH", "/v1/maps/job").json(&fields);
    let put = |at: &Site, token, path: &str| at.under(token, "PUT", path).json(&token);
    let first = ann.acquire("job", 600, 0).await.token();
    for path in ["/v1/kv/state", "/v1/kv/done"] {
        accepted(put(ann, first, path)).await;
    }
    accepted(patch(ann, first, json!({"page": 1, "of": 9}))).await;
    let second = next_holder(ann, first).await;
    sites.settle().await;

    sites.cut(&[0], &[1]);
    tokio::join!(
        accepted(put(ann, second, "/v1/kv/state")),
        accepted(put(ann, second, "/v1/kv/new")),
        accepted(ann.under(second, "DELETE", "/v1/kv/done")),
        accepted(ann.under(second, "DELETE", "/v1/kv/never")),
        accepted(ann.under(second, "DELETE", "/v1/maps/never")),
        accepted(patch(ann, second, json!({"page": 2}))),
    );
    // The first holder was paused. It wakes up where nobody knows of the second one.
    let (unverified, ..) = tokio::join!(
        status(put(bob, second, "/v1/kv/untouched")),
        accepted(put(bob, first, "/v1/kv/state")),
        accepted(put(bob, first, "/v1/kv/done")),
        accepted(put(bob, first, "/v1/kv/never")),
        accepted(patch(
            bob,
            first,
            json!({"page": 7, "of": null, "late": true})
        )),
        accepted(
            bob.under(first, "PATCH", "/v1/maps/never")
                .json(&json!({"late": true}))
        ),
        accepted(bob.request("PUT", "/v1/kv/new").body("0")),
    );
    assert_eq!(unverified, 503, "the node cannot ask the voters");

    sites.heal();
    sites.settle().await;
    for node in [ann, bob] {
        for path in ["/v1/kv/state", "/v1/kv/new"] {
            assert_eq!(read(node, path).await, second, "{path}");
        }
        for path in [
            "/v1/kv/done",
            "/v1/kv/never",
            "/v1/maps/never",
            "/v1/kv/untouched",
        ] {
            assert_eq!(read(node, path).await, Value::Null, "{path}");
        }
        assert_eq!(
            read(node, "/v1/maps/job").await,
            json!({"page": 2, "of": 9})
        );
        for path in ["/v1/kv/state", "/v1/kv/done", "/v1/kv/untouched"] {
            assert_eq!(status(put(node, first, path)).await, 409, "{path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invented_token_binds_no_key_and_moves_no_counter() {
    let sites = Sites::start(1, 0).await;
    let node = &sites.nodes[0];
    let put = |token| status(node.under(token, "PUT", "/v1/kv/config"));
    let writes =
        json!({"writes": [{"collection": "kv", "op": "put", "key": "config", "text": "8"}]});
    let batch = |token| node.under(token, "POST", "/v1/batch").json(&writes);
    assert_eq!([put(MAX_TOKEN).await, status(batch(7)).await], [503; 2]);

    node.set_voters(&["n0"], false).await.assert_success();
    let own = node.acquire("job", 600, 0).await.token();
    let of_another_lease = node.acquire("other", 600, 0).await.token();
    for token in [
        0,
        of_another_lease,
        own + 2,
        MAX_TOKEN - (1 << 48),
        MAX_TOKEN,
    ] {
        assert_eq!(put(token).await, 409, "{token}");
        assert_eq!(accepted(batch(token)).await["results"][0]["status"], 409);
    }
    accepted(node.request("PUT", "/v1/kv/config")).await;
    assert_eq!(next_holder(node, own).await, own + 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn unbinding_keeps_values_and_wins_over_fences_that_arrive_later() {
    let sites = Sites::start(2, 1).await;
    let home = &sites.nodes[0];
    let absent = &sites.nodes[1];
    let token = home.acquire("job", 600, 0).await.token();
    for path in ["/v1/kv/a%2F1", "/v1/maps/a%2F2", "/v1/kv/stays"] {
        accepted(home.under(token, "PUT", path).json(&json!({"n": 1}))).await;
    }
    accepted(home.under(token, "DELETE", "/v1/kv/a%2Fgone")).await;
    accepted(home.request("PUT", "/v1/kv/named").json(&json!({"n": 1}))).await;
    let plan = unbind(home, json!({"prefix": "a/", "dry_run": true})).await;
    assert_eq!(plan["count"], 3);
    assert_eq!(
        plan["keys"][2],
        json!({"collection": "maps", "key": "a/2", "lease": "job", "token": token})
    );
    assert_eq!(status(home.request("PUT", "/v1/kv/a%2F1")).await, 409);
    sites.settle().await;

    sites.cut(&[0], &[1]);
    for key in ["a/1", "a/gone", "a/unknown", "named"] {
        absent
            .put_fenced(key, Fence::new("other", MAX_TOKEN).in_epoch(9))
            .await;
    }
    let (report, _) = tokio::join!(
        unbind(home, json!({"prefix": "a/"})),
        unbind(home, json!({"key": "named"}))
    );
    assert_eq!(report, plan);
    sites.heal();
    sites.settle().await;
    for (node, sum) in [(home, 8), (absent, 9)] {
        for path in ["/v1/kv/a%2F1", "/v1/maps/a%2F2", "/v1/kv/named"] {
            assert_eq!(read(node, path).await, json!({"n": 1}), "{path}");
            accepted(node.request("PUT", path).json(&json!({"n": 1}))).await;
        }
        assert_eq!(read(node, "/v1/kv/a%2Fgone").await, Value::Null);
        let add = node
            .request("POST", "/v1/kv/a%2Funknown/increment")
            .json(&json!({"by": 1}));
        assert_eq!(accepted(add).await["value"], sum);
        assert_eq!(status(node.request("PUT", "/v1/kv/stays")).await, 409);
        sites.settle().await;
    }
    // A holder can bind old and new keys again.
    for path in ["/v1/kv/a%2F1", "/v1/kv/a%2Fnew"] {
        accepted(home.under(token, "PUT", path)).await;
        assert_eq!(status(home.request("PUT", path)).await, 409, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_repairs_a_lease_that_an_invented_token_has_damaged() {
    let sites = Sites::start(2, 1).await;
    let home = &sites.nodes[0];
    let absent = &sites.nodes[1];
    home.put_fenced("config", Fence::new("job", MAX_TOKEN - 1))
        .await;
    home.acquire("job", 600, 0).await.assert_conflict("--reset");
    sites.settle().await;

    sites.cut(&[0], &[1]);
    absent
        .put_fenced("late", Fence::new("job", MAX_TOKEN))
        .await;
    let report = unbind(home, json!({"reset": "job"})).await;
    assert!(
        report["count"] == 1 && report["warning"].is_string(),
        "{report}"
    );
    sites.heal();
    sites.settle().await;
    let token = absent.acquire("job", 600, 0).await.token();
    assert!(token < 9, "{token}");
    for path in ["/v1/kv/config", "/v1/kv/late"] {
        let add = absent
            .under(token, "POST", &format!("{path}/increment"))
            .json(&json!({"by": 1}));
        assert_eq!(accepted(add).await["value"], 8);
        assert_eq!(status(absent.request("PUT", path)).await, 409);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_fence_replaces_no_value_of_a_key_that_only_an_absent_node_had_bound() {
    let sites = Sites::start(3, 1).await;
    let [home, other, absent] = &sites.nodes[..] else {
        panic!("there are three nodes")
    };
    let token = home.acquire("job", 600, 0).await.token();
    accepted(home.under(token, "PUT", "/v1/kv/verified")).await;
    let put =
        |node: &Site, path, n: u8| accepted(node.request("PUT", path).json(&json!({ "n": n })));
    let paths = [
        "/v1/kv/a-old",
        "/v1/maps/a-map",
        "/v1/kv/a-new",
        "/v1/kv/reset",
    ];
    put(home, paths[0], 1).await;
    sites.settle().await;

    sites.cut(&[0, 1], &[2]);
    let fenced = paths[..3].iter().map(|path| {
        accepted(
            absent
                .under(token, "PUT", path)
                .json(&json!({"late": true})),
        )
    });
    futures_util::future::join_all(fenced).await;
    absent
        .put_fenced("reset", Fence::new("damaged", MAX_TOKEN))
        .await;
    unbind(home, json!({"prefix": "a-"})).await;
    unbind(home, json!({"reset": "damaged"})).await;
    for path in &paths[1..] {
        put(other, path, 1).await;
    }
    sites.heal();
    sites.settle().await;
    for path in paths {
        for node in &sites.nodes {
            assert_eq!(read(node, path).await, json!({"n": 1}), "{path}");
        }
        put(absent, path, 2).await;
    }
}
