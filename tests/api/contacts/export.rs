//! An exported address book is the same after its import on another node.

use std::fs;

use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpSocket, TcpStream},
};

use crate::support::{
    nodes::TestNode,
    responses::{expect, expect_problem, send},
};

async fn export(server: &TestNode, query: &str) -> String {
    let response = server.get(&format!("/v1/contacts/export{query}")).await;
    assert_eq!(response.status(), 200);
    response.text().await.expect("the response is UTF-8")
}

async fn import(server: &TestNode, content_type: &str, file: impl Into<Vec<u8>>) -> Value {
    let request = server.request("POST", "/v1/contacts/import?group=");
    let request = request.header("content-type", content_type);
    expect(send(request.body(file.into())).await, 200).await
}

/// Returns all contacts without their times, their version and the names of their kept lines.
async fn contacts(server: &TestNode) -> Vec<Value> {
    let listed = expect(server.get("/v1/contacts?limit=1000").await, 200).await;
    let mut items = listed["items"].as_array().expect("items").clone();
    for item in &mut items {
        for gone in ["created_at", "updated_at", "vcard", "version"] {
            item.as_object_mut().expect("an object").remove(gone);
        }
    }
    items
}

async fn filled() -> TestNode {
    let server = TestNode::start_api().await;
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/vcards");
    for entry in fs::read_dir(directory).expect("the test data is there") {
        let path = entry.expect("the directory can be read").path();
        if path.extension().is_some_and(|extension| extension == "vcf") {
            let bytes = fs::read(path).expect("the file can be read");
            import(&server, "text/vcard", bytes).await;
        }
    }
    let named = json!({"name": "Ada", "phones": [{"label": "Summer house", "number": "1"}], "groups": ["b, c"]});
    expect(server.json("PUT", "/v1/contacts/ada", &named).await, 201).await;
    server
}

#[tokio::test]
async fn an_exported_address_book_is_the_same_on_another_node() {
    let server = filled().await;
    let before = contacts(&server).await;
    assert_eq!(before.len(), 17);
    for format in ["vcard3", "vcard4"] {
        let file = export(&server, &format!("?format={format}")).await;
        let other = TestNode::start_api().await;
        let report = import(&other, "text/vcard", file.clone()).await;
        assert_eq!(report["created"], 17, "{report}");
        assert_eq!(contacts(&other).await, before, "{format}");
        // Importing the export into its own node changes nothing that is shown.
        import(&server, "text/vcard", file).await;
        assert_eq!(contacts(&server).await, before, "{format}");
    }
}

#[tokio::test]
async fn a_long_export_is_complete_and_in_order() {
    let server = TestNode::start_api().await;
    let note = "x".repeat(10_000);
    for number in 0..60 {
        let json = json!({"name": format!("Person {number}"), "note": note});
        let path = format!("/v1/contacts/c{number:02}");
        expect(server.json("PUT", &path, &json).await, 201).await;
    }
    let file = export(&server, "").await.replace("\r\n ", "");
    let ids: Vec<&str> = file
        .lines()
        .filter_map(|line| line.strip_prefix("UID:"))
        .collect();
    let expected: Vec<String> = (0..60).map(|number| format!("c{number:02}")).collect();
    assert_eq!(ids, expected);
}

#[tokio::test]
async fn an_export_has_the_requested_contacts_in_the_requested_format() {
    let server = TestNode::start_api().await;
    for (id, json) in [
        ("ada", json!({"name": "Ada", "groups": ["friends"]})),
        ("eve", json!({"name": "Eve"})),
    ] {
        let path = format!("/v1/contacts/{id}");
        expect(server.json("PUT", &path, &json).await, 201).await;
    }
    expect(
        server
            .json("PUT", "/v1/contacts/gone", &json!({"name": "Gone"}))
            .await,
        201,
    )
    .await;
    server.delete("/v1/contacts/gone").await;
    let all = export(&server, "").await;
    assert!(all.contains("FN:Ada") && all.contains("FN:Eve") && !all.contains("Gone"));
    assert!(all.contains("VERSION:3.0"));
    let friends = export(&server, "?group=friends").await;
    assert!(friends.contains("FN:Ada") && !friends.contains("FN:Eve"));
    let found = export(&server, "?q=ev").await;
    assert!(!found.contains("FN:Ada") && found.contains("FN:Eve"));
    assert_eq!(export(&server, "?group=nobody").await, "");
    let request = server.request("GET", "/v1/contacts/export").header(
        "accept",
        "text/vcard;version=3.0;q=0.5, text/vcard; version=4.0",
    );
    let response = send(request).await;
    assert_eq!(
        response.headers()["content-type"],
        "text/vcard; version=4.0; charset=utf-8"
    );
    assert!(response.text().await.expect("text").contains("VERSION:4.0"));
    for (query, field) in [("?format=pdf", "format"), ("?limit=1", "limit")] {
        let response = server.get(&format!("/v1/contacts/export{query}")).await;
        expect_problem(response, 400, Some(field)).await;
    }
}

/// Sends a request and reads only the beginning of the response.
async fn unread(server: &TestNode, method: &str, path: &str) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket
        .set_recv_buffer_size(4_096)
        .expect("the buffer can be small");
    let mut stream = socket
        .connect(server.http_addr())
        .await
        .expect("the node listens");
    let request = format!("{method} {path} HTTP/1.1\r\nhost: localhost\r\n\r\n");
    stream
        .write_all(request.as_bytes())
        .await
        .expect("the message is sent");
    let mut head = [0; 15];
    stream
        .read_exact(&mut head)
        .await
        .expect("the node answers");
    assert_eq!(&head, b"HTTP/1.1 200 OK");
    stream
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn exports_that_no_client_reads_do_not_hold_up_other_requests() {
    const THREADS: usize = 4;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .max_blocking_threads(THREADS)
        .enable_all()
        .build();
    let test = async {
        let server = TestNode::start_api().await;
        // More data than the buffers of a connection take.
        for number in 0..200 {
            let contact = json!({"name": "Ada", "note": "x".repeat(60_000)});
            let path = format!("/v1/contacts/{number}");
            expect(server.json("PUT", &path, &contact).await, 201).await;
        }
        let mut slow = Vec::new();
        for (method, path) in [
            ("GET", "/v1/contacts/export"),
            ("POST", "/v1/bundle/export"),
        ] {
            for _ in 0..THREADS {
                slow.push(unread(&server, method, path).await);
            }
        }
        let listed = expect(server.get("/v1/contacts?limit=1").await, 200).await;
        assert_eq!(listed["items"].as_array().map(Vec::len), Some(1));
        drop(slow);
        server.shutdown().await;
    };
    runtime.expect("a runtime").block_on(test);
}
