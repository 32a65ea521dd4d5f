//! Counters that a transfer has received before all of their idempotency records.
//!
//! If a node stored such a counter and the sender then lost its disk, each retry would count twice.
//! So the counter waits in memory. If the transfer ends early, the counter is dropped with it.

use crate::EntityCells;

/// Maximum number of bytes that one transfer withholds: about 100,000 slots in one partition.
/// Further counters are stored at once, because the transfer could otherwise never end.
const MAX_WITHHELD_BYTES: usize = 16 * 1024 * 1024;

/// The counters that wait for their records.
#[derive(Clone, Debug, Default)]
pub struct WithheldCounters {
    counters: Vec<EntityCells>,
    bytes: usize,
}

impl WithheldCounters {
    /// Takes the counters that `must_wait` selects out of `page`.
    pub fn withhold(
        &mut self,
        page: &mut Vec<EntityCells>,
        must_wait: impl Fn(&EntityCells) -> bool,
    ) {
        for entity in std::mem::take(page) {
            if self.bytes < MAX_WITHHELD_BYTES && must_wait(&entity) {
                self.bytes += entity.id.key().len() + entity.weight();
                self.counters.push(entity);
            } else {
                page.push(entity);
            }
        }
    }

    /// Returns all counters. Call it when their records have arrived.
    pub fn release(&mut self) -> Vec<EntityCells> {
        std::mem::take(self).counters
    }
}
