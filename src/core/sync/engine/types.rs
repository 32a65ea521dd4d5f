//! The input and output types of the engine.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::{ReplicaId, Timestamp, VersionVector};
use grapevine_model::{CommitRecord, EntityId, LeafId, Op, Outcome, PartitionId, PartitionSet};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Comparison, Request, Rules};
use crate::{Message, PeerInfo, Report};

/// The time of a step. Only `monotonic_ms` is used for durations. The wall clock is only used to
/// refuse timestamps that are too far ahead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds since any fixed moment. Never decreases.
    pub monotonic_ms: u64,
    /// Our wall clock (milliseconds since 1970-01-01T00:00:00Z).
    pub unix_ms: u64,
}

/// The settings of the engine. Durations are in milliseconds.
#[derive(Clone, Debug)]
pub struct EngineConfig {
    /// The id of the store. All incarnations share it.
    pub store: Uuid,
    /// The serial of the last report before a restart that has kept the incarnation; otherwise 0.
    pub last_report_serial: u64,
    /// True if this node is a leaf. The bytes on its link cost money.
    pub is_leaf: bool,
    /// Set if this node is a leaf with a key.
    pub leaf: Option<LeafId>,
    /// True if that leaf has a scope.
    pub is_scoped: bool,
    /// The least time between two reports on changed data. With more than five peers, the time is
    /// longer.
    pub report_period_ms: u64,
    /// The least time between two batches of reports on a metered link, unless they are urgent.
    pub metered_period_ms: u64,
    /// The time after which an unchanged report is repeated, and between two random probes.
    pub refresh_period_ms: u64,
    /// A transfer is stalled if no byte of a page arrives for this long while it waits for one. It
    /// is longer than the silence after which a connection ends. On a metered link, that silence is
    /// longer, so the limit is two metered periods.
    pub stalled_after_ms: u64,
    /// Maximum number of running pulls from one peer.
    pub max_pulls_per_peer: usize,
    /// Maximum number of running pulls from all peers. Each holds at most three pages in memory:
    /// one that waits for the earlier ones, and [`MAX_PAGES_APPLYING`](super::MAX_PAGES_APPLYING)
    /// that wait to be committed.
    pub max_pulls: usize,
    /// Maximum number of bytes of counters that wait for their idempotency records, in each pull
    /// and in repairs. Further counters are fetched again.
    pub max_withheld_bytes: usize,
    /// Maximum number of push records of a peer that are parked while their partition is pulled.
    pub max_parked_records: usize,
    /// Maximum number of push records of a peer that wait to be committed.
    pub max_pushes_applying: usize,
    /// The time between two rounds of garbage collection.
    pub collect_period_ms: u64,
    /// Vectors with at most this many entries are sent in full. Longer ones are sent as compact
    /// vectors.
    pub max_full_vector_entries: usize,
    /// The rules that keep garbage collection and rejoins safe. Only simulations turn any off.
    pub rules: Rules,
}

impl EngineConfig {
    /// Returns the id of this leaf if it resets `partition` in place of a rejoin, because a hub
    /// takes only the leaf's own writes to it.
    pub(super) fn resets(&self, partition: PartitionId) -> Option<LeafId> {
        self.leaf
            .filter(|_| self.is_scoped || PartitionSet::SYSTEM.contains(partition))
    }
}

impl Default for EngineConfig {
    fn default() -> Self {
        Self {
            store: Uuid::nil(),
            last_report_serial: 0,
            is_leaf: false,
            leaf: None,
            is_scoped: false,
            report_period_ms: 1_000,
            metered_period_ms: 60_000,
            refresh_period_ms: 10 * 60_000,
            stalled_after_ms: 20_000,
            max_pulls_per_peer: 64,
            max_pulls: 128,
            max_withheld_bytes: 16 * 1024 * 1024,
            max_parked_records: 4_096,
            max_pushes_applying: 16_384,
            collect_period_ms: 5_000,
            max_full_vector_entries: 32,
            rules: Rules::default(),
        }
    }
}

/// The state of a link between two messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "these flags are independent")]
pub struct Activity {
    /// More bytes of a page have arrived, or of another long frame for which pages may wait.
    pub page: bool,
    /// A push has begun to arrive, and is not complete.
    pub push: bool,
    /// Bytes were sent, and more are waiting.
    pub sending: bool,
    /// Many control messages are waiting to be sent.
    pub congested: bool,
}

/// Links a [`EngineCommand::Apply`] to the event with its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Ticket(pub u64);

/// One eviction of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EvictionId {
    /// The store that evicted it.
    pub by: Uuid,
    /// Distinguishes several evictions of one store. A store rejoins because of the evictions that
    /// it knows of. If another member evicted it again without knowing of its return, it rejoins
    /// once more. The mark is the timestamp of the eviction.
    pub mark: u64,
}

impl EvictionId {
    /// Returns when the eviction was made.
    #[must_use]
    pub const fn time(&self) -> Timestamp {
        Timestamp::from_u64(self.mark)
    }
}

/// The evicted stores that have not rejoined yet, each with its evictions.
pub type EvictedStores = BTreeMap<Uuid, BTreeSet<EvictionId>>;

/// The content of the member list when it was last read.
#[derive(Clone, Debug, Default)]
pub struct MemberListRead {
    /// The incarnations in the list.
    pub members: Arc<BTreeSet<ReplicaId>>,
    /// The evicted stores that have not rejoined yet.
    pub evicted: Arc<EvictedStores>,
    /// The version vector of the member list's partition when the list was read.
    pub read: VersionVector,
    /// True if this node has no seeds. Then it need not meet a member before it collects
    /// garbage.
    pub alone: bool,
}

/// An event for the engine.
#[derive(Clone, Debug)]
pub enum Event {
    /// A peer passed the handshake ([`check_hello`](super::check_hello)), for the first time or
    /// after a reconnect. Frames can be sent to it.
    PeerUp(PeerInfo),
    /// The last connection to a peer has ended.
    PeerDown(ReplicaId),
    /// A message other than `Hello` arrived from a peer that is up.
    Received(ReplicaId, Message),
    /// A commit with local writes is durable.
    Committed(Arc<[CommitRecord]>),
    /// An operation is durable.
    Applied(Ticket, Outcome),
    /// An operation could not be committed. Nothing changed.
    ApplyFailed(Ticket),
    /// The activity of the link to a peer. It comes before a tick, unless it is the default.
    Activity(ReplicaId, Activity),
    /// Messages to a peer were lost, although it is still up.
    MessagesLost(ReplicaId),
    /// The link to a peer was too slow for some pushes.
    PushesDropped(ReplicaId),
    /// Every peer has to be probed now, because a caller waits for a write.
    ProbeAll,
    /// This peer has to be probed now, for a [`Barrier`](super::Barrier).
    Probe(ReplicaId),
    /// The disk works again, and this node has to find out which writes it has missed.
    DiskHealthy,
    /// A caller waits for new reports of all members. A higher number begins a new poll. The same
    /// number renews it, for [`POLL_ENDS_AFTER_MS`](super::POLL_ENDS_AFTER_MS).
    Poll(u64),
    /// A bundle has brought these reports.
    Reports(Vec<Report>),
    /// The content of the member list.
    MemberList(MemberListRead),
    /// More deletions by users can be garbage-collected than before.
    HorizonAdvanced,
    /// A [`EngineCommand::Collect`] has ended. The flag is true if it was successful.
    Collected(PartitionId, bool),
    /// A [`EngineCommand::Compare`] of the repair with this id has ended. These entities differ.
    Compared(u64, Vec<EntityId>),
    /// Time has passed. Comes at least every 100 ms.
    Tick,
}

/// A command from the engine to the driver.
#[derive(Clone, Debug, PartialEq)]
pub enum EngineCommand {
    /// Send this to a peer. It may get lost.
    Send(ReplicaId, Message),
    /// Send a push to each of these peers. It does not wait behind pages. It may get lost.
    Push(Vec<ReplicaId>, Arc<[CommitRecord]>),
    /// Read the requested data from a new snapshot and send it to the peer. It may get lost.
    Serve(ReplicaId, Request),
    /// Pass this operation to the writer thread, in the order of the commands. Respond with
    /// `Applied` or `ApplyFailed`.
    Apply {
        /// Identifies it in the response.
        ticket: Ticket,
        /// The change to one partition that the store has to commit.
        op: Op,
        /// The clock that its sender announced.
        announced: Timestamp,
    },
    /// A peer has writes of the current incarnation that this node never made. Start a new
    /// incarnation with the next write, but not more often than the store allows.
    NewIncarnation,
    /// Begin a new incarnation, unless the one with this id has ended already. It has released a
    /// partition that this node has to bootstrap. May be repeated.
    RenewIncarnation(ReplicaId),
    /// This node has rejoined every partition since it learned of these evictions. They can be
    /// cleared. May be repeated.
    Returned(BTreeSet<EvictionId>),
    /// Close every connection to this peer, because it broke the protocol. The engine treats it as
    /// down from now on; the `PeerDown` that follows changes nothing.
    Disconnect(ReplicaId, String),
    /// Two complete partitions with equal vectors have different digests. Repeated from time to
    /// time.
    Diverged(ReplicaId, PartitionId),
    /// Garbage-collect this partition, with operations of
    /// [`Claim::Collect`](grapevine_model::Claim::Collect). Respond with `Collected`.
    Collect {
        /// The partition to collect. `stable` covers only the writes to this partition.
        partition: PartitionId,
        /// The writes that every member has.
        stable: VersionVector,
    },
    /// Compare a page of a peer's listing with our entities. Respond with `Compared`.
    Compare(Comparison),
    /// Pass an [`Event::Poll`] with a new number, before the next tick.
    Poll,
    /// Log this warning.
    Warn(String),
}
