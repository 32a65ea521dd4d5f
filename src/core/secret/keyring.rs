//! The keys that a running node uses at the moment.

use std::sync::Arc;

use tokio::sync::watch;

use super::{Fingerprint, SecretKeys, Secrets, secrets::NONE};

/// The current keys of a node. The first is used to send; `None` stands for messages without a
/// secret. There is at least one entry. Cheap to clone; all clones change together.
#[derive(Clone, Debug)]
pub struct Keyring(watch::Receiver<Arc<[Option<SecretKeys>]>>);

/// Replaces the keys of a [`Keyring`].
#[derive(Debug)]
pub struct KeyringWriter {
    cluster: String,
    keys: watch::Sender<Arc<[Option<SecretKeys>]>>,
}

impl Keyring {
    /// Creates a keyring with the keys of `secrets` for `cluster`, and its writer.
    #[must_use]
    pub fn new(secrets: &Secrets, cluster: &str) -> (Self, KeyringWriter) {
        let (sender, receiver) = watch::channel(secrets.peer_keys(cluster).into());
        let writer = KeyringWriter {
            cluster: cluster.to_owned(),
            keys: sender,
        };
        (Self(receiver), writer)
    }

    /// Creates a keyring without keys that never changes.
    #[must_use]
    pub fn without_secret() -> Self {
        Self::new(&Secrets::default(), "").0
    }

    /// Returns the current keys.
    #[must_use]
    pub fn keys(&self) -> Arc<[Option<SecretKeys>]> {
        Arc::clone(&self.0.borrow())
    }

    /// Returns the fingerprints of the current secrets, in order; `none` stands for no secret.
    #[must_use]
    pub fn fingerprints(&self) -> Vec<String> {
        let text = |keys: &Option<SecretKeys>| match keys {
            Some(keys) => keys.fingerprint.to_string(),
            None => NONE.to_owned(),
        };
        self.keys().iter().map(text).collect()
    }

    /// Returns the keys if they changed since the last call on this clone.
    pub fn changed(&mut self) -> Option<Arc<[Option<SecretKeys>]>> {
        let has_changed = self.0.has_changed().ok()?;
        has_changed.then(|| Arc::clone(&self.0.borrow_and_update()))
    }

    /// Returns true if messages with this secret, or without one, are still accepted.
    #[must_use]
    pub fn accepts(&self, secret: Option<Fingerprint>) -> bool {
        let keys = self.0.borrow();
        let mut accepted = keys.iter();
        accepted.any(|keys| keys.as_ref().map(|keys| keys.fingerprint) == secret)
    }
}

impl KeyringWriter {
    /// Replaces the keys by those of `secrets`.
    pub fn replace(&self, secrets: &Secrets) {
        self.keys
            .send_replace(secrets.peer_keys(&self.cluster).into());
    }
}
