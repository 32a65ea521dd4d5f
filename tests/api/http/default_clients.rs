//! The requests that HTTP clients send with their default settings, and the rules of RFC 9110.

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::support::{
    nodes::TestNode,
    responses::{etag, expect, expect_problem, send},
};

const INCREMENT: &str = "/v1/counters/visits/increment";
/// A web page can send these content types without a preflight request.
const FORM_TYPES: [&str; 3] = [
    "application/x-www-form-urlencoded",
    "multipart/form-data; boundary=x",
    "text/plain;charset=UTF-8",
];

#[tokio::test]
async fn the_content_type_is_checked_only_if_there_is_a_body() {
    let server = TestNode::start_api().await;
    for content_type in FORM_TYPES {
        let post = || {
            server
                .request("POST", INCREMENT)
                .header("content-type", content_type)
        };
        expect(send(post().body("")).await, 200).await;
        let refused = send(post().body(r#"{"by": 2}"#)).await;
        let problem = expect_problem(refused, 415, Some("Content-Type")).await;
        assert!(
            problem
                .to_string()
                .contains("Content-Type: application/json")
        );
    }
}

#[tokio::test]
async fn an_empty_form_of_a_foreign_page_is_refused() {
    let server = TestNode::start_api().await;
    for origin in ["https://evil.example", "null"] {
        for content_type in FORM_TYPES {
            let form = server
                .request("POST", INCREMENT)
                .header("origin", origin)
                .header("content-type", content_type);
            expect_problem(send(form).await, 403, Some("Origin")).await;
        }
    }
    let counter = expect(server.get("/v1/counters/visits").await, 200).await;
    assert_eq!(counter["value"], 0);
}

#[tokio::test]
async fn an_upgrade_to_another_protocol_than_websocket_is_ignored() {
    let server = TestNode::start_api().await;
    for (method, path) in [("GET", "/v1/watch"), ("GET", "/v1/kv"), ("POST", INCREMENT)] {
        let request = server
            .request(method, path)
            .header("connection", "Upgrade, HTTP2-Settings")
            .header("upgrade", "h2c")
            .header("http2-settings", "AAEAAEAA");
        assert_eq!(send(request).await.status(), 200, "{path}");
    }
}

#[tokio::test]
async fn a_request_names_exactly_one_host() {
    let server = TestNode::start_api().await;
    for (head, status) in [
        ("/v1/kv HTTP/1.0", "200"),
        ("/v1/kv HTTP/1.1", "400"),
        ("/v1/kv HTTP/1.1\r\nHost: a\r\nHost: b", "400"),
        ("/v1/kv HTTP/1.1\r\nHost: a b", "400"),
        ("/v1/kv? HTTP/1.1\r\nHOST: LOCALHOST", "200"),
        ("http://a/v1/kv HTTP/1.1\r\nHost: evil.example", "200"),
        ("http://evil.example/v1/kv HTTP/1.1\r\nHost: a", "421"),
    ] {
        let mut stream = TcpStream::connect(server.http_addr())
            .await
            .expect("the server listens");
        let request = format!("GET {head}\r\nConnection: close\r\n\r\n");
        stream
            .write_all(request.as_bytes())
            .await
            .expect("the connection is open");
        let mut response = String::new();
        stream.read_to_string(&mut response).await.expect("a text");
        assert_eq!(response.split(' ').nth(1), Some(status), "{head}");
    }
}

#[tokio::test]
async fn empty_elements_in_a_list_of_tags_are_ignored() {
    let server = TestNode::start_api().await;
    let put = || server.request("PUT", "/v1/kv/a").body("x");
    let tag = etag(&send(put()).await);
    expect(send(put().header("if-match", ",")).await, 412).await;
    let tags = format!(", {tag}, ,");
    expect(send(put().header("if-match", tags)).await, 204).await;
}
