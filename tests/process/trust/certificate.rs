//! A node with a certificate: its expiry, and the health check of a container.

use std::fs;

use rcgen::{CertificateParams, KeyPair, date_time_ymd};

use super::{Operator, until_logged};
use crate::support::{process::NodeProcess, program::stdout_of};

/// Writes a certificate for `key` that expires at the beginning of `year`.
fn issue(operator: &Operator, key: &KeyPair, year: i32) {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("a valid name");
    params.not_after = date_time_ymd(year, 1, 1);
    let pem = params.self_signed(key).expect("it can be signed").pem();
    fs::write(operator.path(&format!("{year}.pem")), &pem).expect("the file can be written");
    fs::write(operator.path("cert.pem"), pem).expect("the file can be written");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_certificate_is_a_warning_and_the_good_one_stays() {
    let operator = Operator::new(&[]);
    let key = KeyPair::generate().expect("a key");
    fs::write(operator.path("key.pem"), key.serialize_pem()).expect("the file can be written");
    issue(&operator, &key, 2100);
    let mut start = operator.node("one", &[], &[]);
    for (flag, file) in [("--tls-cert", "cert.pem"), ("--tls-key", "key.pem")] {
        start.more.extend([flag.into(), operator.path(file).into()]);
    }
    let node = NodeProcess::start(start);
    issue(&operator, &key, 2020);
    until_logged(&node, &["WARN", "has expired", "the previous one stays"]).await;
    let address = node.http;
    stdout_of(&operator.run(&format!("health --node https://{address} --ca 2100.pem")));

    let health = format!("health --http {address}");
    stdout_of(&operator.run(&health));
    stdout_of(&operator.run(&format!("kv list --node http://{address}")));
    drop(node);
    assert!(!operator.run(&health).status.success());
}
