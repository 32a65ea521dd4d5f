//! Repair of partitions that differ or are damaged.

pub(super) mod divergence;
pub(super) mod repairs;
