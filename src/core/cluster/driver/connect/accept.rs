//! Accepts connections, and limits the links of each leaf.
//!
//! So a stolen leaf cannot use up the links of a hub. A new link replaces the oldest one, so dead
//! links never keep out a leaf with a bad network.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_secret::PublicKey;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::handshake_limit::counted_as;
use crate::{
    driver::{links::session, shared::Shared},
    mutex::lock,
    transport::{Listener, Role},
};

/// The pause after a failed accept, for example because the process has too many open files.
const PAUSED_AFTER_ERROR: Duration = Duration::from_millis(100);

/// Accepts connections until the driver stops. The handshake limits their number.
pub(crate) async fn run(shared: Arc<Shared>, mut listener: impl Listener) {
    loop {
        let accepted = tokio::select! {
            () = shared.stopping.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok(connection) => {
                let host = counted_as(&connection.remote);
                let members = Arc::clone(&shared.addresses.borrow());
                let is_of_member = members.iter().any(|member| counted_as(member) == host);
                let waiting = shared.handshakes.enter(&connection.remote, is_of_member);
                let tasks = &shared.tasks;
                let shared = Arc::clone(&shared);
                tasks.spawn(async move {
                    session::run(&shared, connection, Role::Accepted, Some(waiting)).await;
                });
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection");
                sleep(PAUSED_AFTER_ERROR).await;
            }
        }
    }
}

/// Maximum number of links with the key of one leaf. It needs one for data, and a few for calls.
pub const MAX_LINKS_PER_LEAF: usize = 8;

/// The links of each key that the registry has admitted, oldest first.
#[derive(Debug, Default)]
pub(crate) struct LeafLinks(Mutex<BTreeMap<PublicKey, Vec<CancellationToken>>>);

impl LeafLinks {
    /// Counts a link until the future is dropped. Returns when the link must make room.
    pub(crate) async fn displaced(&self, key: PublicKey) {
        let link = CancellationToken::new();
        let _guard = link.clone().drop_guard();
        self.insert(key, link.clone());
        link.cancelled().await;
    }

    fn insert(&self, key: PublicKey, link: CancellationToken) {
        let mut leaves = lock(&self.0);
        let links = leaves.entry(key).or_default();
        links.retain(|link| !link.is_cancelled());
        if links.len() >= MAX_LINKS_PER_LEAF {
            links.remove(0).cancel();
        }
        links.push(link);
    }
}
