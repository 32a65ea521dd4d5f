//! The page of a node, and what web pages cannot do: use the browser of a user to change data on a
//! node.

use super::world::World;
use crate::support::responses::send;

const EVIL: &str = "https://evil.example";

#[tokio::test]
async fn a_page_of_another_origin_cannot_write_to_an_open_node() {
    let world =
        World::set(|config| config.cors_origins = vec!["https://good.example".to_owned()]).await;
    let count = async |origin: &str| {
        let request = world.request(0, "", "POST", "/v1/counters/visits/increment");
        send(request.header("origin", origin))
            .await
            .status()
            .as_u16()
    };
    assert_eq!(count(EVIL).await, 403);
    assert_eq!(count("null").await, 403);
    assert_eq!(count("https://good.example").await, 200);
    let own = format!("http://127.0.0.1:{}", world.nodes[0].http_addr().port());
    assert_eq!(count(&own).await, 200);
    // A WebSocket begins with a GET, which any page may send.
    let socket = world
        .request(0, "", "GET", "/v1/watch")
        .header("origin", EVIL);
    let socket = socket
        .header("connection", "upgrade")
        .header("upgrade", "websocket");
    assert_eq!(send(socket).await.status().as_u16(), 403);
    let read = world
        .request(0, "", "GET", "/v1/counters/visits")
        .header("origin", EVIL);
    let read = send(read).await;
    assert!(!read.headers().contains_key("access-control-allow-origin"));
    assert_eq!(
        read.headers()["cross-origin-resource-policy"],
        "same-origin"
    );
    let first = world
        .request(0, "", "POST", "/v1/tokens/first")
        .header("origin", EVIL);
    assert_eq!(send(first).await.status().as_u16(), 403);
}

#[tokio::test]
async fn an_open_node_refuses_a_host_name_that_is_not_its_own() {
    let world =
        World::set(|config| config.cors_origins = vec!["https://good.example".to_owned()]).await;
    let status = async |token: &str, path: &str, host: &str| {
        let request = world.request(0, token, "GET", path).header("host", host);
        send(request).await.status().as_u16()
    };
    for host in [
        "127.0.0.1:7801",
        "localhost:7801",
        "[::1]:7801",
        "good.example",
    ] {
        assert_eq!(status("", "/v1/kv", host).await, 200, "{host}");
    }
    assert_eq!(status("", "/v1/kv", "evil.example:7801").await, 421);
    assert_eq!(status("", "/ping", "evil.example:7801").await, 200);
    // With tokens the host name does not matter: the page has no token.
    let admin = world.first().await;
    assert_eq!(status(&admin, "/v1/kv", "evil.example:7801").await, 200);
}

#[tokio::test]
async fn a_browser_does_not_run_a_stored_page() {
    let world = World::with_nodes(1).await;
    let page = "<script>fetch('/v1/tokens/first', {method: 'POST'})</script>";
    let put = world
        .request(0, "", "PUT", "/v1/kv/page.html")
        .header("content-type", "text/html");
    assert_eq!(send(put.body(page)).await.status().as_u16(), 204);
    let read = send(world.request(0, "", "GET", "/v1/kv/page.html")).await;
    let policy = read.headers()["content-security-policy"]
        .to_str()
        .expect("ASCII");
    assert!(
        policy.contains("sandbox") && policy.contains("default-src 'none'"),
        "{policy}"
    );
    assert!(!policy.contains("allow-"), "{policy}");
    assert_eq!(read.headers()["x-content-type-options"], "nosniff");
    assert_eq!(read.headers()["content-type"], "text/html");
    assert_eq!(read.headers()["cache-control"], "private, no-cache");
    assert!(!read.headers().contains_key("strict-transport-security"));
    for path in ["/v1/kv", "/v1/nowhere", "/ping", "/v1/cluster"] {
        let response = send(world.request(0, "", "GET", path)).await;
        for name in [
            "x-content-type-options",
            "content-security-policy",
            "cache-control",
        ] {
            assert!(response.headers().contains_key(name), "{path}: {name}");
        }
    }
}

#[tokio::test]
async fn the_id_of_a_request_is_in_its_problem() {
    let world = World::with_nodes(1).await;
    let missing = async |id: Option<&str>| {
        let mut request = world.request(0, "", "GET", "/v1/kv/none");
        if let Some(id) = id {
            request = request.header("x-request-id", id);
        }
        let response = send(request).await;
        let header = response.headers()["x-request-id"]
            .to_str()
            .expect("ASCII")
            .to_owned();
        let problem: serde_json::Value = response.json().await.expect("a problem");
        assert_eq!(problem["request_id"], header);
        header
    };
    assert_eq!(missing(Some("trace-7")).await, "trace-7");
    let one = missing(None).await;
    let other = missing(Some("a b")).await;
    assert_ne!(one, other);
    assert_eq!((one.len(), other.len()), (16, 16));
    let found = world
        .request(0, "", "GET", "/v1/kv")
        .header("x-request-id", "trace-8");
    assert_eq!(send(found).await.headers()["x-request-id"], "trace-8");
}

#[tokio::test]
async fn the_page_and_its_files_need_no_token_and_run_only_scripts_of_the_node() {
    let world = World::with_nodes(1).await;
    world.first().await;
    let read = async |path: &str| send(world.request(0, "", "GET", path)).await;
    let page = read("/").await;
    assert_eq!(page.headers()["content-type"], "text/html; charset=utf-8");
    let policy = page.headers()["content-security-policy"].to_str();
    let policy = policy.expect("ASCII").to_owned();
    assert!(
        policy.contains("default-src 'none'; script-src 'self';") && !policy.contains("unsafe"),
        "{policy}"
    );
    let html = page.text().await.expect("the page is text");
    let files = html.split('"').filter_map(|text| text.strip_prefix('.'));
    for path in files.chain(["/client.js", "/service-worker.js"]) {
        let file = read(path).await;
        assert_eq!(file.status().as_u16(), 200, "{path}");
        assert_eq!(
            file.headers()["cache-control"],
            "private, no-cache",
            "{path}"
        );
    }
    for path in [
        "/web/x/page/none.js",
        "/web/x/../Cargo.toml",
        "/web/x/client/package.json",
    ] {
        assert_eq!(read(path).await.status().as_u16(), 404, "{path}");
    }
    let viewer = read("/docs/swagger-ui-bundle.js").await;
    assert_eq!(viewer.status().as_u16(), 200);
    viewer.bytes().await.expect("the response is complete");
    // A service worker must not keep the files of another version.
    let other = read("/web/other/page/main.js").await;
    assert_eq!(other.headers()["cache-control"], "no-store");
}

#[tokio::test]
async fn the_client_is_sent_compressed_and_once() {
    let world = World::with_nodes(1).await;
    let entry = send(world.request(0, "", "GET", "/client.js")).await;
    let entry = entry.text().await.expect("a script is text");
    let path = entry
        .split('"')
        .find(|text| text.ends_with("/grapevine.js"));
    let path = path.and_then(|path| path.strip_prefix('.'));
    let path = path.expect("the client imports its main module by a relative path");
    let read = async |name: &str, value: &str| {
        let request = world.request(0, "", "GET", path).header(name, value);
        send(request).await
    };
    let plain = read("accept-encoding", "identity").await;
    let gzip = read("accept-encoding", "gzip, br").await;
    assert_eq!(gzip.headers()["content-encoding"], "gzip");
    assert_eq!(gzip.headers()["vary"], "Accept-Encoding");
    let tag = gzip.headers()["etag"].to_str().expect("ASCII").to_owned();
    assert_ne!(plain.headers()["etag"], tag);
    let [plain, gzip] = [plain.bytes().await, gzip.bytes().await];
    let [plain, gzip] = [plain, gzip].map(|bytes| bytes.expect("the response is complete").len());
    assert!(gzip * 2 < plain, "{gzip} of {plain}");
    let again = world
        .request(0, "", "GET", path)
        .header("accept-encoding", "gzip");
    let again = send(again.header("if-none-match", tag)).await;
    assert_eq!(again.status().as_u16(), 304);
}

#[tokio::test]
async fn an_open_node_refuses_proxies_and_other_pages_of_this_machine_unless_it_is_meant_to_be_open()
 {
    const PAGE: &str = "http://localhost:5173";
    let statuses = async |world: &World, token: &str| {
        let mut statuses = Vec::new();
        for (name, value) in [
            ("origin", PAGE),
            ("x-forwarded-for", "192.0.2.1"),
            ("forwarded", "for=192.0.2.1"),
        ] {
            for (method, path) in [("GET", "/v1/kv"), ("POST", "/v1/counters/a/increment")] {
                let request = world.request(0, token, method, path);
                let response = send(request.header(name, value)).await;
                let is_readable = response
                    .headers()
                    .contains_key("access-control-allow-origin");
                assert_eq!(is_readable, name == "origin" && response.status() == 200);
                statuses.push(response.status().as_u16());
            }
        }
        statuses
    };
    let world = World::with_nodes(1).await;
    assert_eq!(statuses(&world, "").await, [403, 403, 503, 503, 503, 503]);
    assert_eq!(statuses(&world, &world.first().await).await, [200; 6]);
    let named = World::set(|config| config.cors_origins = vec![PAGE.to_owned()]).await;
    assert_eq!(statuses(&named, "").await, [200, 200, 503, 503, 503, 503]);
    let insecure = World::set(|config| config.insecure = true).await;
    assert_eq!(statuses(&insecure, "").await, [200; 6]);
    let dev = World::set(|config| config.is_playground = true).await;
    assert_eq!(statuses(&dev, "").await, [200; 6]);
}

#[tokio::test]
async fn only_a_plain_path_of_a_proxy_is_put_in_front_of_a_location() {
    let world = World::set(|_| {}).await;
    let long = "/a".repeat(65);
    let plain = [("/gv", "/gv"), ("/apps/gv-1/", "/apps/gv-1")];
    let ignored = [
        "/",
        "gv",
        "//evil.example",
        "/\\evil",
        "/a/..",
        "/a\"",
        EVIL,
        &long,
    ];
    for (sent, prefix) in plain.into_iter().chain(ignored.map(|sent| (sent, ""))) {
        let request = world.request(0, "", "POST", "/v1/topics/news/messages");
        let request = request.json(&serde_json::json!({"author": "ann", "body": "hello"}));
        let response = send(request.header("x-forwarded-prefix", sent)).await;
        let location = response.headers()["location"].to_str().expect("ASCII");
        assert!(location.starts_with(&format!("{prefix}/v1/")), "{location}");
    }
}
