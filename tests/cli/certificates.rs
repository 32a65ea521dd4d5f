//! An error about TLS says what is wrong and what to do.

use std::fs;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

use crate::support::{
    process::{NodeProcess, Start},
    program::{error_message, run_on, text},
    wait::until,
};

/// Pings a node whose certificate is for `host` and has the `change`. Expects `message` from the
/// command, and `warning` from the node.
async fn check(host: &str, change: fn(&mut CertificateParams), message: &str, warning: &str) {
    let directory = tempfile::tempdir().expect("a directory");
    let mut params = CertificateParams::new([host.to_owned()]).expect("a valid name");
    change(&mut params);
    let key = KeyPair::generate().expect("a key");
    let certificate = params.self_signed(&key).expect("it can be signed");
    let file = directory.path().join("both.pem");
    fs::write(&file, certificate.pem() + &key.serialize_pem()).expect("the file can be written");
    let mut start = Start::new("ann", directory.path(), &[]);
    start
        .more
        .extend(["--tls-cert", text(&file), "--tls-key", text(&file)].map(Into::into));
    let node = NodeProcess::start(start);
    let output = run_on(
        &format!("https://{}", node.http),
        &["health", "--ca", text(&file)],
    );
    let printed = error_message(&output) + &String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains(message), "{printed}");
    until(warning, async || {
        let log = node.logged();
        log.contains(warning).then_some(()).ok_or(log)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_and_command_explain_the_defaults_of_openssl() {
    let authority = |params: &mut CertificateParams| {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    };
    check("127.0.0.1", authority, "(CA:TRUE), but", "CA:FALSE").await;
    let nameless = |params: &mut CertificateParams| params.subject_alt_names.clear();
    check("127.0.0.1", nameless, "names no host", "names no host").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_has_the_names_and_the_dates_of_the_certificate() {
    check("a.example", |_| {}, "for a.example, not for 127.0.0.1", "").await;
    let expired = |params: &mut CertificateParams| params.not_after = date_time_ymd(2020, 1, 1);
    check("127.0.0.1", expired, "expired at 2020-01-01", "renew it").await;
}
