//! Several nodes in one process: gossip, synchronization, secrets, sessions, clocks that the test
//! controls, and peers that lie or do harm.

use grapevine_test_support as support;

mod clients;
mod data;
mod embedded;
mod fleet;
mod leases;
mod membership;
mod network;
mod sharding;
