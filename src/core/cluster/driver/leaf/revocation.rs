//! Remembers that a hub has told this leaf that it is locked out or replaced.
//!
//! No hub would take its writes, so the leaf refuses them, and its clients keep their edits. Only
//! that answer counts: a hub that does not know the key may be restored from a backup, and takes
//! the writes after a new invitation. The file names the key, so it has no effect on a new one.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use grapevine_secret::{Keyring, write_private};
use grapevine_store::run_blocking;
use tokio::sync::Mutex;

const FILE: &str = "revoked";

const REASON: &str = "this leaf is locked out or replaced, so it refuses writes until a hub \
    accepts it again; start it with a new invitation";

/// The last answer of a hub about the key of this leaf.
pub(crate) struct Revocation {
    is_revoked: AtomicBool,
    /// The public key, as text. It is empty on a node without a key.
    key: String,
    /// The lock keeps the file in the order of the answers.
    path: Mutex<PathBuf>,
}

impl Revocation {
    pub(crate) fn read(data: &Path, keyring: &Keyring) -> Self {
        let path = data.join(FILE);
        let key = keyring
            .leaf()
            .map(|leaf| leaf.key_pair.public().to_string());
        let is_revoked = key.is_some() && fs::read_to_string(&path).ok() == key;
        Self {
            is_revoked: is_revoked.into(),
            key: key.unwrap_or_default(),
            path: Mutex::new(path),
        }
    }

    /// Returns why this leaf refuses writes, if it does.
    pub(crate) fn reason(&self) -> Option<&'static str> {
        self.is_revoked.load(Ordering::SeqCst).then_some(REASON)
    }

    /// Records the answer of a hub.
    pub(crate) async fn set(&self, is_revoked: bool) {
        let path = self.path.lock().await;
        if self.is_revoked.swap(is_revoked, Ordering::SeqCst) == is_revoked {
            return;
        }
        let (file, key) = (path.clone(), self.key.clone());
        let saving = run_blocking(move || {
            if is_revoked {
                tracing::error!("{REASON}");
                write_private(&file, key.as_bytes())
            } else {
                tracing::info!("a hub accepts this leaf, so it accepts writes again");
                fs::remove_file(file)
            }
        });
        if let Ok(Err(error)) = saving.await {
            tracing::warn!(%error, "cannot update {}", path.display());
        }
    }
}
