//! The inputs and the results of garbage collection.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{Horizon, PartitionId};
use grapevine_sync::engine::{Event, EvictionId, MemberListRead};
use tokio::sync::watch;

use crate::driver::{control::ControlSender, tasks::GcState};

/// Tells the driver for which members garbage collection waits, and which deletions it keeps.
#[derive(Clone)]
pub struct Gc {
    pub(super) control: ControlSender,
    pub(super) state: Arc<GcState>,
}

impl Gc {
    /// Sets the content of the member list. Nothing is garbage-collected before the first call.
    /// Waits for the driver, because this update must not be lost.
    pub async fn set_member_list(&self, member_list: MemberListRead) {
        self.control
            .submit(move |executor| {
                let us = executor.shared.store.identity().store_id;
                if !member_list.evicted.contains_key(&us) {
                    executor.gc.returned.send_replace(BTreeSet::new());
                }
                executor.step(Event::MemberList(member_list));
            })
            .await;
    }

    /// Sets the horizon: deletions by users that it covers can be garbage-collected once every
    /// member has them. Before the first call, all deletions by users are kept.
    pub async fn set_horizon(&self, horizon: Arc<Horizon>) {
        if !Arc::ptr_eq(&self.state.horizon.load(), &horizon) {
            self.state.horizon.store(horizon);
            self.control
                .submit(|executor| executor.step(Event::HorizonAdvanced))
                .await;
        }
    }

    /// Returns the causally stable writes of each partition: every member has reported them, and
    /// this node has all that the members wrote before. Only partitions with tombstones are up to
    /// date.
    #[must_use]
    pub fn stable(&self) -> watch::Receiver<BTreeMap<PartitionId, VersionVector>> {
        self.state.stable.subscribe()
    }

    /// Returns the evictions of this store after which it has rejoined every partition.
    #[must_use]
    pub fn returned(&self) -> BTreeSet<EvictionId> {
        self.state.returned.borrow().clone()
    }
}
