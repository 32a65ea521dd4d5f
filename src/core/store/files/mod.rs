//! The files of a store, and the memtable above them.

pub(crate) mod blocks;
mod checked_table;
pub(crate) mod data;
pub(crate) mod data_view;
pub(crate) mod disk;
pub(crate) mod disk_reads;
mod entity_cache;
pub(crate) mod flusher;
mod log_deletions;
pub(crate) mod log_writer;
mod long_values;
pub(crate) mod memtable;
pub(crate) mod opener;
mod pack_key;
mod packs;
mod prewarm;
pub(crate) mod rebuild;
pub(crate) mod reserve;
mod shard;
pub(crate) mod state_table;
pub(crate) mod wal;
mod wal_file;
pub(crate) mod wal_format;
mod write_back;
