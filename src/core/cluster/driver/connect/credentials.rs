//! Checks the secret or the key of a peer: at the handshake, and for as long as its link is open.
//!
//! Invariant: on a sealed link, an introduction says `is_leaf` if and only if the peer has the key
//! of a leaf, and it then has the name and the ids of that leaf. The layers above rely on this.

use std::{future::pending, mem::replace, pin::pin};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{PartitionId, ScopePrefixes};
use grapevine_secret::{Keyring, PublicKey, RotationState};
use grapevine_store::{Store, StoreError};
use grapevine_sync::PeerInfo;
use tokio::sync::watch;

use super::leaf_links::LeafLinks;
use crate::{
    registry::{KeyState, Registry},
    transport::{LinkSender, PeerIdentity},
};

/// The reason why a peer is refused. Both sides log this text.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CredentialError {
    #[error("the leaf {0} is locked out: its key was revoked, and it needs a new invitation")]
    LockedOut(String),
    #[error(
        "the hub does not know the key of the leaf. Either it has not synced since the join, or it \
         was restored from an older backup; the leaf then needs a new invitation, and keeps its data"
    )]
    UnknownKey,
    #[error("the key of the leaf {0} is valid only for a leaf with that name and its own ids")]
    Impersonation(String),
    #[error("a leaf must not have the cluster secret; use `grapevine cluster invite --leaf`")]
    LeafWithSecret,
    #[error(
        "the leaf {0} has a write prefix that the hub lacks, and keeps its writes until that \
         changes. Either the hub has not synced yet, or it was restored from an older backup. If \
         you had added the prefix, repeat `grapevine cluster scope {0} {1}`"
    )]
    MissingPrefix(String, String),
    #[error("the hub cannot read the keys of its leaves")]
    Store(#[from] StoreError),
}

/// Decides which secrets and keys may have a link to this node.
pub(crate) struct Credentials {
    store: Store,
    keyring: Keyring,
    registry: Registry,
    leaf_links: LeafLinks,
    /// The number of changes to the partition of the registry, and the fingerprints of the secrets.
    changes: watch::Sender<(u64, Vec<String>)>,
}

impl Credentials {
    pub(crate) fn new(store: Store, keyring: Keyring) -> Self {
        Self {
            registry: Registry::new(store.clone(), keyring.clone()),
            store,
            keyring,
            leaf_links: LeafLinks::default(),
            changes: watch::Sender::default(),
        }
    }

    /// Returns the name of the leaf that may connect with `key`.
    pub(crate) fn leaf_name(&self, key: &PublicKey) -> Result<String, CredentialError> {
        match self.registry.key_state(key)? {
            KeyState::Leaf(name) => Ok(name),
            KeyState::Revoked(name) => Err(CredentialError::LockedOut(name)),
            KeyState::Unknown => Err(CredentialError::UnknownKey),
        }
    }

    /// Checks that the introduction of a peer agrees with its identity. During the handover of a
    /// replica id, a node has no ids.
    pub(crate) fn check_introduction(
        &self,
        identity: PeerIdentity,
        theirs: &PeerInfo,
        is_handover: bool,
    ) -> Result<(), CredentialError> {
        match identity {
            PeerIdentity::Secret(_) | PeerIdentity::Hub if theirs.is_leaf => {
                Err(CredentialError::LeafWithSecret)
            }
            PeerIdentity::Anonymous | PeerIdentity::Secret(_) | PeerIdentity::Hub => Ok(()),
            PeerIdentity::Leaf(key) => {
                let name = self.leaf_name(&key)?;
                let snapshot = self.store.snapshot();
                let has_own_ids = snapshot
                    .state()
                    .is_leaf(&name, theirs.store, theirs.replica);
                let has_no_ids = is_handover
                    && theirs.store.is_nil()
                    && theirs.replica == ReplicaId::from_bytes([0; 16]);
                if theirs.is_leaf && theirs.name == name && (has_own_ids || has_no_ids) {
                    Ok(())
                } else {
                    Err(CredentialError::Impersonation(name))
                }
            }
            PeerIdentity::Applicant(_) => Err(CredentialError::UnknownKey),
        }
    }

    /// Checks that this hub knows the write prefixes that were `added` to the scope of a leaf.
    pub(crate) fn check_scope(
        &self,
        theirs: &PeerInfo,
        added: &[String],
    ) -> Result<(), CredentialError> {
        let snapshot = self.store.snapshot();
        let Some(scope) = snapshot.state().scope(&theirs.name) else {
            return Ok(());
        };
        let missing: Vec<_> = scope.missing(added).cloned().collect();
        if missing.is_empty() {
            return Ok(());
        }
        // The text goes to the log, and the leaf may be stolen.
        Err(match ScopePrefixes::new(Vec::new(), missing) {
            Ok(missing) => CredentialError::MissingPrefix(theirs.name.clone(), missing.to_flags()),
            Err(_) => CredentialError::Impersonation(theirs.name.clone()),
        })
    }

    /// Returns true if a link with this identity may stay open.
    pub(crate) fn is_accepted(&self, identity: PeerIdentity) -> bool {
        match identity {
            PeerIdentity::Anonymous => self.keyring.accepts(None),
            PeerIdentity::Secret(secret) => self.keyring.accepts(Some(secret)),
            PeerIdentity::Hub => true,
            PeerIdentity::Leaf(key) => self.leaf_name(&key).is_ok(),
            PeerIdentity::Applicant(_) => false,
        }
    }

    /// Runs `link` to its end. Aborts its `sender` when `identity` is no longer accepted, or has
    /// opened too many newer links.
    pub(crate) async fn guard(
        &self,
        identity: PeerIdentity,
        sender: &LinkSender,
        link: impl Future<Output = ()>,
    ) {
        let displaced = async {
            let PeerIdentity::Leaf(key) = identity else {
                return pending().await;
            };
            self.leaf_links.displaced(key).await;
        };
        let mut link = pin!(link);
        tokio::select! {
            biased;
            () = self.revoked(identity) => {}
            () = displaced => {}
            () = &mut link => return,
        }
        sender.abort();
        link.await;
    }

    async fn revoked(&self, mut identity: PeerIdentity) {
        let mut changes = self.changes.subscribe();
        while self.is_accepted(identity) {
            // A rotation has sent the new secret to every hub that has the old one. Closing their
            // links would protect nothing, and requests to other replicas would fail for a moment.
            if let Some(RotationState::SendsNew(rotation)) = self.keyring.rotation_state()
                && identity == PeerIdentity::Secret(rotation.old)
            {
                identity = PeerIdentity::Secret(rotation.new);
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Lets all links check their identity again if the registry has changed. The event loop calls
    /// this after each event, so that a leaf cannot respond to its lock-out by entering the member
    /// list.
    pub(crate) fn watch_registry(&self) {
        let snapshot = self.store.snapshot();
        let change_count = snapshot
            .state()
            .partition(PartitionId::tokens())
            .change_count;
        self.changes
            .send_if_modified(|(last, _)| replace(last, change_count) != change_count);
    }

    /// Does the same if the secrets have changed.
    pub(crate) fn watch_secrets(&self) {
        let secrets = self.keyring.fingerprints();
        self.changes
            .send_if_modified(|(_, last)| replace(last, secrets) != *last);
    }
}
