//! Sharding: with a layout, a node has only some partitions of user data, and partitions move.
//!
//! A partition moves in two steps. First its new owner copies it, which is a *bootstrap*. Then the
//! former owner asks all owners to *confirm* that they have its data, and *releases* it.
//!
//! - `local` has the layout and the partitions of this node. `replicas` says what it shares with a
//!   peer.
//! - `moves` drives `bootstrap`, `release` and `confirmation`. `horizon` has the last condition of
//!   a bootstrap.
//! - `announcements` decides who gets which report.
//!
//! `docs/design/sharding.md` has the protocol, and `docs/design/invariants.md` the invariants 13
//! to 21.
//!
//! Invariant: the layout and the presence of partitions come from the store. So this node acts on,
//! and reports, only what is durable.

pub(super) mod announcements;
pub(super) mod bootstrap;
pub(super) mod confirmation;
pub(super) mod horizon;
pub(super) mod local;
pub(super) mod moves;
pub(super) mod release;
pub(super) mod replicas;
