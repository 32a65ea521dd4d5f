//! Changes and streams have the union of the requested ranges, as far as the token allows.

use reqwest::{RequestBuilder, Url};
use serde_json::{Value, json};

use crate::{
    access::world::{World, token_of},
    support::{
        events::Events,
        responses::{expect, expect_problem, send},
    },
};

fn watch(world: &World, token: &str, filters: &Value) -> RequestBuilder {
    let url = Url::parse_with_params("http://node", [("filters", filters.to_string())]);
    let url = url.expect("a valid URL");
    let path = format!("/v1/watch?{}", url.query().expect("a query"));
    world.request(0, token, "GET", &path)
}

async fn put(world: &World, token: &str, path: &str) {
    let request = world.request(0, token, "PUT", &format!("/v1/{path}"));
    assert!(
        send(request.json(&json!({"a": 1})))
            .await
            .status()
            .is_success()
    );
}

#[tokio::test]
async fn a_stream_has_each_change_once_that_a_filter_and_a_right_cover() {
    let world = World::set(|config| config.heartbeat_ms = 600_000).await;
    let admin = world.first().await;
    let rights = json!({"rights": [
        {"role": "write", "prefix": "ann:"},
        {"role": "read", "collection": "maps", "prefix": "team:"},
        {"role": "read", "collection": "kv", "key": "motd"},
        {"role": "read", "collection": "topics", "key": "news"},
    ]});
    let ann = token_of(&world.token(&admin, rights).await);
    let filters = json!([
        {"collection": "kv"},
        {"prefix": "ann:"},
        {"prefix": "team:a"},
        {"collection": "topics", "prefix": "news/"},
    ]);
    let mut live = Events::open(watch(&world, &ann, &filters)).await;
    let start = live.position().await;
    let hidden = ["kv/bob:1", "kv/motd2", "kv/team:a", "maps/team:b"];
    for path in hidden.iter().chain(&["kv/ann:1", "kv/motd", "maps/team:a"]) {
        put(&world, &admin, path).await;
    }
    let post = world.request(0, &admin, "POST", "/v1/topics/news/messages");
    let message = expect(
        send(post.json(&json!({"author": "bob", "body": "hi"}))).await,
        201,
    )
    .await;
    let message = format!("news/{}", message["id"].as_str().expect("an id"));

    let mut late = Events::open(watch(&world, &ann, &filters).header("last-event-id", start)).await;
    for stream in [&mut live, &mut late] {
        let mut keys = Vec::new();
        for _ in 0..4 {
            keys.push(stream.expect().await.data["key"].clone());
        }
        keys.sort_by_key(Value::to_string);
        assert_eq!(keys, ["ann:1", "motd", &message, "team:a"]);
    }
    assert_eq!(
        late.beats, 0,
        "the first heartbeat follows the missed changes"
    );
    while late.beats == 0 {
        late.beat().await;
    }

    let page = expect(
        send(world.request(0, &ann, "GET", "/v1/changes")).await,
        200,
    )
    .await;
    let items = page["items"].as_array().expect("a list").iter();
    let mut keys: Vec<_> = items.filter_map(|item| item["key"].as_str()).collect();
    keys.sort_unstable();
    assert_eq!(keys, ["ann:1", "motd", "team:a", "team:b"]);
    let forbidden = watch(&world, &ann, &json!([{}, {"collection": "contacts"}]));
    assert_eq!(send(forbidden).await.status(), 403);
    world.close().await;
}

#[tokio::test]
async fn the_position_of_a_stream_passes_the_writes_of_others() {
    let world = World::set(|config| config.heartbeat_ms = 100).await;
    let mut stream = Events::open(watch(&world, "", &json!([{"prefix": "ann:"}]))).await;
    put(&world, "", "kv/bob:1").await;
    for beats in 0.. {
        assert!(beats < 300, "the position stays before the write");
        let path = format!("/v1/changes?since={}", stream.position().await);
        let page = expect(send(world.request(0, "", "GET", &path)).await, 200).await;
        if page["items"] == json!([]) {
            break;
        }
        stream.beat().await;
    }
    world.close().await;
}

#[tokio::test]
async fn malformed_filters_are_refused() {
    let world = World::set(|_| {}).await;
    let too_many = json!(vec![json!({}); 101]);
    for filters in [json!([]), json!({}), json!([{"key": "a"}]), too_many] {
        expect_problem(
            send(watch(&world, "", &filters)).await,
            400,
            Some("filters"),
        )
        .await;
    }
    let both = world.request(0, "", "GET", "/v1/watch?prefix=a&filters=%5B%7B%7D%5D");
    expect_problem(send(both).await, 400, Some("filters")).await;
    world.close().await;
}
