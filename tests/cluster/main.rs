//! Several nodes in one process: gossip, synchronization, secrets, sessions, clocks that the test
//! controls, and peers that lie or do harm.

#[path = "../support/mod.rs"]
mod support;

mod authors;
mod bundles;
mod checkpoints;
mod clocks;
mod disk_images;
mod embedded;
mod evictions;
mod exchange;
mod expiry;
mod features;
mod gossip;
mod hostile_peer;
mod id_handover;
mod idempotency_keys;
mod incarnations;
mod invalid_messages;
mod leaf_concern;
mod leases;
mod leave;
mod links;
mod many_hubs;
mod merge;
mod merging;
mod metered;
mod mirror;
mod names;
mod network_partition;
mod offline_client;
mod photos;
mod secret;
mod session_hops;
mod session_order;
mod sharding;
mod ship;
mod slow;
mod topics;
mod transport;
mod uplink;
mod versions;
