//! The kernel computes what a batch of operations changes: rows, log, indexes, vectors, digests and
//! GC frontiers.
//!
//! A [`WriteBatch`] starts from the current rows and state. It applies operations one after
//! another, and each sees those before it. In the end it yields the [`WalEntry`] for the
//! write-ahead log and the [`Changes`] to publish. A replay of the logged commit over the same rows
//! and state yields the same changes: nothing here reads a clock or draws a random number.
//!
//! `local_write` turns a write of this node into an operation.
//! Each kind of operation has its own file: `merge` (writes, deltas, pushes), `gc`, `rejoin` (with
//! `unseen_edits`, `rewrite` and `rejoin_on_behalf`), `reset` (with `scoped_reset`), `repair`,
//! `transition` (bootstraps and releases), and `index_steps`.
//! `replace` is the only place where the row of an entity changes, together with its log rows,
//! index rows and digest. `history` stores the earlier versions of entities.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod commit;
mod counts;
mod frontier;
mod gc;
mod history;
mod index_steps;
mod item_changes;
mod local_write;
mod merge;
mod origin;
mod rejoin;
mod rejoin_on_behalf;
mod repair;
mod replace;
mod reset;
mod rewrite;
mod rows;
mod scoped_reset;
mod transition;
mod unseen_edits;
mod weight;
mod write_batch;

pub use crate::options::HistoryLimits;
pub use commit::{Changes, Edit, WalEntry};
pub(crate) use counts::count_keys;
pub use counts::has_key;
pub use gc::GcStats;
pub(crate) use item_changes::{ItemChange, ItemChanges};
pub use local_write::LocalWrite;
pub(super) use merge::ONLY_DELETIONS;
pub(crate) use origin::MAX_MERGED_BYTES;
pub use write_batch::WriteBatch;
