//! Gossip that does not fit into a datagram, because the cluster is large or a member names many
//! nodes, goes over TCP, so that every node still knows which members are alive.

use std::net::SocketAddr;

use chitchat::{ChitchatId, Serializable};
use grapevine_cluster::{MAX_DATAGRAM_BYTES, driver::MAX_FALLBACK_BYTES};
use grapevine_secret::{Keyring, Secret, Secrets};
use grapevine_sync::Message;

use crate::support::{
    nodes::{TestCluster, TestNode, cluster_of, sees_alive},
    raw_peer::RawPeer,
    wait::eventually,
};

/// The number of nodes that the test's member names: their digest alone is longer than a datagram.
const NAMED: u16 = 1_500;

/// A gossip message, in the format of version 1, that names nodes which do not exist.
fn crowd(cluster: &str) -> Vec<u8> {
    // The version, then chitchat's magic number, its version, and a Syn.
    let mut message = vec![1, 0x53, 0xb0, 0, 0];
    NAMED.serialize(&mut message);
    let nowhere = SocketAddr::from(([127, 0, 0, 1], 1));
    for number in 0..NAMED {
        let id = ChitchatId::new(format!("{number:016x}"), 1_u64 << 44, nowhere);
        id.serialize(&mut message);
        for version in [1_u64, 0, 1] {
            version.serialize(&mut message);
        }
    }
    cluster.serialize(&mut message);
    message
}

async fn gossip_goes_on_beyond_a_datagram(secrets: Secrets) {
    let site = TestCluster::new();
    let configured = |name: &str, seeds: &[&TestNode]| {
        let mut config = site.config(name, seeds);
        config.cluster_secrets = secrets.clone();
        config.gossip_interval_ms = 200;
        config
    };
    let ann = TestNode::start(configured("ann", &[])).await;
    let bob = TestNode::start(configured("bob", &[&ann])).await;
    for node in [&ann, &bob] {
        sees_alive(node, &["ann", "bob"]).await;
    }
    let (keyring, _keys) = Keyring::new(&secrets, &cluster_of(&ann));
    let eve = RawPeer::connect_with(&ann, "eve", 7, &keyring).await;
    let crowd = crowd(&cluster_of(&ann));
    assert!(crowd.len() > MAX_DATAGRAM_BYTES);
    eve.say(&Message::Gossip {
        message: crowd.into(),
    });
    let sent_over_tcp = |node: &TestNode| {
        (
            node.gossip_totals().sent_over_tcp,
            node.sync_totals().sent_over_tcp,
        )
    };
    eventually("Ann's gossip reaches Bob over TCP", async || {
        let (requests, sent) = sent_over_tcp(&ann);
        (requests > 0 && sent > 0).then_some(())
    })
    .await;
    // Bob now knows all these nodes, so his messages are as long.
    eventually("Bob answers over TCP", async || {
        let (requests, sent) = sent_over_tcp(&bob);
        (requests > 5 && sent > 5).then_some(())
    })
    .await;
    let heard = ann.gossip_totals().received;
    eventually("Ann receives Bob's gossip", async || {
        (ann.gossip_totals().received > heard + 5).then_some(())
    })
    .await;
    for node in [&ann, &bob] {
        let members = node.cluster().members().await;
        let alive = |name: &str| {
            let mut members = members.iter();
            members.any(|member| member.name == name && member.alive)
        };
        assert!(alive("ann") && alive("bob"), "{members:?}");
        assert_eq!(node.gossip_totals().restarts, 0);
        assert_eq!(node.gossip_totals().too_large, 0);
    }
    // Bob's long messages can fill Ann's queue, which then drops those of Eve.
    bob.shutdown().await;
    // A message above the size limit is dropped unread.
    let received = ann.gossip_totals().unreadable;
    // The first link may be closed by now: the test did not read what Ann sent on it.
    let eve = RawPeer::connect_with(&ann, "eve", 8, &keyring).await;
    eve.say(&Message::Gossip {
        message: vec![1; MAX_FALLBACK_BYTES + 1].into(),
    });
    eve.say(&Message::Gossip {
        message: vec![1; 10].into(),
    });
    eventually("the short message is read", async || {
        (ann.gossip_totals().unreadable == received + 1).then_some(())
    })
    .await;
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn open_gossip_goes_on_when_it_does_not_fit_a_datagram() {
    gossip_goes_on_beyond_a_datagram(Secrets::default()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sealed_gossip_goes_on_when_it_does_not_fit_a_datagram() {
    let secrets = Secrets::new(vec![Secret::random()]).expect("one");
    gossip_goes_on_beyond_a_datagram(secrets).await;
}
