//! Tracks which incarnations have written recently, because more of their writes may be on the way.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_store::State;

/// The incarnations whose writes arrived recently.
#[derive(Clone, Debug, Default)]
pub struct Activity {
    /// The state at the last call of `record`. The first call only stores the state, because the
    /// age of its writes is unknown.
    before: Option<State>,
    last_ms: BTreeMap<ReplicaId, u64>,
}

impl Activity {
    /// Records at `now_ms` whose writes have arrived since the last call, and forgets incarnations
    /// whose last write arrived more than `window_ms` ago.
    pub fn record(&mut self, now: &State, now_ms: u64, window_ms: u64) {
        if let Some(before) = &self.before {
            for (partition, current) in now.partitions() {
                let before = before.partition(partition);
                if !Arc::ptr_eq(before, current) {
                    let raised = current.vector.raised_above(&before.vector);
                    self.last_ms
                        .extend(raised.map(|(replica, _)| (replica, now_ms)));
                }
            }
        }
        self.last_ms
            .retain(|_, last_ms| last_ms.saturating_add(window_ms) > now_ms);
        self.before = Some(now.clone());
    }

    /// Returns true if writes of this incarnation arrived recently.
    #[must_use]
    pub fn includes(&self, replica: ReplicaId) -> bool {
        self.last_ms.contains_key(&replica)
    }
}
