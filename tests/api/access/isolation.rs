//! A client with few rights cannot harm the others.

use serde_json::{Value, json};

use super::world::World;
use crate::support::{
    events::Events,
    responses::{expect, send},
};

#[tokio::test]
async fn a_counter_beyond_64_bits_is_shown_in_streams_changes_and_batches() {
    let world = World::with_nodes(1).await;
    let mut changes = Events::open(world.request(0, "", "GET", "/v1/watch")).await;
    let writes = [i64::MIN, -i64::MAX]
        .map(|by| json!({"collection": "counters", "op": "increment", "key": "debt", "by": by}));
    let batch = world
        .request(0, "", "POST", "/v1/batch")
        .json(&json!({"writes": writes}));
    let expected = json!({"key": "debt", "value": "-18446744073709551615"});
    assert_eq!(
        expect(send(batch).await, 200).await["results"][1]["value"],
        expected
    );
    assert_eq!(changes.expect().await.data["value"], expected);
    let page = expect(send(world.request(0, "", "GET", "/v1/changes")).await, 200).await;
    assert_eq!(page["items"][0]["value"], expected);
    world.close().await;
}

#[tokio::test]
async fn json_that_is_too_deep_or_has_too_many_parts_is_refused() {
    let world = World::with_nodes(1).await;
    let nested = |depth| (0..depth).fold(json!(1), |inner, _| json!([inner]));
    let many = Value::from(vec![json!({}); 100_000]);
    let text = Value::from("\"{\\".repeat(100_000));
    for (field, status) in [
        (many, 413),
        (nested(65), 422),
        (nested(64), 201),
        (text, 200),
    ] {
        let put = world
            .request(0, "", "PUT", "/v1/maps/a")
            .json(&json!({"field": field}));
        assert_eq!(send(put).await.status(), status);
    }
    world.close().await;
}

#[tokio::test]
async fn tokens_of_public_pages_leave_permits_for_other_listeners() {
    let world = World::set(|config| config.max_listeners = 10).await;
    let admin = world.first().await;
    let page = world.limited(&admin, "add", "counters", "visits*").await;
    let mut open = Vec::new();
    for _ in 0..5 {
        open.push(Events::open(world.request(0, &page, "GET", "/v1/watch")).await);
    }
    for (token, status) in [(&page, 429), (&admin, 200)] {
        assert_eq!(
            send(world.request(0, token, "GET", "/v1/watch"))
                .await
                .status(),
            status
        );
    }
    world.close().await;
}

#[tokio::test]
async fn cards_and_groups_do_not_reach_beyond_the_prefix_of_a_token() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    let limited = world.limited(&admin, "write", "contacts", "p-").await;
    for id in ["secret", "p-own"] {
        let put = world.request(0, &admin, "PUT", &format!("/v1/contacts/{id}"));
        expect(
            send(put.json(&json!({"name": id, "groups": ["staff"]}))).await,
            201,
        )
        .await;
    }
    let group = "KIND:group\r\nUID:p-group";
    for (token, id, lines, status) in [
        (&limited, "p-group", group, 403),
        (&admin, "p-group", group, 201),
        (&limited, "p-card", "UID:carol", 403),
        (&limited, "p-card", "UID:p-card", 201),
        (&admin, "p-given", "UID:dora", 201),
        (&limited, "p-given", "UID:dora\r\nTITLE:Captain", 204),
    ] {
        let card = format!("BEGIN:VCARD\r\nVERSION:4.0\r\nFN:staff\r\n{lines}\r\nEND:VCARD\r\n");
        let put = world.request(0, token, "PUT", &format!("/dav/contacts/~{id}.vcf"));
        let response = send(put.header("content-type", "text/vcard").body(card)).await;
        assert_eq!(response.status(), status, "{id}: {lines}");
    }
    let path = "/dav/contacts/~p-group.vcf";
    assert_eq!(world.status(&limited, "DELETE", path).await, 403);
    for (token, members) in [(&admin, 2), (&limited, 1)] {
        let card = send(world.request(0, token, "GET", path))
            .await
            .text()
            .await;
        assert_eq!(card.expect("a text").matches("MEMBER:").count(), members);
    }
    world.close().await;
}

#[tokio::test]
async fn a_password_that_reached_a_local_proxy_without_tls_is_refused() {
    let local = "127.0.0.1/32".parse().expect("a network");
    let world = World::set(|config| config.trusted_proxies = vec![local]).await;
    let admin = world.first().await;
    for (scheme, status) in [("http", 403), ("https", 404)] {
        let request = world
            .request(0, "", "GET", "/dav/contacts/none.vcf")
            .basic_auth("ada", Some(&admin))
            .header("x-forwarded-for", "192.0.2.1")
            .header("x-forwarded-proto", scheme);
        assert_eq!(send(request).await.status(), status);
    }
    world.close().await;
}

#[tokio::test]
async fn no_response_shows_the_id_of_an_edit_to_another_client() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    for (collection, mut edit, more) in [
        ("kv", json!({"op": "put", "text": "a"}), "kv/k"),
        (
            "maps",
            json!({"op": "put", "fields": {"a": {"b": 1}}}),
            "conflicts",
        ),
        (
            "sets",
            json!({"op": "patch", "patch": {"add": ["a"]}}),
            "sets/k/members",
        ),
        ("counters", json!({"op": "increment"}), "counters/k/tallies"),
        (
            "contacts",
            json!({"op": "create", "contact": {"name": "A", "phones": [{"number": "123"}]}}),
            "contacts/k/history",
        ),
    ] {
        edit["id"] = json!("3f9a61c2-77d0-8b14-8e05-000000000001");
        edit["at"] = json!(0);
        edit["collection"] = json!(collection);
        edit["key"] = json!("k");
        let merge = world.request(0, &admin, "POST", "/v1/merge");
        let response = send(merge.json(&json!({"now": 0, "edits": [edit]}))).await;
        assert_eq!(
            expect(response, 200).await["results"][0]["status"],
            "applied"
        );
        let eve = world.limited(&admin, "write", collection, "").await;
        for path in ["changes", collection, more] {
            let response = send(world.request(0, &eve, "GET", &format!("/v1/{path}"))).await;
            assert_eq!(response.status(), 200, "{path}");
            let text = response.text().await.expect("the response is text");
            assert!(!text.contains("3f9a61c2"), "{path}: {text}");
        }
    }
    world.close().await;
}
