//! Finds the [`Condition`] of this node.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use grapevine_model::Condition;
use grapevine_store::Store;
use uuid::Uuid;

use crate::driver::links::peers::Peers;

/// The time between two tests of the disk. Only a node with a layout makes them, because only there
/// do the clients of other nodes depend on its disk.
const PROBE_PERIOD: Duration = Duration::from_millis(1_500);

/// After a fault, the node waits this long for the peers whose links have ended.
const RECONNECT_WAIT: Duration = Duration::from_secs(10);

/// Follows the disk of this node through a fault, and through the catch-up after it.
#[derive(Debug, Default)]
pub(crate) struct DiskMonitor {
    /// `None` while all is well.
    condition: Option<Condition>,
    probed_at: Option<Instant>,
    last_fault_at: Option<Instant>,
    /// The stores of the hubs that were connected during the fault.
    sources: BTreeSet<Uuid>,
}

impl DiskMonitor {
    /// Checks the disk. Returns true if it has just recovered.
    pub(crate) fn update(
        &mut self,
        store: &Store,
        peers: &Peers,
        has_caught_up: impl FnOnce() -> bool,
    ) -> bool {
        let is_due = self.probed_at.is_none_or(|at| at.elapsed() >= PROBE_PERIOD);
        if is_due && store.snapshot().state().layout().is_some() {
            self.probed_at = Some(Instant::now());
            store.probe_disk();
        }
        let before = self.condition;
        self.condition = match (store.disk_fault(), before) {
            (Some(fault), _) => {
                self.last_fault_at = Some(Instant::now());
                let hubs = peers.infos().filter(|(info, _)| !info.is_leaf);
                self.sources.extend(hubs.map(|(info, _)| info.store));
                Some(fault)
            }
            (None, None) => None,
            (None, Some(Condition::CatchingUp))
                if !self.awaits_links(store, peers) && has_caught_up() =>
            {
                self.sources.clear();
                None
            }
            (None, Some(_)) => Some(Condition::CatchingUp),
        };
        self.condition != before && self.condition == Some(Condition::CatchingUp)
    }

    /// A failed commit ends the incarnation, and the next one replaces all links. Meanwhile the
    /// node has no peer that could show it the missing writes.
    fn awaits_links(&self, store: &Store, peers: &Peers) -> bool {
        let ours = store.replica();
        let linked: BTreeSet<Uuid> = peers
            .links()
            .filter(|link| Some(link.ours) == ours)
            .filter_map(|link| Some(peers.info(link.id.peer)?.store))
            .collect();
        !self.sources.is_subset(&linked)
            && self
                .last_fault_at
                .is_some_and(|at| at.elapsed() < RECONNECT_WAIT)
    }

    /// Returns the condition of a node that would be in `phase` with a good disk.
    pub(crate) fn condition(&self, phase: Condition) -> Condition {
        self.condition.unwrap_or(phase)
    }
}
