//! Writes under leases on both sides of a network partition: what an earlier holder writes never
//! stands over what a later one wrote.

use reqwest::RequestBuilder;
use serde_json::{Value, json};

use crate::support::islands::{Archipelago, Island};

/// A request of the holder of the lease `report` with this fencing token.
fn under(at: &Island, token: u64, method: &str, path: &str) -> RequestBuilder {
    at.request(method, path)
        .header("grapevine-lease", "report")
        .header("grapevine-fencing-token", token)
}

async fn status(request: RequestBuilder) -> u16 {
    let response = request.send().await.expect("the node answers");
    response.status().as_u16()
}

async fn accepted(request: RequestBuilder) {
    let status = status(request).await;
    assert!((200..300).contains(&status), "{status}");
}

async fn visible_value(at: &Island, path: &str) -> Option<String> {
    let response = at.request("GET", path).send().await;
    let response = response.expect("the node answers");
    let exists = response.status().is_success();
    let text = response.text().await.expect("the response is text");
    exists.then_some(text)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_holder_changes_nothing_that_a_later_one_wrote_on_the_other_side_of_a_network_partition()
 {
    let nodes = Archipelago::start(&["ann", "bob", "cat"]).await;
    let [ann, bob, cat] = &nodes.islands[..] else {
        panic!("there are three nodes");
    };
    let patch = |at, token, fields: Value| {
        under(at, token, "PATCH", "/v1/maps/job").body(fields.to_string())
    };
    let put =
        |at, token, path: &str, value: &'static str| under(at, token, "PUT", path).body(value);
    for path in ["/v1/kv/state", "/v1/kv/done"] {
        accepted(put(cat, 4, path, "first")).await;
    }
    accepted(patch(cat, 4, json!({"page": 1, "of": 9}))).await;
    nodes.settle().await;

    nodes.isolate(1);
    accepted(put(ann, 5, "/v1/kv/state", "second")).await;
    for path in ["/v1/kv/done", "/v1/kv/never", "/v1/maps/never"] {
        accepted(under(ann, 5, "DELETE", path)).await;
    }
    accepted(patch(ann, 5, json!({"page": 2}))).await;
    // The first holder was paused. It wakes up on the other side, where nobody knows of the second
    // one.
    for path in ["/v1/kv/state", "/v1/kv/done", "/v1/kv/never"] {
        accepted(put(bob, 4, path, "late")).await;
    }
    let late = json!({"page": 7, "of": null, "late": true});
    accepted(patch(bob, 4, late)).await;
    let late = under(bob, 4, "PATCH", "/v1/maps/never").body("{\"late\": true}");
    accepted(late).await;
    // Somebody who knows no lease writes there too.
    accepted(bob.request("PUT", "/v1/kv/new").body("late")).await;
    accepted(put(ann, 5, "/v1/kv/new", "second")).await;

    nodes.heal();
    nodes.settle().await;
    for node in [ann, bob, cat] {
        let at = &node.name;
        for path in ["/v1/kv/state", "/v1/kv/new"] {
            assert_eq!(
                visible_value(node, path).await.as_deref(),
                Some("second"),
                "{path} on {at}"
            );
        }
        for path in ["/v1/kv/done", "/v1/kv/never", "/v1/maps/never"] {
            assert_eq!(visible_value(node, path).await, None, "{path} on {at}");
        }
        let job = visible_value(node, "/v1/maps/job")
            .await
            .expect("the map exists");
        let job: Value = serde_json::from_str(&job).expect("a map is JSON");
        assert_eq!(job, json!({"page": 2, "of": 9}), "on {at}");
        // From now on, every node refuses the first holder, for keys that nobody has written yet
        // too.
        for path in ["/v1/kv/state", "/v1/kv/done", "/v1/kv/untouched"] {
            assert_eq!(
                status(put(node, 4, path, "late")).await,
                409,
                "{path} on {at}"
            );
        }
    }
}
