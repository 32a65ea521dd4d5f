//! The link of a leaf to its hub. Its session stores it here, for the tasks that watch the hub.

use std::sync::{Arc, Mutex};

use arc_swap::ArcSwapOption;
use grapevine_sync::HubFitness;
use tokio::sync::watch;
use uuid::Uuid;

use crate::{driver::links::peers::UpPeers, transport::LinkSender};

/// The link of a leaf to its hub.
pub(crate) struct Uplink {
    /// The store of the hub.
    pub(crate) store: Uuid,
    /// The seed or the peer address that led to the hub.
    pub(crate) address: String,
    pub(crate) sender: LinkSender,
    /// The name of the hub.
    pub(crate) name: String,
    /// The last fitness that the hub has sent.
    pub(crate) fitness: Mutex<HubFitness>,
    /// Set while the hub is unfit, once a search has found no better one.
    pub(crate) warning: Mutex<Option<String>>,
}

/// Holds the newest [`Uplink`]. It stays empty on a hub.
pub(crate) struct UplinkSlot {
    /// The link may have ended.
    pub(crate) last: ArcSwapOption<Uplink>,
    up: watch::Receiver<Arc<UpPeers>>,
}

impl UplinkSlot {
    pub(crate) fn new(up: watch::Receiver<Arc<UpPeers>>) -> Self {
        let last = ArcSwapOption::empty();
        Self { last, up }
    }

    /// Returns the link while it is up.
    pub(crate) fn open(&self) -> Option<Arc<Uplink>> {
        let is_up = !self.up.borrow().is_empty();
        self.last.load_full().filter(|_| is_up)
    }
}
