//! Tests of certificates that change, and of the handshake.

use std::fs;

use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use tempfile::TempDir;
use tokio::net::TcpListener;

use tokio::time::timeout;

use super::*;

fn generate_certificate() -> (String, String) {
    certificate_for(2000, 3000)
}

fn new_year(year: i32) -> i64 {
    date_time_ymd(year, 1, 1).unix_timestamp()
}

/// Makes a certificate for the time between two New Years and its key, in PEM.
fn certificate_for(from: i32, until: i32) -> (String, String) {
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a valid name");
    params.not_before = date_time_ymd(from, 1, 1);
    params.not_after = date_time_ymd(until, 1, 1);
    let key = KeyPair::generate().expect("a key can be generated");
    let cert = params
        .self_signed(&key)
        .expect("the certificate can be signed");
    (cert.pem(), key.serialize_pem())
}

fn opened(directory: &TempDir) -> Tls {
    let (cert, key) = generate_certificate();
    let paths = ["cert", "key"].map(|name| directory.path().join(name));
    fs::write(&paths[0], cert).expect("the file can be written");
    fs::write(&paths[1], key).expect("the file can be written");
    Tls::open(&paths[0], &paths[1]).expect("the certificate matches the key")
}

#[test]
fn an_unusable_certificate_is_reported_once_and_changes_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let tls = opened(&directory);
    let served = || tls.certificate.0.load().certified.cert.clone();
    let before = served();
    assert!(matches!(tls.reload(now_s()), Ok(false)));
    let (cert, key) = generate_certificate();
    for broken in [cert.as_str(), "nonsense", ""] {
        fs::write(&tls.cert, broken).expect("the file can be written");
        tls.reload(now_s())
            .expect_err("the certificate does not match the key");
        assert!(
            matches!(tls.reload(now_s()), Ok(false)),
            "the error was reported before"
        );
        assert_eq!(served(), before);
    }
    fs::remove_file(&tls.cert).expect("the file exists");
    tls.reload(now_s()).expect_err("the file is missing");
    assert!(
        matches!(tls.reload(now_s()), Ok(false)),
        "the error was reported before"
    );
    assert_eq!(served(), before);
    fs::write(&tls.cert, &cert).expect("the file can be written");
    tls.reload(now_s())
        .expect_err("the key is still the old one");
    fs::write(&tls.key, &key).expect("the file can be written");
    assert!(matches!(tls.reload(now_s()), Ok(true)));
    assert_ne!(served(), before);
}

#[test]
fn only_a_certificate_that_is_valid_now_replaces_a_valid_one() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let tls = opened(&directory);
    let install = |(cert, key): (String, String)| {
        fs::write(&tls.cert, cert).expect("the file can be written");
        fs::write(&tls.key, key).expect("the file can be written");
    };
    let expiry_in = |year| {
        tls.reload(new_year(year)).expect("the files are usable");
        tls.expiry_s().cast_signed()
    };
    install(certificate_for(2010, 2020));
    assert_eq!(expiry_in(2030), new_year(3000), "it has expired");
    let (cert, key) = certificate_for(2010, 2090);
    install((cert + &certificate_for(2010, 2020).0, key));
    assert_eq!(
        expiry_in(2030),
        new_year(3000),
        "its intermediate has expired"
    );
    install(certificate_for(2040, 2060));
    assert_eq!(expiry_in(2030), new_year(3000), "it is not valid yet");
    assert_eq!(expiry_in(2041), new_year(2060), "it has become valid");
    install(certificate_for(2010, 2020));
    assert_eq!(expiry_in(2070), new_year(2060), "both have expired");
}

#[tokio::test]
async fn a_client_that_starts_no_tls_handshake_is_disconnected() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut tls = opened(&directory);
    tls.handshake_within = Duration::from_millis(50);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("the socket is bound");
    let _silent = TcpStream::connect(address)
        .await
        .expect("the listener is open");
    let (stream, _) = listener.accept().await.expect("the client has connected");
    let refused = timeout(Duration::from_secs(30), tls.accept(stream, false)).await;
    let refused = refused
        .expect("the handshake ends in time")
        .expect_err("the client sent nothing");
    assert_eq!(refused.kind(), io::ErrorKind::TimedOut);
}

#[test]
fn the_debug_output_does_not_show_the_private_key() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let tls = opened(&directory);
    let debug = format!("{tls:?}");
    assert!(
        debug.contains("key") && !debug.contains("PRIVATE"),
        "{debug}"
    );
}
