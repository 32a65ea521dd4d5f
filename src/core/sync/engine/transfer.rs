//! Transfers: how writes get from one node to another.
//!
//! Usually, the writer *pushes* a write to its peers. A node that has missed pushes finds that out
//! from a report or a *probe*, and *pulls* what it lacks. A node that has missed deletions which
//! the others have already collected must *rejoin*: it compares the whole partition.
//!
//! - `push` sends and stores new writes.
//! - `reconcile` and `probes` decide when to look for missing writes, and `comparison` finds the
//!   partitions that differ. `scope` says which partitions two nodes exchange at all.
//! - `pull` is one pull, and `pulls` runs all of them. `pull_order` chooses the next one,
//!   `pull_window` adapts their number to the link, and `pull_messages` encodes and decodes.
//!   `withheld_counters` has the counters that wait for their idempotency records.
//! - `bulk` lets large values cross a link after all other data.
//! - `rejoin` is one rejoin, and `rejoins` runs them in turn.
//! - `resets` makes a leaf drop the system data that its hub refuses.
//! - `transfers` starts and stops pulls, rejoins and repairs together.
//! - `serve` is the other side: it turns the message of a peer into a `request` for the driver.
//! - `vector_encoding` and `request_encoding` keep the version vectors in these messages short.

mod bulk;
pub(super) mod comparison;
pub(super) mod probes;
pub(super) mod pull;
pub(super) mod pull_messages;
pub(super) mod pull_order;
pub(super) mod pull_window;
pub(super) mod pulls;
pub(super) mod push;
pub(super) mod reconcile;
pub(super) mod rejoin;
pub(super) mod rejoins;
pub(super) mod request;
pub(super) mod request_encoding;
pub(super) mod resets;
pub(super) mod scope;
pub(super) mod serve;
pub(super) mod transfers;
pub(super) mod vector_encoding;
mod withheld_counters;
