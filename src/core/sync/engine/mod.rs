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

mod absence;
mod barrier;
mod bundles;
mod clocks;
mod core;
mod dispatch;
mod divergence;
mod evictions;
mod frontier;
mod gc;
mod hello;
mod known_vector;
mod leaves;
mod obsolete_records;
mod own_report;
mod peer;
mod probes;
mod progress;
mod pull;
mod pull_window;
mod pulls;
mod push;
mod quorum;
mod reconcile;
mod rejoin;
mod relay;
mod repair;
mod reports;
mod request;
mod request_encoding;
mod rules;
mod scope;
mod serve;
mod shards;
mod snapshot;
mod stability;
mod state;
mod status;
mod step;
mod tickets;
mod topology;
mod types;
mod validate;
mod vector_encoding;
mod view;
mod violation;

#[cfg(test)]
mod tests;

pub use self::core::Engine;
pub use absence::{AbsenceTracker, LocalProgress, Silence, Silences};
pub use barrier::{Barrier, BarrierKind, BarrierStatus};
pub use bundles::{BundleMembership, BundleRelation, KnownEvictions};
pub use clocks::Clocks;
#[cfg(test)]
pub(crate) use divergence::MIN_REPAIR_RETRY_MS;
pub use hello::{MAX_CLOCK_AHEAD_MS, MAX_HELLO_TEXT_BYTES, Refusal, check_hello};
pub use known_vector::Backlog;
pub(crate) use known_vector::KnownVector;
#[cfg(test)]
pub(crate) use peer::MAX_PEERS_REMEMBERED;
#[cfg(test)]
pub(crate) use probes::RECHECK_PERIOD_MS;
pub use progress::STALLED_AFTER_MS;
pub use pull::MAX_PAGES_APPLYING;
pub use quorum::Quorum;
pub use rejoin::REJOIN_RETRY_MS;
pub use reports::POLL_ENDS_AFTER_MS;
pub use request::{Comparison, PullRequest, Request, StateRequest, VectorEncoding};
pub use request_encoding::MAX_ATTEMPTS;
pub use rules::Rules;
pub(crate) use snapshot::Snapshot;
pub use state::evictions::{EvictedStores, EvictionId};
pub use state::repair::MAX_ENTRIES_LISTED;
pub use status::{BlockCause, BlockedBy, BundleLiveness, Divergence, GcProgress, PeerStatus};
pub use types::{Activity, EngineCommand, EngineConfig, Event, MemberListRead, Now, Ticket};
pub use view::View;
