//! The sync engine: a pure state machine. Events go in, commands come out. Time, randomness and a
//! view of the local store are passed in. The same engine runs under tokio and in the simulator.
//!
//! `dispatch` passes each event to its part. `core` and `state` have the data of all parts, and
//! `peer` that of each peer. `scope` says which partitions two nodes exchange, and `serve` checks
//! the requests of peers for them.
//!
//! `reports` has what each member says of itself, `relay` passes that on, `topology` finds the
//! routes, and `progress` estimates the backlogs. `reconcile` and `probes` decide when to compare,
//! and `pulls` what to fetch. `pull` is the state of one fetch, and `push` sends and receives new
//! writes. `gc` decides when garbage can be collected, `frontier` finds peers that are behind the
//! GC frontier, and `rejoin` brings such a node up to date. `evictions` tracks evicted stores, and
//! `bundles` applies these rules to bundles. `divergence` and `repair` handle partitions that
//! differ although they must not. `vector_encoding` encodes vectors for peers. `validate` and
//! `hello` refuse invalid messages. `shards` moves partitions by a layout.
//! `docs/design/protocol.md` is the contract between two engines. `barrier` tells a caller when all
//! nodes have the earlier writes.
//!
//! `leaves` has the reports between a hub and its leaves, and `stability` the garbage collection of
//! a leaf.
//!
//! The node calls three parts directly: `quorum` says if it may evict, `absence` measures the
//! silence of members, and `clocks` says if its own clock is wrong.
//!
//! Invariants: an invalid message changes nothing. Lost, repeated, late or reordered messages only
//! cost time. All state is bounded by [`EngineConfig`] or by a constant.
//!
//! This module does not know sockets, tasks, redb or clocks. It keeps no cells after a step, except
//! parked pushes, and the last page of a pull while it waits for earlier pages. Both are bounded.

mod core;
mod dispatch;
mod gc;
mod membership;
mod peers;
mod repair;
mod reports;
mod rules;
mod scope;
mod shards;
mod state;
mod status;
mod step;
mod tickets;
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
pub use peers::hello::{MAX_CLOCK_AHEAD_MS, MAX_HELLO_TEXT_BYTES, Refusal, check_hello};
#[cfg(test)]
pub(crate) use peers::peer::MAX_PEERS_REMEMBERED;
#[cfg(test)]
pub(crate) use repair::divergence::MIN_REPAIR_RETRY_MS;
pub use reports::barrier::{Barrier, BarrierKind, BarrierStatus};
pub use reports::known_vector::Backlog;
pub(crate) use reports::known_vector::KnownVector;
pub use reports::newest::POLL_ENDS_AFTER_MS;
pub use reports::progress::STALLED_AFTER_MS;
pub(crate) use reports::snapshot::Snapshot;
pub use rules::Rules;
pub use state::evictions::{EvictedStores, EvictionId};
pub use state::repair::MAX_ENTRIES_LISTED;
pub use status::{BlockCause, BlockedBy, BundleLiveness, Divergence, GcProgress, PeerStatus};
#[cfg(test)]
pub(crate) use transfer::probes::RECHECK_PERIOD_MS;
pub use transfer::pull::MAX_PAGES_APPLYING;
pub use transfer::rejoin::REJOIN_RETRY_MS;
pub use transfer::request::{Comparison, PullRequest, Request, StateRequest, VectorEncoding};
pub use transfer::request_encoding::MAX_ATTEMPTS;
pub use types::{Activity, EngineCommand, EngineConfig, Event, MemberListRead, Now, Ticket};
pub use view::View;
