//! Scopes: a leaf that has only a part of the data (invariant 44).
//!
//! A scoped leaf sees a small cluster: the nodes without a scope, itself, and the leaves that may
//! write what it reads. Its hub hides the cells and the vector entries of all other writers. The
//! transfers are the usual ones, so these files have only the differences:
//!
//! - `link_view` is the store as one peer may see it. Every comparison with a peer uses it.
//! - `projections` keeps these views cheap at a hub with many leaves.
//! - `downloads` selects the pushes for a leaf, and `uploads` what a hub takes from it.
//! - `lost_writes` decides when a leaf must give up writes of other nodes.
//! - `empty_ranges` and `suspicions` are the state of `downloads` and `lost_writes` in each `Peer`.
//! - `digests` checks from time to time that a leaf has exactly its part.
//!
//! `docs/design/scopes.md` has the rules and their reasons.

pub(super) mod digests;
pub(super) mod downloads;
pub(super) mod empty_ranges;
pub(super) mod link_view;
pub(super) mod lost_writes;
pub(super) mod projections;
pub(super) mod suspicions;
pub(super) mod uploads;
