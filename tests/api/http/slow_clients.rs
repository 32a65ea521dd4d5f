//! Large requests and responses cross a slow link, although they take longer than every time limit.
//! A client or a node that stops is still noticed.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::Path,
    time::Duration,
};

use grapevine_client::{Client, ClientError, ClientOptions};
use rand::{Rng as _, SeedableRng as _, rngs::Xoshiro256PlusPlus};
use serde_json::json;
use tokio::{
    fs::File,
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};

use crate::support::{
    nodes::{TestCluster, TestNode, url},
    proxy::{Shape, ShapedProxy},
    responses::expect,
    wait::DEADLINE,
};

const FREE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// The time limit of the node and of the client.
const LIMIT_MS: u64 = 2_000;
/// 128 kbit/s.
const SLOW: Shape = Shape {
    delay: Duration::from_millis(100),
    bytes_per_second: 16_000,
};
/// So many bytes take twice the time limit.
const LARGE: usize = 64_000;

async fn start(site: &TestCluster) -> TestNode {
    let mut config = site.config("ann", &[]);
    config.redis = Some(FREE);
    config.request_timeout_ms = LIMIT_MS;
    TestNode::start(config).await
}

fn client(url: &str) -> Client {
    let options = ClientOptions::default().node(url).expect("a valid address");
    let options = options.response_timeout(Duration::from_millis(LIMIT_MS));
    options.rounds(1).connect().expect("the client has a node")
}

async fn slow_client(node: &TestNode) -> (Client, ShapedProxy) {
    let proxy = ShapedProxy::start(node.http_addr().to_string(), SLOW).await;
    (client(&format!("http://{}", proxy.address())), proxy)
}

async fn back_up(client: &Client, path: &Path) -> Result<(), ClientError> {
    let mut file = File::create(path).await.expect("the file can be made");
    client.bundles().backup(&mut file, |_| {}).await
}

/// Returns bytes that cannot be compressed.
fn noise() -> Vec<u8> {
    let mut bytes = vec![0; LARGE];
    Xoshiro256PlusPlus::seed_from_u64(1).fill_bytes(&mut bytes);
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_a_bundle_and_a_redis_command_cross_a_slow_link() {
    let site = TestCluster::new();
    let node = start(&site).await;
    let fast = client(&url(&node));
    let stored = fast.kv().put("stored", "a/b", noise()).await;
    stored.expect("the node answers");
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let [bundle, copy] = ["bundle", "copy"].map(|name| directory.path().join(name));
    back_up(&fast, &bundle).await.expect("the node answers");

    let upload = async {
        let (slow, _link) = slow_client(&node).await;
        slow.kv().put("sent", "a/b", noise()).await
    };
    let download = async {
        let (slow, _link) = slow_client(&node).await;
        slow.kv().get("stored").await
    };
    let import = async {
        let (slow, _link) = slow_client(&node).await;
        slow.bundles().import(&bundle).await
    };
    let export = async {
        let (slow, _link) = slow_client(&node).await;
        back_up(&slow, &copy).await
    };
    let redis = async {
        let address = node.redis_addr().expect("the node serves Redis clients");
        let link = ShapedProxy::start(address.to_string(), SLOW).await;
        let mut stream = TcpStream::connect(link.address()).await?;
        let head = format!("*3\r\n$3\r\nSET\r\n$1\r\nr\r\n${LARGE}\r\n");
        let command = [head.as_bytes(), &noise(), b"\r\n"].concat();
        stream.write_all(&command).await?;
        let mut reply = [0; 5];
        stream.read_exact(&mut reply).await.map(|_| reply)
    };
    let (upload, download, import, export, redis) =
        tokio::join!(upload, download, import, export, redis);
    upload.expect("the upload ends");
    let value = download.expect("the download ends").expect("a value");
    assert_eq!(value.value.bytes, noise());
    import.expect("the import ends");
    export.expect("the backup ends");
    assert!(copy.metadata().expect("the file exists").len() > LARGE as u64);
    assert_eq!(&redis.expect("the command ends"), b"+OK\r\n");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_that_only_trickles_is_refused() {
    let site = TestCluster::new();
    let node = start(&site).await;
    let trickle = async |request: &str| {
        let stream = TcpStream::connect(node.http_addr()).await;
        let (mut from, mut to) = stream.expect("the node listens").into_split();
        let head =
            format!("{request} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 999999\r\n\r\n");
        let sending = tokio::spawn(async move {
            let mut bytes = head.as_bytes();
            while to.write_all(bytes).await.is_ok() {
                bytes = &[0; 100];
                sleep(Duration::from_millis(200)).await;
            }
        });
        let mut status = [0; 12];
        let read = timeout(DEADLINE, from.read_exact(&mut status)).await;
        read.expect("the node responds in time").expect("a status");
        assert_eq!(&status, b"HTTP/1.1 503");
        sending.abort();
    };
    tokio::join!(trickle("PUT /v1/kv/a"), trickle("POST /v1/bundle"));
    node.shutdown().await;
}

#[tokio::test]
async fn the_client_notices_a_response_that_stops() {
    let listener = TcpListener::bind(FREE).await.expect("a free port");
    let address = listener.local_addr().expect("the socket is bound");
    let _node = tokio::spawn(async move {
        let mut open = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            let _request = stream.read(&mut [0; 4_096]).await;
            let begun = b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nabc";
            let _sent = stream.write_all(begun).await;
            open.push(stream);
        }
    });
    let options = ClientOptions::default().node(&format!("http://{address}"));
    let options = options.expect("a valid address").rounds(1);
    let client = options.response_timeout(Duration::from_secs(1)).connect();
    let client = client.expect("the client has a node");
    let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    let kv = client.kv();
    let both = async { tokio::join!(kv.get("a"), back_up(&client, file.path())) };
    let (value, backup) = timeout(DEADLINE, both).await.expect("the client gives up");
    for error in [value.err(), backup.err()] {
        let error = error.expect("the response is incomplete").to_string();
        assert!(error.contains("stopped"), "{error}");
    }
}

#[tokio::test]
async fn a_slow_upload_does_not_make_an_offline_edit_newer() -> io::Result<()> {
    let server = TestNode::start_api().await;
    server.json("PUT", "/v1/kv/note", &json!("later")).await;
    let edit = json!({
        "id": "01990000-0000-7000-8000-000000000000", "at": 0, "collection": "kv",
        "key": "note", "op": "put", "text": "earlier",
    });
    let body = json!({"now": 60_000, "edits": [edit]}).to_string();
    let head = format!(
        "POST /v1/merge HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\nExpect: 100-continue\r\nConnection: close\r\n\r\n",
        body.len()
    );
    let mut stream = TcpStream::connect(server.http_addr()).await?;
    stream.write_all(head.as_bytes()).await?;
    // The node sends `100 Continue` when it begins to read the body.
    timeout(DEADLINE, stream.peek(&mut [0])).await??;
    server.clock.advance(Duration::from_secs(120));
    stream.write_all(body.as_bytes()).await?;
    let mut response = String::new();
    timeout(DEADLINE, stream.read_to_string(&mut response)).await??;
    assert!(response.contains("200 OK"), "{response}");
    assert_eq!(expect(server.get("/v1/kv/note").await, 200).await, "later");
    Ok(())
}
