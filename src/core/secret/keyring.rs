//! The keys that a running node uses at the moment.

use std::sync::{Arc, OnceLock};

use tokio::sync::watch;

use super::{
    Fingerprint, JoinRequest, Key, KeyPair, LeafCredential, RotationState, Secret, SecretKeys,
    Secrets, secrets::NONE,
};

/// The current keys of a node. The first is used to send; `None` stands for messages without a
/// secret. There is at least one entry. Cheap to clone; all clones change together.
#[derive(Clone, Debug)]
pub struct Keyring {
    state: watch::Receiver<State>,
    leaf: Option<Arc<Leaf>>,
}

#[derive(Debug)]
struct Leaf {
    credential: LeafCredential,
    /// Replaces the keys when a bundle completes the join.
    joined_keys: OnceLock<Arc<[Option<SecretKeys>]>>,
}

#[derive(Debug)]
struct State {
    secrets: Secrets,
    keys: Arc<[Option<SecretKeys>]>,
}

impl State {
    fn new(secrets: &Secrets, cluster: &str) -> Self {
        Self {
            secrets: secrets.clone(),
            keys: secrets.peer_keys(cluster).into(),
        }
    }
}

/// Replaces the keys of a [`Keyring`].
#[derive(Debug)]
pub struct KeyringWriter {
    cluster: String,
    state: watch::Sender<State>,
}

impl Keyring {
    /// Creates a keyring with the keys of `secrets` for `cluster`, and its writer.
    #[must_use]
    pub fn new(secrets: &Secrets, cluster: &str) -> (Self, KeyringWriter) {
        let (sender, state) = watch::channel(State::new(secrets, cluster));
        let writer = KeyringWriter {
            cluster: cluster.to_owned(),
            state: sender,
        };
        (Self { state, leaf: None }, writer)
    }

    /// Creates the keyring of a leaf. It shares only the key of versions with its cluster. Its
    /// other keys come from its private key, so no other node accepts its tickets, for example.
    #[must_use]
    pub fn for_leaf(credential: LeafCredential) -> Self {
        let own = Secret::from_bytes(*credential.key_pair.private().bytes());
        let keys = SecretKeys {
            versions: credential.versions.clone(),
            ..SecretKeys::derive(&own, &credential.cluster)
        };
        let (_, state) = watch::channel(State {
            secrets: Secrets::default(),
            keys: Arc::new([Some(keys)]),
        });
        Self {
            state,
            leaf: Some(Arc::new(Leaf {
                credential,
                joined_keys: OnceLock::new(),
            })),
        }
    }

    /// Returns the credential with which this node has started, if it is a leaf with a key.
    #[must_use]
    pub fn leaf(&self) -> Option<&LeafCredential> {
        self.leaf.as_ref().map(|leaf| &leaf.credential)
    }

    /// Returns the request of a leaf that joins by bundle, until it has the response.
    #[must_use]
    pub fn pending_join(&self) -> Option<JoinRequest> {
        let leaf = self
            .leaf
            .as_ref()
            .filter(|leaf| leaf.joined_keys.get().is_none())?;
        Some(JoinRequest {
            secret: leaf.credential.pending_invitation.clone()?,
            name: leaf.credential.name.clone(),
        })
    }

    /// Ends the [pending join](Self::pending_join), with the cluster's key of versions.
    pub fn complete_join(&self, versions: Key) {
        if let Some(leaf) = &self.leaf {
            let credential = LeafCredential {
                versions,
                ..leaf.credential.clone()
            };
            leaf.joined_keys
                .get_or_init(|| Self::for_leaf(credential).keys());
        }
    }

    /// Returns the current cluster secrets. A leaf has none.
    #[must_use]
    pub fn secrets(&self) -> Secrets {
        self.state.borrow().secrets.clone()
    }

    /// See [`Secrets::rotation_state`].
    #[must_use]
    pub fn rotation_state(&self) -> Option<RotationState> {
        self.state.borrow().secrets.rotation_state()
    }

    /// Returns the hubs' key, or two while the secret is replaced by one that is not its successor.
    /// The first is the current one. A leaf has none.
    #[must_use]
    pub fn hub_keys(&self) -> Vec<KeyPair> {
        if self.leaf.is_some() {
            return Vec::new();
        }
        let keys = self.keys();
        let mut pairs: Vec<_> = keys.iter().flatten().map(|keys| keys.hub.clone()).collect();
        pairs.dedup();
        pairs
    }

    /// Creates a keyring without keys that never changes.
    #[must_use]
    pub fn without_secret() -> Self {
        Self::new(&Secrets::default(), "").0
    }

    /// Returns the current keys.
    #[must_use]
    pub fn keys(&self) -> Arc<[Option<SecretKeys>]> {
        match self.leaf.as_ref().and_then(|leaf| leaf.joined_keys.get()) {
            Some(keys) => Arc::clone(keys),
            None => Arc::clone(&self.state.borrow().keys),
        }
    }

    /// Returns the fingerprints of the current secrets, in order; `none` stands for no secret.
    #[must_use]
    pub fn fingerprints(&self) -> Vec<String> {
        if self.leaf.is_some() {
            return Vec::new();
        }
        let text = |keys: &Option<SecretKeys>| match keys {
            Some(keys) => keys.fingerprint.to_string(),
            None => NONE.to_owned(),
        };
        self.keys().iter().map(text).collect()
    }

    /// Returns the keys if they changed since the last call on this clone.
    pub fn changed(&mut self) -> Option<Arc<[Option<SecretKeys>]>> {
        let has_changed = self.state.has_changed().ok()?;
        has_changed.then(|| Arc::clone(&self.state.borrow_and_update().keys))
    }

    /// Returns true if messages with this secret, or without one, are still accepted.
    #[must_use]
    pub fn accepts(&self, secret: Option<Fingerprint>) -> bool {
        let keys = self.keys();
        let mut accepted = keys.iter();
        accepted.any(|keys| keys.as_ref().map(|keys| keys.fingerprint) == secret)
    }
}

impl KeyringWriter {
    /// Replaces the keys by those of `secrets`.
    pub fn replace(&self, secrets: &Secrets) {
        self.state.send_replace(State::new(secrets, &self.cluster));
    }
}
