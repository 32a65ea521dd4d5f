//! Files: rows of key-values that a record names (`docs/guides/files.md`).
//!
//! Clients write and read the parts as ordinary key-values. So rights, quotas, backups and shards
//! know nothing of files.

pub(crate) mod content;
mod prune;
