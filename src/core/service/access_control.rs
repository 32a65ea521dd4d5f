//! The parts of a node that decide who may use it.

use std::sync::Arc;

use grapevine_access::{Grants, Guard};
use grapevine_config::AuditLog;
use grapevine_secret::Keyring;
use grapevine_store::Store;

/// The access tokens and the secrets of a node.
pub(crate) struct AccessControl {
    pub(crate) guard: Arc<Guard>,
    pub(crate) grants: Grants,
    /// The cluster secrets, which seal bundles and backups.
    pub(crate) keyring: Keyring,
    /// The changes that the audit log records.
    pub(crate) audit: AuditLog,
}

impl AccessControl {
    /// `peers` are the cluster secrets. With `is_open`, requests need no token until the first one
    /// is created.
    pub(crate) fn new(
        store: &Store,
        peers: Option<Keyring>,
        is_open: bool,
        audit: AuditLog,
    ) -> Self {
        let guard = Guard::new(store.clone(), is_open);
        let keyring = peers.clone().unwrap_or_else(Keyring::without_secret);
        let (grants, guard) = match peers {
            Some(peers) => {
                let grants = Grants::for_node(store.clone(), peers.clone());
                (grants, guard.with_secrets(peers))
            }
            None => (Grants::new(store.clone()), guard),
        };
        Self {
            guard: Arc::new(guard),
            grants,
            keyring,
            audit,
        }
    }
}
