//! The files of a store, and the memtable above them.

pub(crate) mod data;
pub(crate) mod disk;
pub(crate) mod flusher;
pub(crate) mod memtable;
pub(crate) mod opener;
mod overlay;
pub(crate) mod rebuild;
pub mod small_file;
pub(crate) mod space;
pub(crate) mod wal;
