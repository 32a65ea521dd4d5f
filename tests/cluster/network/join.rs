//! The exchange with which a node uses its invitation.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;
use grapevine_cluster::{
    JoinError,
    driver::MAX_HANDSHAKES_OF_ONE,
    registry::InvitationId,
    transport::{HANDSHAKE_MESSAGE_BYTES, PREFACE_BYTES, TcpConnector},
};
use grapevine_secret::{Invitation, InvitationSecret, JoinRefusal, KeyPair};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy},
    net::{TcpListener, TcpStream},
};
use tokio_util::io::InspectReader;

use super::secret::refuses;
use crate::support::{
    invitations::{invite, invite_with, join, registry},
    nodes::{TestCluster, close},
    proxy::TearingProxy,
    wait::eventually,
};

/// The bytes that a hub sends before its response.
const HANDSHAKE_BYTES: usize = PREFACE_BYTES + HANDSHAKE_MESSAGE_BYTES;

#[tokio::test(flavor = "multi_thread")]
async fn both_sides_say_why_an_invitation_is_refused() {
    let hub = TestCluster::new().start("hub", &[]).secret().await;
    let used = invite(&hub, "used").await;
    join(&used, &KeyPair::random())
        .await
        .expect("the first use");
    let expired = invite_with(&hub, |terms| terms.lifetime_ms = 0).await;
    let revoked = invite(&hub, "revoked").await;
    let id = InvitationId::new(&revoked.secret);
    registry(&hub)
        .revoke_invitation(id)
        .await
        .expect("it exists");
    let unknown = Invitation {
        secret: InvitationSecret::random(),
        ..used.clone()
    };
    let foreign = Invitation {
        hub_key: KeyPair::random().public(),
        ..used.clone()
    };
    for (invitation, words) in [
        (used, "already used"),
        (expired, "has expired"),
        (revoked, "was revoked"),
        (unknown, "is unknown"),
        (foreign, "for another cluster"),
    ] {
        let error = join(&invitation, &KeyPair::random())
            .await
            .expect_err(words);
        assert!(error.to_string().contains(words), "{error}");
        refuses(&hub, words).await;
    }
    hub.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_response_does_not_use_an_invitation_up() {
    let hub = TestCluster::new().start("hub", &[]).secret().await;
    let mut invitation = invite(&hub, "shop").await;
    let proxy = TearingProxy::start(hub.peer_addr().to_string(), vec![HANDSHAKE_BYTES + 1]).await;
    invitation.seeds = vec![proxy.address()];
    join(&invitation, &KeyPair::random())
        .await
        .expect("the retry succeeds");
    assert_eq!(proxy.torn(), 1);
    let other = join(&invitation, &KeyPair::random()).await;
    assert_eq!(other, Err(JoinError::Refused(JoinRefusal::Used)));
    hub.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_tries_the_next_seed_or_waits_while_a_hub_lacks_its_invitation() {
    let site = TestCluster::new();
    let hub = site.start("hub", &[]).secret().await;
    let late = site.start("late", &[]).secret().await;
    let mut invitation = invite_with(&hub, |terms| terms.uses = 2).await;
    invitation.seeds.insert(0, late.peer_addr().to_string());
    join(&invitation, &KeyPair::random())
        .await
        .expect("the second seed accepts");

    invitation.seeds.truncate(1);
    let key = KeyPair::random();
    let joining = grapevine_cluster::join(&TcpConnector, &invitation, &key, "next", Duration::MAX);
    let syncing = async {
        let is_refused_again = || late.sync_totals().join_refusals > 1;
        eventually("a refusal", async || is_refused_again().then_some(())).await;
        late.pull(&hub).await;
    };
    let (grant, ()) = tokio::join!(Box::pin(joining), syncing);
    assert_eq!(grant.expect("the hub has synced").name(), "next");
    close(vec![hub, late]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recorded_join_is_unreadable_and_its_replay_gets_no_response() {
    let hub = TestCluster::new().start("hub", &[]).secret().await;
    let mut invitation = invite(&hub, "plain-shop").await;
    let tap = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    invitation.seeds = vec![tap.local_addr().expect("it is bound").to_string()];
    let connect = async || {
        TcpStream::connect(hub.peer_addr())
            .await
            .expect("it listens")
    };
    let mut recorded = Vec::new();
    let recording = async {
        let (from_shop, mut to_shop) = tap.accept().await.expect("it dials").0.into_split();
        let (mut from_hub, mut to_hub) = connect().await.into_split();
        let mut from_shop =
            InspectReader::new(from_shop, |bytes| recorded.extend_from_slice(bytes));
        let _ended = tokio::join!(
            copy(&mut from_shop, &mut to_hub),
            copy(&mut from_hub, &mut to_shop)
        );
    };
    let key = KeyPair::random();
    let (grant, ()) = tokio::join!(join(&invitation, &key), recording);
    grant.expect("the hub accepts");
    for plain in [&b"plain-shop"[..], key.public().bytes()] {
        assert!(!recorded.windows(plain.len()).any(|bytes| bytes == plain));
    }

    let mut replay = connect().await;
    replay.write_all(&recorded).await.expect("it is open");
    let mut received = Vec::new();
    let _reset_or_end = replay.read_to_end(&mut received).await;
    assert_eq!(received.len(), HANDSHAKE_BYTES);
    hub.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn more_shops_join_from_one_address_than_it_may_have_handshakes() {
    const SHOPS: usize = MAX_HANDSHAKES_OF_ONE + 2;
    let hub = TestCluster::new().start("hub", &[]).secret().await;
    let invitation = invite_with(&hub, |terms| terms.uses = SHOPS).await;
    let keys: Vec<_> = (0..SHOPS).map(|_| KeyPair::random()).collect();
    let grants = join_all(keys.iter().map(|key| join(&invitation, key))).await;
    let names: BTreeSet<_> = grants
        .into_iter()
        .map(|grant| grant.expect("it joins").name().to_owned())
        .collect();
    assert_eq!(names.len(), SHOPS);
    hub.shutdown().await;
}
