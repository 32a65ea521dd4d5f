//! Lists, changes and exports are compressed for the clients that ask. Other responses are not.

use std::io::read_to_string;

use flate2::read::GzDecoder;
use reqwest::Response;
use serde_json::json;

use crate::support::{
    nodes::TestNode,
    responses::{etag, expect, send},
};

const CONTACTS: usize = 30;

async fn server_with_contacts() -> TestNode {
    let server = TestNode::start_api().await;
    for number in 0..CONTACTS {
        let contact = json!({"name": format!("Ada Lovelace {number}")});
        expect(server.json("POST", "/v1/contacts", &contact).await, 201).await;
    }
    server
}

async fn get(server: &TestNode, path: &str, codings: &str) -> Response {
    send(
        server
            .request("GET", path)
            .header("accept-encoding", codings),
    )
    .await
}

fn is_compressed(response: &Response) -> bool {
    response.headers().contains_key("content-encoding")
}

async fn decompress(response: Response) -> String {
    assert_eq!(response.headers()["content-encoding"], "gzip");
    let bytes = response.bytes().await.expect("the body is complete");
    read_to_string(GzDecoder::new(&bytes[..])).expect("the body is gzip")
}

#[tokio::test]
async fn lists_changes_and_exports_are_compressed() {
    let server = server_with_contacts().await;
    for path in ["/v1/contacts", "/v1/changes", "/v1/contacts/export"] {
        assert!(!is_compressed(&server.get(path).await), "{path}");
        let text = decompress(get(&server, path, "gzip").await).await;
        assert!(text.matches("Lovelace").count() >= CONTACTS, "{path}");
    }
}

#[tokio::test]
async fn a_page_of_many_chunks_arrives_unchanged() {
    let server = TestNode::start_api().await;
    for number in 0..200_u8 {
        let key = blake3::hash(&[number]).to_hex().repeat(4);
        let put = server.request("PUT", &format!("/v1/kv/{key}"));
        expect(send(put.body("x")).await, 204).await;
    }
    let path = "/v1/kv?limit=1000";
    let plain = server.get(path).await.text().await.expect("a text");
    assert_eq!(decompress(get(&server, path, "gzip").await).await, plain);
}

#[tokio::test]
async fn the_weights_in_accept_encoding_decide() {
    let server = server_with_contacts().await;
    for (codings, expected) in [
        ("br, GZIP ; Q=0.5", true),
        ("*", true),
        ("*;q=0, , gzip", true),
        ("gzip;q=0, *", false),
        ("gzip;q=0.5, identity", false),
        ("br", false),
        ("", false),
    ] {
        let response = get(&server, "/v1/contacts", codings).await;
        assert_eq!(is_compressed(&response), expected, "{codings}");
        assert_eq!(response.headers()["vary"], "Accept-Encoding");
    }
}

#[tokio::test]
async fn bundles_event_streams_and_small_pages_are_not_compressed() {
    let server = server_with_contacts().await;
    for path in ["/v1/bundle", "/v1/backup", "/v1/watch", "/v1/kv"] {
        assert!(!is_compressed(&get(&server, path, "gzip").await), "{path}");
    }
}

#[tokio::test]
async fn a_client_that_accepts_gzip_gets_a_tag_for_if_match() {
    let server = TestNode::start_api().await;
    let put = || server.request("PUT", "/v1/kv/a").body("a".repeat(10_000));
    expect(send(put()).await, 204).await;
    let value = get(&server, "/v1/kv/a", "gzip").await;
    assert!(!is_compressed(&value));
    expect(send(put().header("if-match", etag(&value))).await, 204).await;
}
