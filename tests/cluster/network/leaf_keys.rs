//! The key of a leaf opens only its own links, and only until it is revoked.

use futures_util::future::select_all;
use grapevine_cluster::{MemberList, driver::MAX_LINKS_PER_LEAF};
use grapevine_config::NodeConfig;
use grapevine_model::PartitionId;
use grapevine_secret::{KeyPair, Keyring, LeafCredential, Secret};
use grapevine_sync::{EndpointId, Message, PeerInfo};

use super::secret::refuses;
use crate::support::{
    invitations::{invite, leaf_credential, registry, registry_in},
    nodes::{Kind, TestCluster, TestNode, close, cluster_of, get, put, secrets},
    raw_peer::{RawPeer, replica},
    wait::eventually,
};

/// Opens a link that stays open without any call.
async fn call_link(hub: &TestNode, keyring: &Keyring) -> RawPeer {
    let hello = |ours| Message::CallHello(ours, EndpointId::Leases);
    let peer = RawPeer::introduce(hub, "shop", 1, keyring, hello).await;
    peer.keep_alive();
    peer
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_decides_the_name_the_kind_and_the_ids_of_a_peer() {
    let hub = TestCluster::new().start("hub", &[]).secret().await;
    let credential = leaf_credential(&hub, "shop").await;
    let leaf = Keyring::for_leaf(credential.clone());
    let lies: [fn(&mut PeerInfo); 5] = [
        |ours| ours.is_leaf = false,
        |ours| ours.name.push('2'),
        |ours| ours.replica = replica(9),
        |ours| ours.store = uuid::Uuid::max(),
        |ours| (ours.replica, ours.store) = (replica(0), uuid::Uuid::nil()),
    ];
    for lie in lies {
        let hello = |mut ours| {
            lie(&mut ours);
            Message::Hello(ours, Vec::new())
        };
        let reason = refusal(RawPeer::introduce(&hub, "shop", 1, &leaf, hello).await).await;
        assert!(reason.contains("valid only for"), "{reason}");
    }

    let (secret, _writer) = Keyring::new(&secrets(), &cluster_of(&hub));
    let hello = |ours| {
        Message::Hello(
            PeerInfo {
                is_leaf: true,
                ..ours
            },
            Vec::new(),
        )
    };
    let reason = refusal(RawPeer::introduce(&hub, "shop", 1, &secret, hello).await).await;
    assert!(
        reason.contains("must not have the cluster secret"),
        "{reason}"
    );

    let unknown = Keyring::for_leaf(LeafCredential {
        key_pair: KeyPair::random(),
        ..credential
    });
    let reason = refusal(RawPeer::open(&hub, &unknown).await).await;
    assert!(reason.contains("needs a new invitation"), "{reason}");
    assert_eq!(hub.sync_totals().handshakes, 0);
    hub.shutdown().await;
}

async fn refusal(mut peer: RawPeer) -> String {
    match peer.next().await {
        Some(Message::Refused(reason)) => reason,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_call_links_of_a_leaf_are_limited_and_end_with_its_key() {
    let hub = TestCluster::new().start("hub", &[]).secret().await;
    let keyring = Keyring::for_leaf(leaf_credential(&hub, "shop").await);
    let mut links = Vec::new();
    for _ in 0..=MAX_LINKS_PER_LEAF {
        let mut link = call_link(&hub, &keyring).await;
        links.push(Box::pin(
            async move { while link.next().await.is_some() {} },
        ));
    }
    let ((), _, links) = select_all(links).await;
    registry(&hub)
        .lock_out("shop".to_owned())
        .await
        .expect("it has joined");
    for link in links {
        link.await;
    }
    hub.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_outlasts_a_routine_change_of_the_secret_and_ends_with_a_lock_out_at_any_hub() {
    let site = TestCluster::new();
    let file = site.data("secret");
    std::fs::write(&file, secrets().reveal()).expect("it can be written");
    let mut config = site.config("hub", &[]);
    config.cluster_secret_file = Some(file.clone());
    let hub = TestNode::start(config).secret().await;
    let config = NodeConfig {
        join: Some(invite(&hub, "shop").await),
        ..site.config("shop", &[])
    };
    let shop = TestNode::start(config).await;
    put(shop.store(), "before", b"1").await;
    eventually("the link", async || get(hub.store(), "before")).await;

    let successor = Secret::from_bytes([7; 32]).successor();
    std::fs::write(&file, successor.reveal()).expect("it can be written");
    let fingerprints = [successor.fingerprint().to_string()];
    eventually("the new secret", async || {
        let members = MemberList::new(shop.store().clone()).members().ok()?;
        members
            .into_iter()
            .find(|(_, member)| member.secret_fingerprints == fingerprints)
    })
    .await;
    put(shop.store(), "after", b"1").await;
    eventually("the write", async || get(hub.store(), "after")).await;
    assert_eq!(shop.sync_totals().handshakes, 1);

    // This hub has no link to the leaf. It evicts nobody, and collects no garbage.
    let manual = TestCluster::with_kind(Kind::Manual);
    let other = manual.start("other", &[]).await;
    let is_registry = |partition| partition == PartitionId::tokens();
    other.pull_partitions(&hub, is_registry).await;
    registry_in(&cluster_of(&hub), &other)
        .lock_out("shop".to_owned())
        .await
        .expect("it has joined");
    hub.pull_partitions(&other, is_registry).await;
    for node in [&shop, &hub] {
        refuses(node, "shop is locked out").await;
    }
    close(vec![shop, hub, other]).await;
}
