//! Counters that a pull has received before all of their idempotency records.
//!
//! If a node stored such a counter and the sender then lost its disk, each retry would count twice.
//! So the counter waits in memory. If there is no space, it is dropped, and the next pass fetches
//! it again.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{ReplicaId, Seq};
use grapevine_model::{EntityCells, HashedVector};

use crate::engine::EngineConfig;

/// The counters that wait for their records.
#[derive(Clone, Debug, Default)]
pub(super) struct WithheldCounters {
    counters: Vec<EntityCells>,
    bytes: usize,
    /// For each replica, the first write that this pass has dropped.
    first_dropped: BTreeMap<ReplicaId, Seq>,
}

impl WithheldCounters {
    /// Retains a counter, or drops it if too many wait.
    pub(super) fn add(&mut self, counter: EntityCells, config: &EngineConfig) {
        if self.bytes < config.max_withheld_bytes {
            self.bytes += counter.weight_with_key();
            self.counters.push(counter);
        } else if config.rules.refetches_counters {
            for dot in counter.cells.iter().map(|change| change.cell.dot) {
                let first = self.first_dropped.entry(dot.replica).or_insert(dot.seq);
                *first = dot.seq.min(*first);
            }
        }
    }

    /// Returns the retained counters. Call it when their records have arrived.
    pub(super) fn release(&mut self) -> Vec<EntityCells> {
        self.bytes = 0;
        std::mem::take(&mut self.counters)
    }

    /// Ends a pass that began at `vector`. Returns the part of it that covers no dropped write.
    pub(super) fn end_pass(&mut self, vector: &HashedVector) -> HashedVector {
        let received = self.without_dropped(vector);
        self.first_dropped.clear();
        received
    }

    /// Returns the part of `vector` that covers no write which this pass has dropped.
    pub(super) fn without_dropped(&self, vector: &HashedVector) -> HashedVector {
        let lowered: Vec<_> = self
            .first_dropped
            .iter()
            .map(|(replica, first)| (*replica, *first))
            .filter(|(replica, first)| *first <= vector.vector().get(*replica))
            .map(|(replica, first)| (replica, Seq::new(first.get().saturating_sub(1))))
            .collect();
        vector.with(&lowered)
    }
}
