//! Nodes of two protocol versions refuse each other, and merge after the upgrade.

use grapevine_cluster::transport::{
    AdmissionError, Connection, HANDSHAKE_MESSAGE_BYTES, PREFACE_BYTES, Role, admit,
};
use grapevine_secret::Keyring;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex, split};

use crate::support::{
    nodes::{Kind, TestCluster, all_equal, get, put, secrets},
    wait::eventually,
};

fn sealed() -> Keyring {
    Keyring::new(&secrets(), "grapevine").0
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_of_two_versions_name_both_stay_writable_and_merge_after_the_upgrade() {
    for keyring in [sealed(), Keyring::without_secret()] {
        let site = TestCluster::with_kind(Kind::InMemory);
        let start = |name: &str, version| {
            let peer = site.start(name, &[]).connector(site.network());
            peer.driver(|config| {
                config.protocol_version = version;
                config.keyring = keyring.clone();
            })
        };
        let [ann, bob] = [start("ann", 9).await, start("bob", 10).await];
        ann.knows(&["bob"]);
        for (peer, key, reason) in [
            (&ann, "old", "version 10, this node 9;"),
            (&bob, "new", "version 9, this node 10;"),
        ] {
            eventually(reason, async || {
                let mut refused = peer.driver().refused().into_iter();
                refused.find(|peer| peer.reason.contains(reason))
            })
            .await;
            put(peer.store(), key, b"written apart").await;
            assert_eq!(peer.up().await, 0);
        }
        ann.shutdown().await;
        let ann = start("ann", 10).await;
        ann.knows(&["bob"]);
        all_equal(&[&ann, &bob]).await;
        for peer in [ann, bob] {
            for key in ["old", "new"] {
                assert!(get(peer.store(), key).is_some(), "{key}");
            }
            peer.shutdown().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_above_the_limit_of_links_is_told_so_until_a_link_is_free() {
    let site = TestCluster::with_kind(Kind::InMemory);
    let start = |name: &str| {
        let peer = site.start(name, &[]).connector(site.network());
        peer.driver(|config| {
            config.max_links = 1;
        })
    };
    let [hub, ann, bob] = [start("hub").await, start("ann").await, start("bob").await];
    ann.knows(&["hub"]);
    all_equal(&[&hub, &ann]).await;
    bob.knows(&["hub"]);
    for (peer, other) in [(&hub, "bob"), (&bob, "hub")] {
        let refused = eventually("a refusal", async || peer.driver().refused().pop()).await;
        assert_eq!(refused.name, other);
        assert!(refused.reason.contains("limit of 1 "), "{refused:?}");
    }
    ann.shutdown().await;
    all_equal(&[&hub, &bob]).await;
    for peer in [hub, bob] {
        assert_eq!(peer.driver().refused(), []);
        peer.shutdown().await;
    }
}

/// Passes on one side's part of the handshake, with `version` in its preface.
async fn relay(from: &mut DuplexStream, to: &mut DuplexStream, version: u8) {
    let mut bytes = [0; PREFACE_BYTES + HANDSHAKE_MESSAGE_BYTES];
    if from.read_exact(&mut bytes).await.is_ok() {
        bytes[4..6].fill(version);
        to.write_all(&bytes).await.expect("the other side waits");
    }
}

#[tokio::test]
async fn nobody_on_the_network_path_can_change_the_version() {
    let keyring = sealed();
    let side = async |stream, role, version| {
        let (reading, writing) = split::<DuplexStream>(stream);
        let connection = Connection {
            reading: Box::new(reading),
            writing: Box::new(writing),
            remote: "the attacker".to_owned(),
        };
        let admitted = admit(connection, role, &keyring, "grapevine", version).await;
        admitted.map(drop)
    };
    // The attacker shows each side its own version.
    let attack = async |callers_version, listeners_version| {
        let (caller, mut near) = duplex(1_024);
        let (listener, mut far) = duplex(1_024);
        let (dialled, accepted, ()) = tokio::join!(
            side(caller, Role::Dialled { attempt: 0 }, callers_version),
            side(listener, Role::Accepted, listeners_version),
            async move {
                relay(&mut near, &mut far, listeners_version).await;
                relay(&mut far, &mut near, callers_version).await;
            },
        );
        (dialled, accepted)
    };
    assert!(matches!(attack(10, 10).await, (Ok(()), Ok(()))));
    let both = attack(10, 9).await;
    assert!(matches!(both, (Err(_), Err(AdmissionError::Altered))));
}
