//! The data of all nodes after their writes have merged.

mod authors;
mod expiry;
mod idempotency_keys;
mod merge;
mod merging;
mod network_partition;
mod photos;
mod topics;
