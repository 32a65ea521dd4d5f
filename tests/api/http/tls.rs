//! TLS: only secure versions are accepted, a new certificate needs no restart, a broken one changes
//! nothing, silent connections hold no permit, and a client trusts only the authority that it is
//! given.

use std::{
    fs,
    io::ErrorKind,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use grapevine_client::{ClientError, ClientOptions};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::{
    ClientConfig, RootCertStore, SupportedProtocolVersion,
    crypto::ring,
    pki_types::{CertificateDer, ServerName, pem::PemObject as _},
    version::{TLS12, TLS13},
};
use serde_json::Value;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::support::{
    nodes::{self, TestCluster, TestNode},
    program::{error_message, grapevine, run},
    redis::RedisClient,
    responses::send,
    wait::{DEADLINE, until},
};

/// A certificate authority that is in no trust store.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::new(Vec::new()).expect("a list without names is valid");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let kind = rcgen::DnType::CommonName;
        params.distinguished_name.push(kind, name);
        let key_pair = KeyPair::generate().expect("a key can be generated");
        let issuer = CertifiedIssuer::self_signed(params, key_pair);
        Self {
            issuer: issuer.expect("the certificate can be signed"),
        }
    }

    fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// Issues a certificate for this machine. Returns it and its key in PEM.
    fn issue(&self) -> (String, String) {
        let names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
        let params = CertificateParams::new(names).expect("the names are valid");
        let key = KeyPair::generate().expect("a key can be generated");
        let cert = params.signed_by(&key, &self.issuer);
        (
            cert.expect("the certificate can be signed").pem(),
            key.serialize_pem(),
        )
    }
}

/// A node that serves over TLS.
struct TlsNode {
    node: TestNode,
    cert: PathBuf,
    key: PathBuf,
    site: TestCluster,
}

impl TlsNode {
    async fn by(authority: &Authority) -> Self {
        let site = TestCluster::new();
        let cert = site.data("cert.pem");
        let key = site.data("key.pem");
        write(&authority.issue(), &cert, &key);
        let mut config = site.config("alone", &[]);
        config.tls_cert = Some(cert.clone());
        config.tls_key = Some(key.clone());
        config.cluster_secrets = nodes::secrets();
        config.redis = Some(config.http);
        let node = TestNode::start(config).await;
        Self {
            node,
            cert,
            key,
            site,
        }
    }

    fn url(&self) -> String {
        format!("https://localhost:{}", self.node.http_addr().port())
    }

    /// The response to `GET /ping`, for a client that trusts only `authority` and supports
    /// `versions`.
    async fn ping(
        &self,
        authority: &Authority,
        versions: &[&'static SupportedProtocolVersion],
    ) -> Result<String, String> {
        let mut stream = self.connect(authority, versions, b"http/1.1").await?;
        let request = b"GET /ping HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
        stream
            .write_all(request)
            .await
            .map_err(|error| error.to_string())?;
        let mut response = String::new();
        let read = timeout(DEADLINE, stream.read_to_string(&mut response)).await;
        read.expect("the node answers")
            .map_err(|error| error.to_string())?;
        Ok(response)
    }

    /// Connects with `protocol`, such as `h2`.
    async fn connect(
        &self,
        authority: &Authority,
        versions: &[&'static SupportedProtocolVersion],
        protocol: &[u8],
    ) -> Result<TlsStream<TcpStream>, String> {
        let address = self.node.http_addr();
        let stream = connect(address, authority, versions, vec![protocol.to_vec()]).await;
        let stream = stream.map_err(|error| error.to_string())?;
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(protocol));
        Ok(stream)
    }
}

/// Connects with TLS, as a client that trusts only `authority`, supports `versions` and offers
/// `protocols`.
async fn connect(
    address: SocketAddr,
    authority: &Authority,
    versions: &[&'static SupportedProtocolVersion],
    protocols: Vec<Vec<u8>>,
) -> std::io::Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    let der =
        CertificateDer::from_pem_slice(authority.pem().as_bytes()).expect("the certificate is PEM");
    roots.add(der).expect("the file has a certificate");
    #[expect(
        deprecated,
        reason = "post-quantum key exchange needs aws-lc, a long build in C"
    )]
    let mut config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_protocol_versions(versions)
        .expect("the versions are supported")
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = protocols;
    let stream = TcpStream::connect(address).await;
    let name = ServerName::try_from("localhost").expect("the name is valid");
    let connector = TlsConnector::from(Arc::new(config));
    connector
        .connect(name, stream.expect("the node listens"))
        .await
}

fn write((cert, key): &(String, String), cert_path: &Path, key_path: &Path) {
    fs::write(cert_path, cert).expect("the file can be written");
    fs::write(key_path, key).expect("the file can be written");
}

#[tokio::test]
async fn tls_1_2_and_1_3_are_accepted_and_nothing_older() {
    let authority = Authority::new("ours");
    let served = TlsNode::by(&authority).await;
    for version in [&TLS12, &TLS13] {
        let response = served
            .ping(&authority, &[version])
            .await
            .expect("the node supports this version");
        assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
        assert!(
            response.contains("strict-transport-security: max-age="),
            "{response}"
        );
        assert!(response.ends_with("pong"), "{response}");
    }
    // The client hello of TLS 1.1, with cipher suites that every version knows and the extensions
    // that 1.2 requires.
    let mut hello = vec![3, 2];
    hello.extend([7; 32]);
    hello.extend([0, 0, 4, 0xc0, 0x13, 0xc0, 0x2f, 1, 0]);
    let signatures = [0, 13, 0, 6, 0, 4, 4, 1, 4, 3];
    let groups = [0, 10, 0, 6, 0, 4, 0, 0x17, 0, 0x1d];
    let points = [0, 11, 0, 2, 1, 0];
    hello.extend([0, 26]);
    hello.extend(signatures.into_iter().chain(groups).chain(points));
    let length = u8::try_from(hello.len()).expect("the message is short");
    let mut record = vec![0x16, 3, 1, 0, length + 4, 1, 0, 0, length];
    record.extend(hello);
    let mut stream = TcpStream::connect(served.node.http_addr())
        .await
        .expect("the node listens");
    stream
        .write_all(&record)
        .await
        .expect("the node reads the connection");
    let mut response = Vec::new();
    let read = timeout(DEADLINE, stream.read_to_end(&mut response)).await;
    read.expect("the connection is closed in time")
        .expect("the stream ends without an error");
    // A fatal alert: protocol_version.
    assert_eq!(
        (response.first(), response.last()),
        (Some(&0x15), Some(&70)),
        "{response:?}"
    );
    assert_eq!(response.get(5), Some(&2));
}

#[tokio::test]
async fn a_client_gets_the_protocol_that_it_prefers() {
    let authority = Authority::new("ours");
    let served = TlsNode::by(&authority).await;
    for (offered, expected) in [
        ("h2,http/1.1", "h2"),
        ("http/1.1,h2", "http/1.1"),
        ("h3,h2,http/1.1", "h2"),
        ("http/1.0,http/1.1", "http/1.1"),
    ] {
        for version in [&TLS12, &TLS13] {
            let protocols = offered.split(',').map(Vec::from).collect();
            let stream = connect(served.node.http_addr(), &authority, &[version], protocols).await;
            let stream = stream.expect("the handshake succeeds");
            let chosen = stream.get_ref().1.alpn_protocol();
            assert_eq!(chosen, Some(expected.as_bytes()), "{offered}");
        }
    }
}

/// A browser opens at most six connections to a node with HTTP/1.1, which as many tabs with a live
/// stream would use up.
#[tokio::test]
async fn live_streams_and_requests_share_an_http2_connection() {
    let authority = Authority::new("ours");
    let served = TlsNode::by(&authority).await;
    let stream = served.connect(&authority, &[&TLS13], b"h2").await;
    let stream = TokioIo::new(stream.expect("the node supports HTTP/2"));
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream)
        .await
        .expect("the node answers the handshake");
    tokio::spawn(connection);
    let request = |path: &str| {
        let uri = format!("https://localhost{path}");
        let request = hyper::Request::get(uri).header("origin", "https://localhost");
        request.body(String::new()).expect("the request is valid")
    };
    let mut streams = Vec::new();
    for _ in 0..20 {
        let response = sender.send_request(request("/v1/watch")).await;
        let response = response.expect("the node answers");
        assert_eq!(response.status(), 200);
        streams.push(response);
    }
    let response = sender.send_request(request("/ping")).await;
    assert_eq!(response.expect("the node answers").status(), 200);
    drop(streams);
}

#[tokio::test]
async fn a_stranger_that_reads_no_responses_is_disconnected_before_others_lack_memory() {
    let authority = Authority::new("ours");
    let served = TlsNode::by(&authority).await;
    let mut connections = tokio::task::JoinSet::new();
    let mut unread = Vec::new();
    for _ in 0..4 {
        let stream = served.connect(&authority, &[&TLS13], b"h2").await;
        let stream = TokioIo::new(stream.expect("the node supports HTTP/2"));
        let mut builder = http2::Builder::new(TokioExecutor::new());
        let opened = builder
            .initial_stream_window_size(0)
            .handshake(stream)
            .await;
        let (mut sender, connection) = opened.expect("the node answers the handshake");
        connections.spawn(connection);
        for _ in 0..99 {
            let request = hyper::Request::get("https://localhost/openapi.json").body(String::new());
            let response = sender
                .send_request(request.expect("the request is valid"))
                .await;
            unread.push((sender.clone(), response));
        }
    }
    // After a minute, the node would close them because they are idle.
    let closed = timeout(DEADLINE / 2, connections.join_next()).await;
    assert!(closed.is_ok(), "all connections are still open");
}

#[tokio::test]
async fn connections_without_a_handshake_do_not_keep_others_out() {
    let authority = Authority::new("ours");
    let served = TlsNode::by(&authority).await;
    let mut silent = Vec::new();
    for _ in 0..400 {
        let stream = TcpStream::connect(served.node.http_addr()).await;
        silent.push(stream.expect("the node listens"));
    }
    let response = served.ping(&authority, &[&TLS13]).await;
    assert!(response.expect("the node answers").ends_with("pong"));
    let first = silent[0].try_read(&mut [0]).map_err(|error| error.kind());
    assert_eq!(first, Err(ErrorKind::WouldBlock), "it is still open");
}

#[tokio::test]
async fn the_request_that_revokes_its_own_token_gets_the_new_one_over_http2() {
    let authority = Authority::new("ours");
    let served = TlsNode::by(&authority).await;
    let stream = served.connect(&authority, &[&TLS13], b"h2").await;
    let stream = TokioIo::new(stream.expect("the node supports HTTP/2"));
    let handshake = http2::handshake(TokioExecutor::new(), stream).await;
    let (mut sender, connection) = handshake.expect("the node answers the handshake");
    tokio::spawn(connection);
    let mut token = "none".to_owned();
    for path in ["first", "revoke-all", "revoke-all"] {
        let request = hyper::Request::post(format!("https://localhost/v1/tokens/{path}"))
            .header("authorization", format!("Bearer {token}"))
            .header("content-type", "application/json")
            .body("{}".to_owned());
        let response = sender.send_request(request.expect("it is valid")).await;
        let body = axum::body::Body::new(response.expect("the node answers").into_body());
        let body = axum::body::to_bytes(body, 4_096).await;
        let created: Value = serde_json::from_slice(&body.expect("it is complete")).expect("JSON");
        token = created["token"].as_str().expect("a token").to_owned();
    }
}

#[tokio::test]
async fn the_metrics_have_the_expiry_of_the_certificate() {
    let authority = Authority::new("ours");
    let served = TlsNode::by(&authority).await;
    let stream = served.connect(&authority, &[&TLS13], b"http/1.1").await;
    let mut stream = stream.expect("the node accepts the connection");
    let request = b"GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    stream.write_all(request).await.expect("the node reads");
    let mut text = String::new();
    let _closed = timeout(DEADLINE, stream.read_to_string(&mut text)).await;
    let expiry = CertificateParams::default().not_after.unix_timestamp();
    let line = format!("\ngrapevine_tls_certificate_expiry_timestamp_seconds {expiry}");
    assert!(text.contains(&line), "{text}");
}

#[tokio::test]
async fn a_tls_port_serves_plain_http_to_loopback_without_hsts() {
    let authority = Authority::new("ours");
    let served = TlsNode::by(&authority).await;
    let mut stream = TcpStream::connect(served.node.http_addr())
        .await
        .expect("the node listens");
    let request = b"GET /v1/kv HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    stream
        .write_all(request)
        .await
        .expect("the node reads the connection");
    let mut response = String::new();
    timeout(DEADLINE, stream.read_to_string(&mut response))
        .await
        .expect("the connection is closed in time")
        .expect("the response is complete");
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
    assert!(!response.contains("strict-transport"), "{response}");
    // The certificate protects no plain connection from DNS rebinding.
    let rebound = served.node.request("GET", "/v1/kv");
    assert_eq!(
        send(rebound.header("host", "evil.example")).await.status(),
        421
    );
    let response = served
        .ping(&authority, &[&TLS13])
        .await
        .expect("the node still answers over TLS");
    assert!(response.ends_with("pong") && response.contains("strict-transport"));
}

#[test]
fn a_client_sends_no_token_to_another_machine_in_clear() -> Result<(), ClientError> {
    for (node, is_private) in [
        ("ship.example", false),
        ("http://192.0.2.7:7801", false),
        ("http://127.0.0.1.example:7801", false),
        ("https://ship.example", true),
        ("localhost", true),
        ("[::1]:7801", true),
    ] {
        let open = ClientOptions::default().node("localhost:1")?.node(node)?;
        let options = open.clone().access_token("hush")?;
        assert_eq!(options.clone().connect().is_ok(), is_private, "{node}");
        options.allow_plaintext(true).connect()?;
        open.connect()?;
    }
    let refused = ClientOptions::default().node("https://ann:hu/sh@ship.example");
    let message = refused.expect_err("an address has no password").to_string();
    assert!(!message.contains("hu/"), "{message}");
    Ok(())
}

#[tokio::test]
async fn redis_clients_use_the_same_certificate() {
    let authority = Authority::new("ours");
    let served = TlsNode::by(&authority).await;
    let address = served.node.redis_addr().expect("it serves Redis clients");
    let stream = connect(address, &authority, &[&TLS13], Vec::new()).await;
    let mut stream = stream.expect("the client trusts the certificate");
    let mut response = [0; 7];
    let written = stream.write_all(b"PING\r\n").await;
    written.expect("the node reads the connection");
    let read = timeout(DEADLINE, stream.read_exact(&mut response)).await;
    read.expect("the node answers")
        .expect("the response is complete");
    assert_eq!(&response, b"+PONG\r\n");
    let mut plain = RedisClient::connect(address).await;
    plain.send(b"PING\r\nQUIT\r\n").await;
    assert_eq!(plain.closed().await, "+PONG\r\n+OK\r\n");
}

#[tokio::test]
async fn a_new_certificate_needs_no_restart_and_a_broken_one_changes_nothing() {
    let old = Authority::new("old");
    let new = Authority::new("new");
    let served = TlsNode::by(&old).await;
    let versions = [&TLS13];
    served
        .ping(&old, &versions)
        .await
        .expect("the old certificate is valid");
    served
        .ping(&new, &versions)
        .await
        .expect_err("the new authority has issued no certificate in use");
    // A new certificate without its key, and an invalid one: the node may read them or not, and
    // keeps the old certificate.
    let (cert, key) = new.issue();
    fs::write(&served.cert, &cert).expect("the file can be written");
    served
        .ping(&old, &versions)
        .await
        .expect("the old certificate stays");
    fs::write(&served.cert, "nonsense").expect("the file can be written");
    served
        .ping(&old, &versions)
        .await
        .expect("the old certificate stays");
    fs::remove_file(&served.cert).expect("the file can be removed");
    served
        .ping(&old, &versions)
        .await
        .expect("the old certificate stays");
    write(&(cert, key), &served.cert, &served.key);
    until("the new certificate", async || {
        served.ping(&new, &versions).await
    })
    .await;
    served
        .ping(&old, &versions)
        .await
        .expect_err("the old certificate is gone");
}

#[tokio::test]
async fn a_node_does_not_start_with_an_unusable_certificate_or_key() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name);
    let ours = Authority::new("ours");
    let good = ours.issue();
    let other = ours.issue();
    fs::write(path("cert"), &good.0).expect("the file can be written");
    fs::write(path("key"), &good.1).expect("the file can be written");
    fs::write(path("other"), &other.1).expect("the file can be written");
    fs::write(path("nonsense"), "nonsense").expect("the file can be written");
    for (cert, key, why) in [
        ("cert", "other", "cannot use the certificate with its key"),
        ("nonsense", "key", "does not hold certificates"),
        ("cert", "nonsense", "does not hold a private key"),
        ("cert", "missing", "cannot read"),
        ("key", "key", "does not hold certificates"),
    ] {
        let mut command = grapevine();
        command.args([
            "serve",
            "--name",
            "a",
            "--http",
            "127.0.0.1:0",
            "--peer",
            "127.0.0.1:0",
        ]);
        command.arg("--data").arg(path("data"));
        command
            .arg("--tls-cert")
            .arg(path(cert))
            .arg("--tls-key")
            .arg(path(key));
        let ended = run(&mut command);
        assert_eq!(ended.status.code(), Some(1), "{cert} {key}");
        let error_message = error_message(&ended);
        assert!(error_message.contains(why), "{cert} {key}: {error_message}");
        let secret = other.1.lines().nth(1).expect("a key has several lines");
        assert!(!error_message.contains(secret), "{error_message}");
    }
    let mut alone = grapevine();
    alone.args(["serve", "--name", "a", "--data", "d", "--tls-cert", "c"]);
    let ended = run(&mut alone);
    assert_eq!(ended.status.code(), Some(2), "{}", error_message(&ended));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_trusts_a_test_certificate_that_it_is_given() {
    let authority = Authority::new("ours");
    let served = TlsNode::by(&authority).await;
    fs::remove_file(&served.cert).expect("the file exists");
    fs::remove_file(&served.key).expect("the file exists");
    let mut new = grapevine();
    new.args(["cert", "new", "--cert"]).arg(&served.cert);
    let output = run(new.arg("--key").arg(&served.key));
    assert!(output.status.success(), "{}", error_message(&output));
    until("the new certificate", async || {
        let mut ping = grapevine();
        ping.args(["health", "--node", &served.url(), "--ca"]);
        let pinged = run(ping.arg(&served.cert));
        let responds = pinged.status.success();
        responds.then_some(()).ok_or_else(|| error_message(&pinged))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_trusts_only_the_authority_that_it_is_given() {
    let ours = Authority::new("ours");
    let other = Authority::new("other");
    let served = TlsNode::by(&ours).await;
    let client = |authority: Option<&Authority>| {
        let mut options = ClientOptions::default()
            .node(&served.url())
            .expect("an address");
        if let Some(authority) = authority {
            options = options.authorities(authority.pem().into_bytes());
        }
        options
            .rounds(1)
            .connect()
            .expect("the client can be built")
    };
    let trusting = client(Some(&ours));
    trusting
        .kv()
        .put("a", "text/plain", "x")
        .await
        .expect("the value is stored");
    for authority in [Some(&other), None] {
        let refused = client(authority)
            .ping()
            .await
            .expect_err("the client does not trust the certificate");
        assert!(
            matches!(refused, ClientError::Unreachable { .. }),
            "{refused}"
        );
    }
    let ca = served.site.data("ca.pem");
    let token = served.site.data("token");
    fs::write(&ca, ours.pem()).expect("the file can be written");
    let call = |arguments: &[&str]| {
        let mut command = grapevine();
        command
            .args(arguments)
            .args(["--node", &served.url()])
            .arg("--ca")
            .arg(&ca);
        run(&mut command)
    };
    let got = call(&["kv", "get", "a"]);
    assert_eq!(got.stdout, b"x", "{}", error_message(&got));
    let output = call(&["token", "bootstrap", "--out", &token.display().to_string()]);
    assert!(output.status.success(), "{}", error_message(&output));
    let refused = call(&["kv", "get", "a"]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(
        error_message(&refused).contains("access token is needed"),
        "{}",
        error_message(&refused)
    );
    let mut command = grapevine();
    command.args(["token", "list", "--json", "--node", &served.url()]);
    command
        .env("GRAPEVINE_CA", &ca)
        .env("GRAPEVINE_TOKEN_FILE", &token);
    let listed = run(&mut command);
    let listed: Value = serde_json::from_slice(&listed.stdout).expect("one line of JSON");
    assert_eq!(listed["role"], "admin");
    let nothing = call(&["kv", "get", "a", "--token-file", "/nowhere/token"]);
    assert_eq!(
        nothing.status.code(),
        Some(1),
        "{}",
        error_message(&nothing)
    );
}
