//! Bundles: files that carry data between nodes without a common network.
//!
//! For each partition, a bundle has the same pages of a delta that peers exchange, the version
//! vector that the importing node needs, the vector that it reaches, and the GC frontier. `format`
//! is the file format, `export` writes a bundle from snapshots, and `import` reads one into a
//! store. A backup is a bundle of everything, at one moment; `restore` makes a store from it, and
//! `selection` reads it for a recovery. With a cluster secret, `seal` encrypts and authenticates
//! the file.
//!
//! Invariants: a file is refused as a whole, before anything is applied, if it is damaged,
//! incomplete or from another cluster, if it needs writes that are missing here, or if the
//! caller does not admit it. The content is merged like a delta from a peer, or taken over like the
//! state of a peer in a rejoin. Importing a bundle twice, or an older one after a newer one,
//! changes nothing.
//!
//! This module must not know HTTP, peers, or the command line.

mod export;
mod format;
mod head;
mod head_compression;
mod import;
mod item_counter;
mod leaf_rules;
mod lost_writes;
mod partition_import;
mod restore;
mod scope_rules;
mod seal;
mod selection;
mod stats;
#[cfg(test)]
mod tests;

pub use export::Export;
pub use format::PartitionHead;
pub use format::{BundleError, BundleHeader, MAX_SECTION_BYTES};
pub use head::{Admission, Plan};
pub use import::{Importer, verify};
pub(crate) use lost_writes::LossyReset;
pub use lost_writes::{LOST_WRITES, LostWrites};
pub use partition_import::PartitionImport;
pub use restore::{RestoreError, RestoreSummary, restore};
pub use seal::{BundleFile, FileKeys, FileSender, Seal};
pub use selection::{Selection, encode_chunk};
pub use stats::{ImportStats, ItemCounts};
