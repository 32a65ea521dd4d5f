//! Access for a public web page: a token that only adds, and tickets for live streams.

use serde_json::{Value, json};

use super::world::{World, token_of};
use crate::support::{
    events::Events,
    responses::{expect, send},
    wait::until,
};

#[tokio::test]
async fn a_token_for_a_web_page_only_adds_to_its_counter_or_topic() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    let limited = async |collection: &str, key: &str| {
        let draft = json!({"role": "add", "collection": collection, "key": key});
        token_of(&world.token(&admin, draft).await)
    };
    let visits = limited("counters", "visits").await;
    let news = limited("topics", "news").await;
    let message = json!({"author": "ada", "body": "hi"});
    for (token, method, path, body, status) in [
        (
            &visits,
            "POST",
            "counters/visits/increment",
            Value::Null,
            200,
        ),
        (&visits, "GET", "counters/visits", Value::Null, 200),
        (
            &visits,
            "POST",
            "counters/visits/increment",
            json!({"by": 2}),
            403,
        ),
        (
            &visits,
            "POST",
            "counters/visits/increment",
            json!({"by": -1}),
            403,
        ),
        (&visits, "POST", "counters/visits/reset", Value::Null, 403),
        (&visits, "DELETE", "counters/visits", Value::Null, 403),
        (
            &visits,
            "POST",
            "counters/visits2/increment",
            Value::Null,
            403,
        ),
        (&visits, "GET", "counters", Value::Null, 403),
        (&visits, "GET", "cluster", Value::Null, 403),
        (
            &visits,
            "POST",
            "topics/news/messages",
            message.clone(),
            403,
        ),
        (&news, "POST", "topics/news/messages", message.clone(), 201),
        (&news, "GET", "topics/news/messages", Value::Null, 200),
        (&news, "PUT", "topics/news", json!({"retain_count": 1}), 403),
        (&news, "DELETE", "topics/news", Value::Null, 403),
        (&news, "POST", "topics/news2/messages", message.clone(), 403),
    ] {
        let request = world.request(0, token, method, &format!("/v1/{path}"));
        let request = if body.is_null() {
            request
        } else {
            request.json(&body)
        };
        let actual = send(request).await.status().as_u16();
        assert_eq!(actual, status, "{method} {path} {body}");
    }
    for query in ["ttl=1", "ttl=none", "initial_ttl=1"] {
        let path = format!("/v1/counters/visits/increment?{query}");
        assert_eq!(world.status(&visits, "POST", &path).await, 403, "{query}");
    }
    let posted = send(world.request(0, &news, "GET", "/v1/topics/news/messages")).await;
    let posted = expect(posted, 200).await;
    let id = posted["items"][0]["id"]
        .as_str()
        .expect("a message has an id");
    let path = format!("/v1/topics/news/messages/{id}");
    assert_eq!(world.status(&news, "DELETE", &path).await, 403);
    world.close().await;
}

#[tokio::test]
async fn a_ticket_opens_live_streams_on_every_node_and_nothing_else() {
    let world = World::with_nodes(2).await;
    let admin = world.first().await;
    until("the other node knows the token", async || {
        // Before it knows of any token, the node lets everybody in.
        let open = send(world.request(1, "", "GET", "/v1/kv")).await.status();
        let known = send(world.request(1, &admin, "GET", "/v1/kv"))
            .await
            .status();
        let statuses = (open.as_u16(), known.as_u16());
        (statuses == (401, 200)).then_some(()).ok_or(statuses)
    })
    .await;
    let ticket = send(world.request(0, &admin, "POST", "/v1/tickets")).await;
    let ticket = expect(ticket, 200).await;
    let ticket = ticket["ticket"]
        .as_str()
        .expect("the response has the ticket");
    let mut stream = Events::open(world.request(
        1,
        "",
        "GET",
        &format!("/v1/topics/news/stream?ticket={ticket}"),
    ))
    .await;
    stream.position().await;
    let message = json!({"author": "ada", "body": "hi"});
    let posted = world.request(0, &admin, "POST", "/v1/topics/news/messages");
    let posted = expect(send(posted.json(&message)).await, 201).await;
    assert_eq!(stream.expect().await.data, posted);
    let (start, end) = ticket.split_at(ticket.len() - 1);
    let forged = format!("{start}{}", if end == "0" { "1" } else { "0" });
    for (path, status) in [
        (format!("/v1/watch?ticket={forged}"), 401),
        ("/v1/watch".to_owned(), 401),
        (format!("/v1/kv?ticket={ticket}"), 401),
    ] {
        assert_eq!(world.status("", "GET", &path).await, status, "{path}");
    }
    drop(stream);
    world.close().await;
}

#[tokio::test]
async fn the_key_of_a_batch_belongs_to_its_token() {
    let world = World::set(|_| {}).await;
    let admin = world.first().await;
    let page = world.limited(&admin, "add", "counters", "visits*").await;
    let count =
        |by| json!({"collection": "counters", "op": "increment", "key": "visits", "by": by});
    for token in [&page, &admin, &page, &admin] {
        let batch = world
            .request(0, token, "POST", "/v1/batch")
            .header("idempotency-key", "one");
        expect(
            send(batch.json(&json!({"writes": [count(5), count(1)]}))).await,
            200,
        )
        .await;
    }
    let read = send(world.request(0, &admin, "GET", "/v1/counters/visits")).await;
    assert_eq!(expect(read, 200).await["value"], 1 + 6);
    world.close().await;
}
