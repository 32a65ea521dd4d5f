//! Invitations and keys for the leaves of a full node that has the secret of [`secrets`].

use std::time::Duration;

use grapevine_cluster::{
    JoinError,
    registry::{InvitationTerms, Registry},
    transport::TcpConnector,
};
use grapevine_secret::{
    Invitation, InvitationSecret, JoinGrant, KeyPair, Keyring, LeafCredential, NodeKind,
};
use grapevine_util::clock::{SystemClock, WallClock as _};

use super::nodes::{TestNode, cluster_of, secrets};

pub fn registry(hub: &TestNode) -> Registry {
    registry_in(&cluster_of(hub), hub)
}

/// Like [`registry`], for a node of any kind that acts as a hub of `cluster`.
pub fn registry_in(cluster: &str, node: &TestNode) -> Registry {
    let (keyring, _writer) = Keyring::new(&secrets(), cluster);
    Registry::new(node.store().clone(), keyring)
}

/// Invites the leaf `name`. It gets no access token.
pub async fn invite(hub: &TestNode, name: &str) -> Invitation {
    invite_with(hub, |terms| terms.name = Some(name.to_owned())).await
}

/// Invites one leaf with any name, unless `change` says otherwise.
pub async fn invite_with(hub: &TestNode, change: impl FnOnce(&mut InvitationTerms)) -> Invitation {
    let mut terms = InvitationTerms {
        kind: NodeKind::Leaf,
        name: None,
        uses: 1,
        lifetime_ms: 3_600_000,
        role: None,
        creator: None,
        scope: None,
    };
    change(&mut terms);
    let secret = InvitationSecret::random();
    let (entry, hub_key) = registry(hub)
        .invite(&secret, terms, SystemClock.unix_ms())
        .await
        .expect("the hub stores the invitation");
    Invitation {
        kind: entry.terms.kind,
        cluster: cluster_of(hub),
        name: entry.terms.name,
        seeds: vec![hub.peer_addr().to_string()],
        hub_key,
        secret,
        write_prefixes: entry.terms.scope.map(|scope| scope.write),
        discover: false,
    }
}

/// Joins over TCP, and gives up at once if no seed knows the invitation.
pub async fn join(invitation: &Invitation, key: &KeyPair) -> Result<JoinGrant, JoinError> {
    let name = invitation.name.as_deref().unwrap_or("shop");
    let joining = grapevine_cluster::join(&TcpConnector, invitation, key, name, Duration::ZERO);
    Box::pin(joining).await
}

/// Lets a new key join as the leaf `name`, without starting a node.
pub async fn leaf_credential(hub: &TestNode, name: &str) -> LeafCredential {
    let invitation = invite(hub, name).await;
    let key = KeyPair::random();
    match join(&invitation, &key).await {
        Ok(JoinGrant::Leaf { name, versions, .. }) => {
            LeafCredential::new(&invitation, key, name, versions)
        }
        other => panic!("{other:?}"),
    }
}
