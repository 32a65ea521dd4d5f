//! The cluster secret can be changed while the cluster runs.

use std::path::Path;

use grapevine_cluster::transport::{AdmissionError, Connector, Role, TcpConnector, admit};
use grapevine_config::NodeConfig;
use grapevine_secret::{Keyring, Secret, Secrets};
use grapevine_sync::PROTOCOL_VERSION;
use tokio::time::timeout;

use super::{keyring, sealed, secrets};
use crate::support::{
    nodes::{TestCluster, TestNode, close, cluster_of, get, put, sees_alive},
    raw_peer::{RawPeer, admitted},
    wait::{DEADLINE, eventually},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_two_secrets_reaches_a_node_that_has_either_of_them() {
    let site = TestCluster::new();
    let old = TestNode::start(sealed(&site, "old", &[])).await;
    let mut config = sealed(&site, "new", &[&old]);
    config.cluster_secrets = secrets(&[8, 7]);
    let new = TestNode::start(config).await;
    // The node offers its first secret, is refused, and offers the second.
    sees_alive(&new, &["new", "old"]).await;
    let first = admitted(&new, &keyring(&[8], &new)).await;
    drop(first);
    let address = new.peer_addr().to_string();
    let connection = TcpConnector
        .connect(&address)
        .await
        .expect("the node listens");
    let role = Role::Dialled { attempt: 0 };
    let error = admit(
        connection,
        role,
        &keyring(&[9], &new),
        &cluster_of(&new),
        PROTOCOL_VERSION,
    )
    .await;
    let error = error.expect_err("the peer has neither secret");
    assert!(matches!(error, AdmissionError::Unwelcome), "{error}");
    close(vec![old, new]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_cluster_gets_its_first_secret_without_an_interruption() {
    let site = TestCluster::new();
    let secret = Secret::from_bytes([7; 32]).reveal();
    let files = ["ann", "bob"].map(|name| site.data(&format!("{name}.secrets")));
    let write = |file: &Path, words: [&str; 2]| {
        std::fs::write(file, words.join("\n")).expect("the file can be written");
    };
    let with = |mut config: NodeConfig, file: &Path| {
        write(file, ["none", &secret]);
        config.cluster_secrets = Secrets::read(file).expect("the secrets are valid");
        config.cluster_secret_file = Some(file.to_owned());
        config
    };
    let mut old = site.start("bob", &[]).await;
    // The nodes restart one after another, and still accept those that have not restarted.
    let ann = TestNode::start(with(site.config("ann", &[&old]), &files[0])).await;
    let both = ["ann", "bob"];
    sees_alive(&ann, &both).await;
    old.shutdown().await;
    old = TestNode::start(with(site.config("bob", &[&ann]), &files[1])).await;
    let fingerprint = keyring(&[7], &ann).fingerprints().remove(0);
    let steps = [
        ([&*secret, "none"], vec![&*fingerprint, "none"]),
        ([&*secret, ""], vec![&*fingerprint]),
    ];
    for (step, (words, fingerprints)) in steps.into_iter().enumerate() {
        for (node, file) in [&ann, &old].into_iter().zip(&files) {
            write(file, words);
            eventually("the node has read its file", async || {
                let members = node.cluster().members().await;
                let member = members.iter().find(|member| member.name == node.name())?;
                (member.secret_fingerprints == fingerprints).then_some(())
            })
            .await;
            let key = format!("{step}/{}", file.display());
            put(ann.store(), &key, b"1").await;
            eventually("a write arrives", async || get(old.store(), &key)).await;
        }
    }
    let unsealed = Keyring::without_secret();
    let connection = TcpConnector.connect(&ann.peer_addr().to_string()).await;
    let connection = connection.expect("the node listens");
    let role = Role::Dialled { attempt: 0 };
    let refused = admit(
        connection,
        role,
        &unsealed,
        &cluster_of(&ann),
        PROTOCOL_VERSION,
    )
    .await;
    assert!(matches!(refused, Err(AdmissionError::Sealed)));
    sees_alive(&ann, &both).await;
    close(vec![ann, old]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joined_with_a_removed_secret_is_disconnected() {
    let site = TestCluster::new();
    let file = site.data("secrets");
    let write = |bytes: &[u8]| {
        let secrets = bytes.iter().map(|byte| Secret::from_bytes([*byte; 32]));
        let lines: Vec<String> = secrets.map(|secret| secret.reveal().to_string()).collect();
        std::fs::write(&file, lines.join("\n")).expect("the file can be written");
    };
    write(&[7, 8]);
    let mut config = sealed(&site, "ann", &[]);
    config.cluster_secrets = secrets(&[7, 8]);
    config.cluster_secret_file = Some(file.clone());
    let ann = TestNode::start(config).await;
    let mut old = RawPeer::connect_with(&ann, "old", 7, &keyring(&[8], &ann)).await;
    let new = RawPeer::connect_with(&ann, "new", 8, &keyring(&[7], &ann)).await;
    eventually("both links are up", async || {
        (ann.sync_totals().handshakes == 2).then_some(())
    })
    .await;
    write(&[7]);
    let put_out = timeout(DEADLINE, async { while old.next().await.is_some() {} }).await;
    put_out.expect("the old member is disconnected");
    eventually("the new member stays", async || {
        let members = ann.cluster().members().await;
        let alive = |name: &str| {
            let mut members = members.iter();
            members.any(|member| member.name == name && member.alive)
        };
        (alive("new") && !alive("old")).then_some(())
    })
    .await;
    drop(new);
    ann.shutdown().await;
}
