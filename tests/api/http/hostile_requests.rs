//! Raw bytes to a real node: ambiguous lengths do not smuggle a request, a compressed body is not
//! unpacked, endless headers and silence are bounded, and every client gets its own answers.

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use crate::support::{
    client::NodeClient,
    nodes::{self, TestCluster, TestNode},
    wait::DEADLINE,
};

/// Sends `bytes` unchanged and reads until the node closes the connection.
async fn raw(node: &TestNode, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(node.http_addr())
        .await
        .expect("the node listens");
    // The node may close the connection before it has read everything.
    let _reset = stream.write_all(bytes).await;
    let mut response = Vec::new();
    let _reset = timeout(DEADLINE, stream.read_to_end(&mut response))
        .await
        .expect("the connection is closed in time");
    String::from_utf8_lossy(&response).into_owned()
}

fn response_count(text: &str) -> usize {
    text.matches("HTTP/1.1 ").count()
}

const SMUGGLED: &str =
    "PUT /v1/kv/smuggled HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx";

#[tokio::test]
async fn a_request_with_an_ambiguous_length_smuggles_nothing() {
    let node = TestCluster::new().start("alone", &[]).secret().await;
    let heads = [
        // Both lengths, in either order: the bytes after the chunks might belong to another
        // request, so the node answers none.
        "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n",
        "Transfer-Encoding: chunked\r\nContent-Length: 5\r\n",
        "Content-Length: 5\r\nTransfer-Encoding: xchunked\r\n",
        "Content-Length: 5\r\nTransfer-Encoding: chunked, identity\r\n",
        "Content-Length: 5\r\nTransfer-Encoding: identity\r\n",
        // Two different lengths, and invalid lengths.
        "Content-Length: 5\r\nContent-Length: 0\r\n",
        "Content-Length: 0\r\nContent-Length: 5\r\n",
        "Content-Length: 5, 0\r\n",
        "Content-Length: +5\r\n",
        "Content-Length: -5\r\n",
        "Content-Length: 0x5\r\n",
        "Content-Length: 5 5\r\n",
        "Content-Length: 99999999999999999999999\r\n",
        // Header names that some servers accept and others do not.
        "Transfer-Encoding : chunked\r\n",
        "Content-Length : 5\r\n",
        " Content-Length: 5\r\n",
        "X: y\r\n Transfer-Encoding: chunked\r\n",
        "X: y\nTransfer-Encoding: chunked\0\r\n",
    ];
    for head in heads {
        let request =
            format!("PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n{head}\r\n0\r\n\r\n{SMUGGLED}");
        let response = raw(&node, request.as_bytes()).await;
        assert!(response_count(&response) <= 1, "{head:?}: {response}");
        let client = NodeClient::new(nodes::url(&node));
        let smuggled = client.get_kv("smuggled").await.expect("the node answers");
        assert_eq!(smuggled, None, "{head:?}: {response}");
    }
}

#[tokio::test]
async fn an_invalid_chunk_ends_the_connection() {
    let node = TestCluster::new().start("alone", &[]).secret().await;
    for chunks in [
        "5\r\nab\r\n0\r\n\r\n",
        "zz\r\nab\r\n",
        "-1\r\nab\r\n",
        "ffffffffffffffffff\r\nab\r\n",
        "2;\nx\r\nab\r\n0\r\n\r\n",
    ] {
        let request = format!(
            "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}{SMUGGLED}"
        );
        let mut stream = TcpStream::connect(node.http_addr())
            .await
            .expect("the node listens");
        stream
            .write_all(request.as_bytes())
            .await
            .expect("the node reads the connection");
        stream.shutdown().await.expect("the connection is open");
        let mut response = Vec::new();
        let _reset = timeout(DEADLINE, stream.read_to_end(&mut response))
            .await
            .expect("the connection is closed in time");
        let response = String::from_utf8_lossy(&response);
        assert!(response_count(&response) <= 1, "{chunks:?}: {response}");
        let client = NodeClient::new(nodes::url(&node));
        assert_eq!(
            client.get_kv("smuggled").await.expect("the node answers"),
            None,
            "{chunks:?}"
        );
    }
}

#[tokio::test]
async fn a_compressed_body_is_refused() {
    let node = TestCluster::new().start("alone", &[]).secret().await;
    for coding in ["gzip", "br", "identity, gzip", "x"] {
        let request = format!(
            "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Encoding: {coding}\r\nContent-Length: 4\r\n\r\nabcd"
        );
        let response = raw(&node, request.as_bytes()).await;
        assert!(
            response.starts_with("HTTP/1.1 415 "),
            "{coding}: {response}"
        );
        assert!(response.contains("accept-encoding: identity"), "{response}");
        assert!(
            response.contains("\"field\":\"Content-Encoding\""),
            "{response}"
        );
    }
    let plain = "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Encoding: identity\r\nContent-Length: 4\r\n\r\nabcd";
    assert!(
        raw(&node, plain.as_bytes())
            .await
            .starts_with("HTTP/1.1 204 ")
    );
}

#[tokio::test]
async fn too_many_or_too_large_headers_are_refused() {
    let node = TestCluster::new().start("alone", &[]).secret().await;
    let many = "X: y\r\n".repeat(101);
    let long = format!("X: {}\r\n", "y".repeat(64 * 1_024));
    let name = format!("{}: y\r\n", "x".repeat(64 * 1_024));
    for flood in [many, long, name] {
        let request = format!("GET /ping HTTP/1.1\r\nHost: localhost\r\n{flood}\r\n");
        let response = raw(&node, request.as_bytes()).await;
        assert!(
            response.is_empty() || response.starts_with("HTTP/1.1 431 "),
            "{response}"
        );
        assert!(!response.contains("pong"));
    }
    // Headers that never end are not kept either.
    let mut stream = TcpStream::connect(node.http_addr())
        .await
        .expect("the node listens");
    let _open = stream
        .write_all(b"GET /ping HTTP/1.1\r\nHost: localhost\r\n")
        .await;
    let flood = async {
        loop {
            if stream
                .write_all(&b"X: yyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyy\r\n".repeat(100))
                .await
                .is_err()
            {
                break;
            }
        }
    };
    timeout(DEADLINE, flood).await.expect("the node closes");
    let within = "X: y\r\n".repeat(90);
    let request =
        format!("GET /ping HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{within}\r\n");
    assert!(raw(&node, request.as_bytes()).await.ends_with("pong"));
}

#[tokio::test]
async fn pipelined_requests_are_answered_in_order() {
    let node = TestCluster::new().start("alone", &[]).secret().await;
    let both = |number: usize| {
        format!(
            "PUT /v1/kv/{number} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\n{number:03}\
             GET /v1/kv/{number} HTTP/1.1\r\nHost: localhost\r\n\r\n"
        )
    };
    let mut requests = (0..200).map(both).collect::<Vec<_>>().concat();
    requests.push_str("GET /ping HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    let response = raw(&node, requests.as_bytes()).await;
    assert_eq!(response_count(&response), 401);
    let bodies: Vec<&str> = response
        .split("HTTP/1.1 200 OK\r\n")
        .skip(1)
        .filter_map(|response| response.split("\r\n\r\n").nth(1))
        .map(|body| body.split("HTTP/1.1").next().unwrap_or_default())
        .collect();
    for (number, body) in bodies[..200].iter().enumerate() {
        assert_eq!(*body, format!("{number:03}"));
    }
    assert_eq!(bodies[200], "pong");
}
