//! Connects `openraft` with the lease file and with the other voters.
//!
//! `openraft` makes the voters agree on one log of changes. It calls [`log`](self::log) to store
//! the log, `machine` to apply it, and `network` to reach the other voters. `witness` finds a log
//! that went back. Nothing here knows what a lease means.

mod file;
mod log;
mod machine;
mod network;
mod types;
mod witness;

pub use file::LeaseFileError;
pub(super) use file::{LeaseFile, Record};
pub(super) use log::{Log, blocking};
pub(super) use machine::{Machine, Raft};
pub(super) use network::Network;
pub(super) use types::{MinIndexes, Snapshot, SnapshotMeta, Types, Vote};
pub(super) use witness::Witness;
