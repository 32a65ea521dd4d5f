//! Partitioning: the partition of a key (`address`), and the nodes of a partition (`layout`).

pub(crate) mod address;
pub(crate) mod condition;
pub(crate) mod key_ranges;
pub(crate) mod layout;
pub(crate) mod partition;
pub(crate) mod partition_set;
pub(crate) mod placement;
pub(crate) mod presence;
