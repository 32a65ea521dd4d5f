//! The files of a store, and the memtable above them.

pub(in crate::store) mod blocks;
pub(in crate::store) mod data;
pub(in crate::store) mod data_view;
pub(in crate::store) mod disk;
pub(in crate::store) mod flusher;
mod long_values;
pub(in crate::store) mod memtable;
mod packs;
pub(in crate::store) mod recovery;
pub(in crate::store) mod reserve;
mod shard;
pub(in crate::store) mod wal;
mod write_back;
