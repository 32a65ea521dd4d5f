//! Messages, and the history and the conflicts of contacts, name the access token of each write.

use serde_json::{Value, json};

use super::world::{World, token_of};
use crate::support::responses::{expect, send};

async fn call(world: &World, token: &str, method: &str, path: &str, body: Option<Value>) -> Value {
    let mut request = world.request(0, token, method, path);
    if let Some(body) = body {
        request = request.json(&body);
    }
    let response = send(request).await;
    let status = response.status();
    assert!(status.is_success(), "{path}: {status}");
    expect(response, status.as_u16()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn history_and_conflicts_name_the_token_of_every_kind_of_write() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    let mut tokens = Vec::new();
    for name in ["desk", "laptop", "phone", ""] {
        tokens.push(
            world
                .token(&admin, json!({"name": name, "role": "write"}))
                .await,
        );
    }
    let [desk, laptop, phone, nameless] = [0, 1, 2, 3].map(|index| token_of(&tokens[index]));
    let path = "/v1/contacts/ada";
    let read = call(&world, &desk, "PUT", path, Some(json!({"name": "Ada"}))).await;
    let edit = json!({"id": uuid::Uuid::now_v7(), "at": read["updated_at"], "key": "ada",
        "collection": "contacts", "op": "patch", "patch": {"note": "n", "title": "Lady"},
        "version": read["version"]});
    let patched = call(
        &world,
        &desk,
        "PATCH",
        path,
        Some(json!({"title": "Countess"})),
    )
    .await;
    let edits = json!({"now": patched["updated_at"], "edits": [edit]});
    call(&world, &laptop, "POST", "/v1/merge", Some(edits)).await;
    let conflicts = call(&world, &desk, "GET", "/v1/conflicts", None).await;
    let conflict = &conflicts["items"][0];
    for side in [conflict, &conflict["shown"]] {
        let expected = if side["value"] == "Lady" {
            "laptop"
        } else {
            "desk"
        };
        assert_eq!(side["author"], expected, "{conflict}");
    }
    let limited = world.limited(&admin, "read", "contacts", "").await;
    for path in ["/v1/conflicts", "/v1/contacts/ada/history"] {
        for (token, sees_node) in [(&desk, true), (&limited, false)] {
            let text = call(&world, token, "GET", path, None).await.to_string();
            assert_eq!(text.contains(world.nodes[0].name()), sees_node, "{text}");
        }
    }
    let card =
        "BEGIN:VCARD\r\nVERSION:4.0\r\nX-GRAPEVINE-ID:ada\r\nFN:Ada\r\nNICKNAME:A\r\nEND:VCARD\r\n";
    let import = world.request(0, &nameless, "POST", "/v1/contacts/import");
    expect(
        send(import.header("Content-Type", "text/vcard").body(card)).await,
        200,
    )
    .await;
    assert_eq!(world.status(&phone, "DELETE", path).await, 204);
    let revoke = format!("/v1/tokens/{}", tokens[2]["id"].as_str().expect("an id"));
    assert_eq!(world.status(&admin, "DELETE", &revoke).await, 204);
    let trash = call(&world, &desk, "GET", "/v1/trash", None).await;
    assert_eq!(trash["items"][0]["author"], "phone");
    call(&world, &desk, "POST", "/v1/contacts/ada/restore", None).await;
    let history = call(&world, &desk, "GET", "/v1/contacts/ada/history", None).await;
    let changes = history["items"].as_array().expect("a list").iter();
    assert_eq!(
        changes
            .map(|change| change["author"].clone())
            .collect::<Value>(),
        json!(["desk", "phone", tokens[3]["id"], "laptop", "desk"])
    );
    world.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_token_cannot_undo_a_merge_with_a_contact_outside_its_limit() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    for path in ["/v1/contacts/mine", "/v1/contacts/yours"] {
        call(&world, &admin, "PUT", path, Some(json!({"name": "Ada"}))).await;
    }
    call(
        &world,
        &admin,
        "POST",
        "/v1/contacts/mine/merge/yours",
        None,
    )
    .await;
    let draft = json!({"role": "write", "collection": "contacts", "prefix": "mine*"});
    let limited = token_of(&world.token(&admin, draft).await);
    for (method, path) in [("POST", "undo"), ("POST", "unmerge/yours")] {
        let path = format!("/v1/contacts/mine/{path}");
        assert_eq!(world.status(&limited, method, &path).await, 403, "{path}");
    }
    world.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_token_posts_only_under_its_own_name() {
    let world = World::set(|config| config.redis = "127.0.0.1:0".parse().ok()).await;
    let admin = world.first().await;
    let draft = json!({"name": "eve", "role": "write", "collection": "topics", "key": "chat"});
    let eve = token_of(&world.token(&admin, draft).await);
    let path = "/v1/topics/chat/messages";
    let message = json!({"author": "ann", "body": "hi"});
    for token in [&admin, &eve] {
        call(&world, token, "POST", path, Some(message.clone())).await;
    }
    let post = json!({"collection": "topics", "op": "post", "key": "chat", "message": message});
    call(
        &world,
        &eve,
        "POST",
        "/v1/batch",
        Some(json!({"writes": [post]})),
    )
    .await;
    // Without a retention, published messages are deleted within seconds.
    call(
        &world,
        &admin,
        "PUT",
        "/v1/topics/chat",
        Some(json!({"retain_count": 9})),
    )
    .await;
    let mut redis = world.redis(&eve).await;
    for command in [
        "CLIENT SETNAME ann",
        "PUBLISH chat a",
        "MULTI",
        "PUBLISH chat b",
        "EXEC",
    ] {
        redis.request(command).await;
    }
    let page = call(&world, &admin, "GET", path, None).await;
    let messages = page["items"].as_array().expect("a list").iter();
    let authors: Value = messages.map(|message| message["author"].clone()).collect();
    assert_eq!(authors, json!(["ann", "eve", "eve", "eve", "eve"]));
    world.close().await;
}
