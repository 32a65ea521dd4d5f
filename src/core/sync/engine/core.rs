//! The engine: the state of all its parts. `dispatch` has its entry, [`Engine::step`].

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::PartitionId;

use super::{
    EngineConfig,
    peers::peer::Peers,
    repair::divergence::{Attempts, Divergences},
    reports::topology::Topology,
    state::{
        evictions::Evictions, gc::GcState, pauses::TransferPauses, pulls::Pulls,
        rejoin::RejoinSession, repair::RepairSession, reports::Reports, shards::Shards,
        tickets::Tickets,
    },
};

/// The state of sync between this node and its peers.
#[derive(Debug, Default)]
pub struct Engine {
    pub(super) config: EngineConfig,
    pub(super) peers: Peers,
    pub(super) pulls: Pulls,
    pub(super) pauses: TransferPauses,
    /// The time of the next random probe.
    pub(super) next_probe_ms: Option<u64>,
    pub(super) reports: Reports,
    pub(super) topology: Topology,
    pub(super) gc: GcState,
    pub(super) rejoin: Option<RejoinSession>,
    /// The rejoin whose connection was lost. It goes on unless other data arrives before.
    pub(super) interrupted_rejoin: Option<RejoinSession>,
    /// After a failed rejoin, none begins before this time.
    pub(super) rejoin_not_before_ms: u64,
    pub(super) repair: Option<RepairSession>,
    /// The attempts to fetch the damaged entities of a partition from a peer.
    pub(super) restore_attempts: BTreeMap<(ReplicaId, PartitionId), Attempts>,
    pub(super) divergences: Divergences,
    pub(super) evictions: Evictions,
    pub(super) tickets: Tickets,
    pub(super) shards: Shards,
}

impl Engine {
    /// Returns an engine without peers.
    #[must_use]
    pub fn new(config: EngineConfig) -> Self {
        Self {
            reports: Reports {
                serial: config.last_report_serial,
                ..Reports::default()
            },
            config,
            ..Self::default()
        }
    }

    /// Returns the serial of the newest report of this node.
    #[must_use]
    pub const fn last_report_serial(&self) -> u64 {
        self.reports.serial
    }
}
