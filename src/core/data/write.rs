//! The commands with which clients change data. A single request, a batch and an edit by an offline
//! client all run the same [`Command`](crate::Command)s.
//!
//! On the writer thread of the store, a write passes these files in order:
//!
//! 1. `run` runs its `command`. The command sees the stored data as it is, so its preconditions
//!    hold at the moment of the write.
//! 2. The module of the collection, such as `collections::kv`, decides which cells to write, and
//!    the `reply`.
//! 3. The `writer` checks the `fences` of leases, and adds these cells to the commit.
//!
//! A feature adds commands of its own with the trait in `feature_command`.

pub(crate) mod coalescing;
pub(crate) mod command;
pub(crate) mod encoding;
pub(crate) mod feature_command;
pub(crate) mod fences;
pub mod grammar;
pub(crate) mod hint;
pub(crate) mod lifetime;
pub(crate) mod receipt;
pub(crate) mod reply;
pub(crate) mod run;
pub(crate) mod shared_names;
pub(crate) mod writer;
