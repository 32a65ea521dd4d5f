//! The sync engine: a pure state machine. Events go in, commands come out. Time, randomness and a
//! view of the local store are passed in. The same engine runs under tokio and in the simulator.
//!
//! Read it in this order:
//!
//! 1. `types` has the events and the commands.
//! 2. `core` lists the parts of the [`Engine`]. `dispatch` passes each event to them, and `receive`
//!    each message.
//! 3. `transfer` gets writes from one node to another. Begin with `push` and `pull`.
//! 4. `reports` tells each node what the others have.
//! 5. `gc` decides when deleted data can go for good.
//! 6. `membership` handles members that stay away, and `repair` damaged data.
//! 7. `shards` moves partitions. Only a cluster with a layout needs it.
//! 8. `scopes` gives a leaf only a part of the data.
//!
//! Each part owns its state, and none knows the `Engine`. The parameters of a function show what
//! else it reads or changes. Most take these two:
//!
//! - `step` has the time and the `view` of the store. It sends messages, and gives operations to
//!   the store (`apply_queue`, `pauses`).
//! - `cluster_state` has what this node knows of the `peers`, their reports, the members and the
//!   layout.
//!
//! `docs/design/protocol.md` is the contract between two engines.
//!
//! Invariants: an invalid message changes nothing. Lost, repeated, late or reordered messages only
//! cost time. All state is bounded by [`EngineConfig`] or by a constant.
//!
//! This module does not know sockets, tasks, redb or clocks. It keeps no cells after a step, except
//! parked pushes, and the last page of a pull while it waits for earlier pages. Both are bounded.

mod apply_queue;
mod cluster_state;
mod core;
mod dispatch;
mod gc;
mod membership;
mod pauses;
mod peers;
mod receive;
mod repair;
mod reports;
mod rules;
mod scopes;
mod shards;
mod status;
mod step;
mod transfer;
mod types;
mod view;

#[cfg(test)]
mod tests;

pub use self::core::Engine;
pub use membership::absence::{AbsenceTracker, LocalProgress, Silence, Silences};
pub use membership::bundles::{BundleMembership, BundleRelation, KnownEvictions};
pub use membership::quorum::Quorum;
pub use peers::clocks::Clocks;
pub use peers::hello::{
    MAX_CLOCK_AHEAD_MS, MAX_HELLO_TEXT_BYTES, MAX_LEAF_CLOCK_AHEAD_MS, Refusal, check_hello,
};
#[cfg(test)]
pub(crate) use peers::peer::MAX_PEERS_REMEMBERED;
pub use repair::bundles::{BundleDigests, BundleRepairs};
#[cfg(test)]
pub(crate) use repair::divergence::MIN_REPAIR_RETRY_MS;
pub use repair::session::MAX_ENTRIES_LISTED;
pub use reports::barrier::{Barrier, BarrierKind, BarrierStatus};
pub use reports::known_vector::Backlog;
pub(crate) use reports::known_vector::KnownVector;
pub use reports::newest::POLL_ENDS_AFTER_MS;
pub use reports::peer_status::STALLED_AFTER_MS;
pub(crate) use reports::snapshot::Snapshot;
pub use rules::Rules;
pub use status::{
    BlockCause, BlockedBy, BundleLiveness, Divergence, GcProgress, LastContact, PeerStatus,
};
#[cfg(test)]
pub(crate) use transfer::probes::RECHECK_PERIOD_MS;
pub use transfer::pull::MAX_PAGES_APPLYING;
pub use transfer::request::{Comparison, PullRequest, Request, StateRequest, VectorEncoding};
pub use transfer::request_encoding::MAX_ATTEMPTS;
pub use types::{
    Activity, EngineCommand, EngineConfig, Event, EvictedStores, EvictionId, MemberListRead, Now,
    Ticket,
};
pub use view::View;
