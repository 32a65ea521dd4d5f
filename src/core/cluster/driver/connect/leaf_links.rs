//! Limits the links of each leaf.
//!
//! So a stolen leaf cannot use up the links of a hub. A new link replaces the oldest one, so dead
//! links never keep out a leaf with a bad network.

use std::{collections::BTreeMap, sync::Mutex};

use grapevine_secret::PublicKey;
use tokio_util::sync::CancellationToken;

use crate::mutex::lock;

/// Maximum number of links with the key of one leaf. It needs one for data, and a few for calls.
pub const MAX_LINKS_PER_LEAF: usize = 8;

/// The links of each key that the registry has admitted, oldest first.
#[derive(Debug, Default)]
pub(super) struct LeafLinks(Mutex<BTreeMap<PublicKey, Vec<CancellationToken>>>);

impl LeafLinks {
    /// Counts a link until the future is dropped. Returns when the link must make room.
    pub(super) async fn displaced(&self, key: PublicKey) {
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
