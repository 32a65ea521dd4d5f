//! The errors of all resources: unknown paths, wrong methods, unreadable bodies and timeouts.

use std::time::Duration;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::support::{
    nodes::TestNode,
    responses::{expect, expect_problem, send},
    wait::DEADLINE,
};

#[tokio::test]
async fn unknown_paths_and_wrong_methods_get_a_problem() {
    let server = TestNode::start_api().await;
    for path in [
        "/nowhere",
        "/v1",
        "/v2/kv/a",
        "/v1/kv/",
        "/v1/contacts/a/b",
        "/v1/topics/a/double",
    ] {
        expect_problem(server.get(path).await, 404, None).await;
    }
    for (method, path, allowed) in [
        ("DELETE", "/v1/contacts", "POST"),
        ("POST", "/v1/contacts/a", "PATCH"),
        ("GET", "/v1/contacts/import", "POST"),
        ("PUT", "/v1/counters/a", "DELETE"),
        ("GET", "/v1/counters/a/increment", "POST"),
        ("POST", "/v1/kv/a", "PUT"),
        ("PUT", "/ping", "GET"),
        ("BREW", "/v1/cluster", "GET"),
    ] {
        let response = send(server.request(method, path)).await;
        let allow = response
            .headers()
            .get("allow")
            .cloned()
            .expect("the response has the header Allow");
        expect_problem(response, 405, None).await;
        let allow = allow.to_str().expect("ASCII").to_owned();
        assert!(allow.contains(allowed), "{method} {path}: {allow}");
    }
}

#[tokio::test]
async fn bodies_that_are_not_json_are_refused() {
    let server = TestNode::start_api().await;
    let post = |body: Vec<u8>, content_type: &'static str| {
        let request = server
            .request("POST", "/v1/contacts")
            .header("content-type", content_type);
        send(request.body(body))
    };
    for bad in [
        &b"{"[..],
        b"",
        b"{\"name\": \"Ada\"} x",
        b"{\"name\": \"\xff\xfe\"}",
        b"\xff\xfe{\x00",
        b"{name: 'Ada'}",
    ] {
        expect_problem(
            post(bad.to_vec(), "application/json").await,
            400,
            Some("body"),
        )
        .await;
    }
    let deep = "[".repeat(100_000).into_bytes();
    expect_problem(post(deep, "application/json").await, 422, Some("body")).await;
    for content_type in [
        "text/plain",
        "application/x-www-form-urlencoded",
        "application/xml",
    ] {
        let response = post(b"{\"name\": \"Ada\"}".to_vec(), content_type).await;
        expect_problem(response, 415, Some("Content-Type")).await;
    }
    let charset = post(
        b"{\"name\": \"Ada\"}".to_vec(),
        "application/json; charset=utf-8",
    )
    .await;
    expect(charset, 201).await;
    let large = format!("{{\"name\": \"{}\"}}", "x".repeat(300_000));
    expect_problem(
        post(large.into_bytes(), "application/json").await,
        413,
        Some("body"),
    )
    .await;
}

/// Sends `request` and reads until the server closes the connection or has sent its whole response.
async fn raw(server: &TestNode, request: &[u8]) -> String {
    let mut stream = TcpStream::connect(server.http_addr())
        .await
        .expect("the node listens");
    stream
        .write_all(request)
        .await
        .expect("the node reads the connection");
    let mut response = Vec::new();
    let _closed = timeout(DEADLINE, stream.read_to_end(&mut response))
        .await
        .expect("the connection is closed in time");
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test]
async fn a_chunked_body_above_the_limit_is_refused() {
    let server = TestNode::start_api().await;
    let mut request = b"PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n".to_vec();
    for _ in 0..40 {
        request.extend_from_slice(b"2000\r\n");
        request.extend_from_slice(&[b'x'; 0x2000]);
        request.extend_from_slice(b"\r\n");
    }
    request.extend_from_slice(b"0\r\n\r\n");
    let response = raw(&server, &request).await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
    assert!(response.contains("application/problem+json"), "{response}");
}

#[tokio::test]
async fn garbage_on_a_connection_ends_only_that_connection() {
    let server = TestNode::start_api().await;
    let long = format!(
        "GET /ping HTTP/1.1\r\nHost: localhost\r\nX: {}\r\n\r\n",
        "x".repeat(100_000)
    );
    for garbage in [
        &b"\x00\x01\x02\x03\r\n\r\n"[..],
        b"GET\r\n\r\n",
        long.as_bytes(),
    ] {
        let response = raw(&server, garbage).await;
        assert!(
            response.is_empty() || response.starts_with("HTTP/1.1 4"),
            "{response}"
        );
    }
    expect(server.get("/healthz").await, 200).await;
}

#[tokio::test]
async fn a_request_that_takes_too_long_is_answered() {
    let server = TestNode::start_api()
        .limits(|limits| limits.request_timeout = Duration::from_millis(150))
        .await;
    // A body that never ends.
    let mut stream = TcpStream::connect(server.http_addr())
        .await
        .expect("the node listens");
    let head =
        b"PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 10\r\n\r\nabc";
    stream
        .write_all(head)
        .await
        .expect("the node reads the connection");
    let mut response = Vec::new();
    let _closed = timeout(DEADLINE, stream.read_to_end(&mut response))
        .await
        .expect("the node answers");
    let response = String::from_utf8_lossy(&response).into_owned();
    assert!(response.starts_with("HTTP/1.1 503 "), "{response}");
    assert!(
        response.contains("urn:problem-type:grapevine:timeout"),
        "{response}"
    );
    assert!(
        response.to_ascii_lowercase().contains("retry-after: 1"),
        "{response}"
    );
}

#[tokio::test]
async fn a_shutdown_answers_accepted_requests_and_accepts_no_more() {
    let mut server = TestNode::start_api().await;
    let mut accepted = TcpStream::connect(server.http_addr())
        .await
        .expect("the server listens");
    let half = b"PUT /v1/kv/slow HTTP/1.1\r\nhost: x\r\ncontent-length: 2\r\n\r\n1";
    accepted.write_all(half).await.expect("the server reads");
    server.wait_for_requests(1).await;
    server.begin_stop();
    let refused = async {
        while TcpStream::connect(server.http_addr()).await.is_ok() {
            tokio::task::yield_now().await;
        }
    };
    timeout(DEADLINE, refused)
        .await
        .expect("the listener closes");
    accepted.write_all(b"2").await.expect("the server reads");
    let mut response = String::new();
    timeout(DEADLINE, accepted.read_to_string(&mut response))
        .await
        .expect("the node answers")
        .expect("the response can be read");
    assert!(response.starts_with("HTTP/1.1 204 "), "{response}");
    timeout(DEADLINE, server.shutdown())
        .await
        .expect("it ends in time");
}

/// Sends `request` unchanged, closes the sending side, and reads the response to its end.
async fn response_to_half_closed(server: &TestNode, request: &str) -> String {
    let mut stream = TcpStream::connect(server.http_addr())
        .await
        .expect("the server listens");
    stream
        .write_all(request.as_bytes())
        .await
        .expect("the server reads");
    stream.shutdown().await.expect("the connection is open");
    let mut response = String::new();
    stream
        .read_to_string(&mut response)
        .await
        .expect("the server answers");
    response
}

#[tokio::test]
async fn a_client_that_closes_its_sending_side_gets_its_response() {
    let server = TestNode::start_api().await;
    let request =
        "POST /v1/counters/half/increment HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n";
    let response = response_to_half_closed(&server, request).await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    assert!(
        response.contains(r#"{"key":"half","value":1}"#),
        "{response}"
    );
}

#[tokio::test]
async fn a_giant_body_is_refused_before_it_arrives() {
    let server = TestNode::start_api().await;
    let request = "PUT /v1/kv/q HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: 99999999999\r\n\r\nabc";
    let response = response_to_half_closed(&server, request).await;
    assert!(response.starts_with("HTTP/1.1 413"), "{response}");
}

#[tokio::test]
async fn a_json_patch_is_refused() {
    let server = TestNode::start_api().await;
    let patch = server
        .request("PATCH", "/v1/contacts/anybody")
        .header("content-type", "application/json-patch+json")
        .body(r#"{"title":"x"}"#);
    expect_problem(send(patch).await, 415, Some("Content-Type")).await;
}

#[tokio::test]
async fn a_json_object_with_a_repeated_member_is_refused() {
    let server = TestNode::start_api().await;
    for (method, path, body, member) in [
        (
            "POST",
            "/v1/counters/visits/increment",
            r#"{"by": 1, "by": 100}"#,
            "by",
        ),
        (
            "PUT",
            "/v1/contacts/ada",
            r#"{"name": "Ada", "phones": [{"number": "1", "number": "2"}]}"#,
            "phones[0].number",
        ),
        (
            "PATCH",
            "/v1/contacts/ada",
            r#"{"note": null, "note": "x"}"#,
            "note",
        ),
        (
            "POST",
            "/v1/merge",
            r#"{"now": 0, "edits": [], "edits": []}"#,
            "edits",
        ),
    ] {
        let request = server
            .request(method, path)
            .header("content-type", "application/json");
        expect_problem(send(request.body(body)).await, 422, Some(member)).await;
    }
    assert_eq!(
        expect(server.get("/v1/counters/visits").await, 200).await["value"],
        0
    );
}

#[tokio::test]
async fn connections_that_are_too_slow_or_idle_are_closed() {
    let server = TestNode::start_api()
        .limits(|limits| limits.headers_within = Duration::from_millis(200))
        .await;
    let mut stream = TcpStream::connect(server.http_addr())
        .await
        .expect("the node listens");
    let head = b"GET /ping HTTP/1.1\r\n";
    stream
        .write_all(head)
        .await
        .expect("the node reads the connection");
    // The headers never end, and arrive steadily.
    let slow = async {
        let mut closed = [0];
        loop {
            tokio::select! {
                read = stream.read(&mut closed) => if read.is_err() || matches!(read, Ok(0)) {
                    return;
                },
                () = tokio::time::sleep(Duration::from_millis(20)) => {
                    if stream.write_all(b"X: y\r\n").await.is_err() {
                        return;
                    }
                }
            }
        }
    };
    timeout(DEADLINE, slow)
        .await
        .expect("the server closes the connection in time");
    // A connection that is silent between two requests is closed too.
    let mut idle = TcpStream::connect(server.http_addr())
        .await
        .expect("the node listens");
    let request = b"GET /ping HTTP/1.1\r\nHost: localhost\r\n\r\n";
    idle.write_all(request)
        .await
        .expect("the node reads the connection");
    let mut response = Vec::new();
    let _closed = timeout(DEADLINE, idle.read_to_end(&mut response))
        .await
        .expect("the connection is closed in time");
    assert!(response.ends_with(b"pong"));
}

#[tokio::test]
async fn a_wrong_path_or_method_names_the_likely_one() {
    let server = TestNode::start_api().await;
    for (path, status, advice) in [
        ("/contacts", 404, "try /v1/contacts,"),
        ("/api/counter/a/incr", 404, "/v1/counters/{key}/increment"),
        ("/nowhere", 404, "API; see /docs"),
        ("/v1/counters/a", 405, "POST /v1/counters/{key}/increment"),
        ("/v1/kv/a", 405, "PUT /v1/kv/{key} (Store"),
    ] {
        let response = send(server.request("POST", path).body("hello")).await;
        let problem = expect(response, status).await;
        assert!(problem["detail"].to_string().contains(advice), "{problem}");
    }
}
