//! Two nodes use the newest protocol version that both speak.

use grapevine_cluster::transport::{
    AdmissionError, Connection, HANDSHAKE_MESSAGE_BYTES, PREFACE_BYTES, Role, admit,
};
use grapevine_secret::Keyring;
use grapevine_sync::VersionRange;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex, split};

use crate::support::{
    nodes::{Kind, TestCluster, TestNode, all_equal, put, secrets},
    wait::eventually,
};

fn sealed() -> Keyring {
    Keyring::new(&secrets(), "grapevine").0
}

/// Starts ann and bob with these ranges of versions. Ann dials bob.
async fn pair(site: &TestCluster, keyring: &Keyring, ranges: [(u8, u8); 2]) -> [TestNode; 2] {
    let start = |name: &str, (min, max)| {
        let peer = site.start(name, &[]).connector(site.network());
        peer.driver(|config| {
            config.versions = VersionRange { min, max };
            config.keyring = keyring.clone();
        })
    };
    let peers = [start("ann", ranges[0]).await, start("bob", ranges[1]).await];
    peers[0].knows(&["bob"]);
    peers
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_exchange_data_with_the_newest_common_version() {
    for (keyring, ranges, agreed) in [
        (sealed(), [(9, 11), (10, 12)], 11),
        (sealed(), [(9, 10), (9, 9)], 9),
        (Keyring::without_secret(), [(10, 12), (9, 10)], 10),
    ] {
        let site = TestCluster::with_kind(Kind::InMemory);
        let [ann, bob] = pair(&site, &keyring, ranges).await;
        put(ann.store(), "key", b"value").await;
        all_equal(&[&ann, &bob]).await;
        for peer in [&ann, &bob] {
            let reports = peer.driver().peers().await;
            let info = reports.iter().find_map(|report| report.info.as_ref());
            assert_eq!(info.map(|info| info.version), Some(agreed));
        }
        ann.shutdown().await;
        bob.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_common_version_both_peers_name_both_ranges() {
    let site = TestCluster::with_kind(Kind::InMemory);
    let [ann, bob] = pair(&site, &sealed(), [(9, 10), (11, 12)]).await;
    for (peer, ranges) in [
        (&ann, "versions 11 to 12, this node 9 to 10"),
        (&bob, "versions 9 to 10, this node 11 to 12"),
    ] {
        eventually(ranges, async || {
            let mut refused = peer.driver().refused().into_iter();
            refused.find(|peer| peer.reason.contains(ranges))
        })
        .await;
        assert_eq!(peer.up().await, 0);
    }
    ann.shutdown().await;
    bob.shutdown().await;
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

/// Passes on one side's part of the handshake, with `max` as the newest version in its preface.
async fn relay(from: &mut DuplexStream, to: &mut DuplexStream, max: u8) {
    let mut bytes = [0; PREFACE_BYTES + HANDSHAKE_MESSAGE_BYTES];
    if from.read_exact(&mut bytes).await.is_ok() {
        bytes[5] = max;
        to.write_all(&bytes).await.expect("the other side waits");
    }
}

#[tokio::test]
async fn nobody_on_the_network_path_can_force_an_older_version() {
    let keyring = sealed();
    let side = async |stream, role| {
        let (reading, writing) = split::<DuplexStream>(stream);
        let connection = Connection {
            reading: Box::new(reading),
            writing: Box::new(writing),
            remote: "the attacker".to_owned(),
        };
        let versions = VersionRange { min: 9, max: 10 };
        let admitted = admit(connection, role, &keyring, "grapevine", versions).await;
        admitted.map(|admitted| admitted.version)
    };
    let attack = async |forward, back| {
        let (caller, mut near) = duplex(1_024);
        let (listener, mut far) = duplex(1_024);
        let (dialled, accepted, ()) = tokio::join!(
            side(caller, Role::Dialled { attempt: 0 }),
            side(listener, Role::Accepted),
            async move {
                relay(&mut near, &mut far, forward).await;
                relay(&mut far, &mut near, back).await;
            },
        );
        (dialled, accepted)
    };
    assert!(matches!(attack(10, 10).await, (Ok(10), Ok(10))));
    let both = attack(9, 9).await;
    assert!(matches!(both, (Err(_), Err(AdmissionError::Altered))));
    let (dialled, _) = attack(10, 9).await;
    assert!(matches!(dialled, Err(AdmissionError::Altered)));
}
