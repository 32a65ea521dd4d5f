//! How tokens are created, shown and listed.

use serde_json::json;

use super::world::{World, token_of};
use crate::support::responses::{expect, send};

#[tokio::test]
async fn a_token_is_shown_once_and_listed_without_its_secret() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    let draft = json!({"role": "write", "name": "till 7", "collection": "kv", "prefix": "till-7/", "expires_in": 60});
    let created = send(world.request(0, &admin, "POST", "/v1/tokens").json(&draft)).await;
    assert_eq!(created.headers()["cache-control"], "no-store");
    let location = created.headers()["location"]
        .to_str()
        .expect("ASCII")
        .to_owned();
    let mut created = expect(created, 201).await;
    let token = token_of(&created);
    let secret = token
        .rsplit('.')
        .next()
        .expect("a token has three parts")
        .to_owned();
    let one = send(world.request(0, &admin, "GET", &location)).await;
    let one = expect(one, 200).await;
    created.as_object_mut().expect("an object").remove("token");
    assert_eq!(one, created);
    assert_eq!(one["prefix"], "till-7/");
    let all = send(world.request(0, &admin, "GET", "/v1/tokens?limit=1")).await;
    let all = expect(all, 200).await;
    let next = all["next"].as_str().expect("there is another page");
    let rest = send(world.request(0, &admin, "GET", &format!("/v1/tokens?cursor={next}"))).await;
    let rest = expect(rest, 200).await;
    assert_eq!(rest["items"].as_array().map(Vec::len), Some(1));
    assert!(!format!("{all}{rest}{one}").contains(&secret));
    for (bad, field) in [
        (json!({}), "role"),
        (json!({"role": "root"}), "role"),
        (
            json!({"role": "read", "collection": "member_list"}),
            "collection",
        ),
        (
            json!({"role": "read", "collection": "tokens"}),
            "collection",
        ),
        (json!({"role": "read", "prefix": "a"}), "prefix"),
        (
            json!({"role": "read", "collection": "kv", "prefix": "users/ann"}),
            "prefix",
        ),
        (
            json!({"rights": [{"role": "write", "prefix": "users/zoë"}]}),
            "prefix",
        ),
        (json!({"role": "read", "expires_in": 0}), "expires_in"),
        (json!({"role": "read", "expires_in": "soon"}), "expires_in"),
        (json!({"role": "admin", "collection": "kv"}), "body"),
        (json!({"role": "read", "name": "x".repeat(129)}), "body"),
        (json!({"role": "read", "secret": "x"}), "secret"),
    ] {
        let refused = send(world.request(0, &admin, "POST", "/v1/tokens").json(&bad)).await;
        assert_eq!(expect(refused, 422).await["field"], field, "{bad}");
    }
    let keyed = world
        .request(0, &admin, "POST", "/v1/tokens")
        .header("idempotency-key", "a");
    expect(send(keyed.json(&json!({"role": "read"}))).await, 422).await;
    assert_eq!(
        world
            .status(
                &admin,
                "DELETE",
                "/v1/tokens/0123456789abcdef0123456789abcdef"
            )
            .await,
        404
    );
    assert_eq!(world.status(&admin, "DELETE", "/v1/tokens/x").await, 400);
}
