//! All messages between peers.
//!
//! On the wire, a frame is a length (4 bytes, big-endian, at most [`MAX_FRAME_BYTES`]) and a
//! [`Message`] encoded with [`codec`](grapevine_util::codec), and its cells with
//! [`cell_codec`](grapevine_model::cell_codec). The first message in each direction
//! is [`Message::Hello`]. It is not sent again.
//!
//! In a message with a page, the entities come first. So a repeated page begins with the same
//! bytes, and a connection can go on where the last one broke.

use bytes::Bytes;
use grapevine_crdt::raw::{Dot, Rank, ReplicaId, Timestamp};
use grapevine_model::{
    CommitRecord, CompactVector, Condition, Cursor, EntityCells, EntityId, EntityState, LayoutId,
    ListingPage, PartitionId, PartitionState, PartitionSummary, Root, Table, cell_codec::messages,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{HubFitness, Report, StableCut};

/// The version of the protocol between peers. A node speaks only this one.
///
/// The encoding has no optional fields. So after a release, every change of a message or of a call
/// needs a new version.
pub const PROTOCOL_VERSION: u8 = 18;

/// Maximum number of bytes of a frame after its length: 112 MiB. Every entity must fit into one
/// frame, because an entity is never split. Its size is limited by
/// the store's `MAX_MERGED_BYTES`.
pub const MAX_FRAME_BYTES: usize = 112 * 1024 * 1024;

/// Frames longer than this, 1 MiB, share [`MAX_LARGE_FRAMES_BYTES`] while they are received.
pub const LARGE_FRAME_BYTES: usize = 1024 * 1024;

/// Maximum number of bytes of large frames that a node receives at once: two frames of the greatest
/// length.
pub const MAX_LARGE_FRAMES_BYTES: usize = 2 * MAX_FRAME_BYTES;

/// How a node introduces itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerInfo {
    /// The name of its cluster. Peers of another cluster are refused.
    pub cluster: String,
    /// The name of the node.
    pub name: String,
    /// The replica id of its incarnation.
    pub replica: ReplicaId,
    /// The id of its store. All incarnations share it.
    pub store: Uuid,
    /// The address at which it serves HTTP (`host:port`).
    pub http: String,
    /// The address at which it listens for peers (`host:port`).
    pub peer: String,
    /// True for a leaf. It keeps one connection, which it has opened.
    pub is_leaf: bool,
    /// True if it leaves its cluster when it stops.
    pub ephemeral: bool,
    /// Its wall clock (milliseconds since 1970-01-01T00:00:00Z).
    pub unix_ms: u64,
    /// True if a leaf may take that time: most hubs agree with it now, or this is the only hub.
    pub is_time_source: bool,
    /// Its hybrid logical clock.
    pub clock: Timestamp,
}

impl PeerInfo {
    /// Returns true if it counts in the majorities of other nodes.
    #[must_use]
    pub const fn is_voting_hub(&self) -> bool {
        !self.is_leaf && !self.ephemeral
    }

    /// Returns the address at which it accepts connections. A leaf accepts none, and
    /// another node may have the same private address.
    #[must_use]
    pub fn listens_at(&self) -> Option<&str> {
        (!self.is_leaf && !self.peer.is_empty()).then_some(&self.peer)
    }
}

/// The state of the requester, so that the response can be short.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncodingHints {
    /// The hash of its GC frontier of the partition.
    pub frontier: u128,
    /// True if it holds the vector of an earlier page of the same transfer.
    pub has_earlier_vector: bool,
    /// True if it could not decode a response. The next response then encodes its vector relative
    /// to the vector in the request, and contains the whole GC frontier.
    pub whole: bool,
}

/// The sender's GC frontier ([`Frontier`](grapevine_model::Frontier)), with a compact vector.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactFrontier {
    /// Covers the writes whose cells were collected, and those before them.
    pub vector: CompactVector,
    /// The greatest timestamp among the collected cells.
    pub rank: Rank,
}

/// A page of a delta ([`DeltaPage`](grapevine_model::DeltaPage)), with compact vectors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactDelta {
    /// The entities, each with every cell that the base does not cover.
    #[serde(with = "messages::entities")]
    pub entities: Vec<EntityCells>,
    /// The vector of the snapshot from which the page was read.
    pub vector: CompactVector,
    /// The change count of the partition in that snapshot.
    pub change_count: u64,
    /// Where the next page starts; `None` on the last page.
    pub next: Option<Cursor>,
    /// The sender's GC frontier of the partition; only on the last page.
    pub frontier: Option<CompactFrontier>,
}

/// A page of the whole state of a partition ([`StatePage`](grapevine_model::StatePage)), with
/// compact vectors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactState {
    /// Ordered by their keys in the store.
    pub entities: Vec<EntityState>,
    /// The vector of the snapshot from which the page was read.
    pub vector: CompactVector,
    /// The sender's GC frontier of the partition.
    pub frontier: CompactFrontier,
    /// The last entity of this page, after which the next one starts; `None` on the last page.
    pub next: Option<EntityId>,
}

/// Identifies a request for a page, and its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageId {
    /// The requester's id for the pull, the rejoin or the repair.
    pub pull: u64,
    /// The number of requests sent before in this transfer.
    pub page: u32,
    /// The partition that the page is requested from. A page never spans two partitions.
    pub partition: PartitionId,
}

impl PageId {
    /// Returns the id of request number `page` of the transfer `pull`.
    #[must_use]
    pub const fn new(pull: u64, page: u32, partition: PartitionId) -> Self {
        Self {
            pull,
            page,
            partition,
        }
    }

    /// Returns true if this is the last of the `requests` that a transfer has sent.
    pub(crate) fn is_last_of(self, pull: u64, requests: u32, partition: PartitionId) -> bool {
        (self.pull, Some(self.page), self.partition) == (pull, requests.checked_sub(1), partition)
    }
}

/// The content of [`Message::Pull`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeltaRequest {
    /// Names the request. The response repeats it.
    pub id: PageId,
    /// The sender's own vector.
    pub vector: CompactVector,
    /// True if the sender held cells that its vector does not cover when the pull began. The
    /// receiver then pulls from the sender too. False if the sender had another pull of the
    /// partition, or if this pull is itself the response to such cells at the receiver.
    pub open: bool,
    /// True if the partition was empty at the sender when the pull began, and has received data
    /// from this pull only. Then it has no old data whose deletion it could have missed.
    pub fresh: bool,
    /// The writes that need not be sent.
    pub base: CompactVector,
    /// The position in the log after which the page starts.
    pub cursor: Option<Cursor>,
    /// Hints at the state that the sender has, so that the response can be short.
    pub hints: EncodingHints,
}

/// The state of the part of a partition that is in the scope of a leaf.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScopeDigest {
    /// A partition of user data.
    pub partition: PartitionId,
    /// The hash of the vector that the leaf sees.
    pub vector_hash: u128,
    /// The sum of the hashes of the visible entities in the scope.
    pub digest: u128,
    /// The hash of all unclaimed dots of the hub, if it has any.
    pub unclaimed_hash: Option<u128>,
}

impl ScopeDigest {
    /// Describes a partition whose vector the leaf sees as in `state`.
    #[must_use]
    pub fn new(partition: PartitionId, state: &PartitionState, digest: u128) -> Self {
        Self {
            partition,
            vector_hash: state.vector_hash,
            digest,
            unclaimed_hash: (state.unclaimed > 0).then_some(state.unclaimed_hash),
        }
    }
}

/// A message between peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Introduces the sender. It is the first message in each direction.
    /// A scoped leaf also lists the write prefixes that were added to its scope. A hub that lacks
    /// one refuses the leaf.
    Hello(PeerInfo, Vec<String>),
    /// Asks whether the receiver has the same root digest. Answered by [`Self::InSync`] or
    /// [`Self::Summaries`].
    Probe {
        /// The sender's root digest.
        root: Root,
    },
    /// The root digests are equal.
    InSync {
        /// The common root digest.
        root: Root,
    },
    /// The root digests differ. Lists the sender's 256 partitions.
    Summaries {
        /// The sender's root digest.
        root: Root,
        /// One summary for each partition, in order.
        partitions: Vec<PartitionSummary>,
    },
    /// Asks for a page of the cells that `base` does not cover. Answered by [`Self::Delta`],
    /// [`Self::Behind`] or [`Self::Unknown`]. It also reports the sender's `vector`.
    Pull(DeltaRequest),
    /// A page of a delta.
    Delta {
        /// The cells that the requester's base does not cover, and where the next page starts.
        delta: CompactDelta,
        /// The request that it answers.
        id: PageId,
        /// The sender's clock. No timestamp in the page is greater.
        clock: Timestamp,
    },
    /// The vector in the request does not cover the sender's GC frontier. A delta is not enough
    /// then, because it does not show what was garbage-collected.
    Behind {
        /// The request that it answers.
        id: PageId,
        /// The sender's own vector.
        vector: CompactVector,
        /// The sender's GC frontier.
        frontier: CompactFrontier,
    },
    /// Asks for a page of the whole state of the partition. Answered by [`Self::State`] or
    /// [`Self::Unknown`].
    RejoinPull {
        /// Names the request. The response repeats it.
        id: PageId,
        /// The sender's own vector. For the writes that it covers, the response has only the dots,
        /// not the cells.
        vector: CompactVector,
        /// The entity after which the page starts.
        cursor: Option<EntityId>,
        /// Hints at the state that the sender has, so that the response can be short.
        hints: EncodingHints,
    },
    /// The sender knows no vector with the hash in the request. The request must be repeated,
    /// relative to `table`.
    Unknown {
        /// The request that it answers.
        id: PageId,
        /// True if the sender holds cells of the partition that its vector does not cover.
        unclaimed: bool,
        /// The sender's vector of the partition, as a table.
        table: Table,
    },
    /// A page of the whole state of a partition.
    State {
        /// The entities in the order of their keys, with the sender's vector and GC frontier.
        state: CompactState,
        /// The request that it answers.
        id: PageId,
        /// The sender's clock. No timestamp in the page is greater.
        clock: Timestamp,
    },
    /// Asks for a page of the visible entities of the partition and their hashes. Answered by
    /// [`Self::Listing`].
    List {
        /// Names the request. The response repeats it.
        id: PageId,
        /// The entity after which the page starts.
        cursor: Option<EntityId>,
    },
    /// A page of visible entities, each with its hash.
    Listing {
        /// The ids and hashes of the entities, without their cells. [`Self::Fetch`] gets those.
        listing: ListingPage,
        /// The request that it answers.
        id: PageId,
    },
    /// Asks for all cells of some entities. Answered by [`Self::Cells`].
    Fetch {
        /// Names the request. The response repeats it.
        id: PageId,
        /// The ids of the entities, in order.
        ids: Vec<EntityId>,
    },
    /// Entities with all their cells.
    Cells {
        /// The entities, with all their cells, in order. One that the sender does not have has no
        /// cells. One that is damaged there is left out.
        #[serde(with = "messages::entities")]
        entities: Vec<EntityCells>,
        /// The request that it answers.
        id: PageId,
        /// The sender's clock. No timestamp in the cells is greater.
        clock: Timestamp,
        /// The number of requested entities that this message answers, from the first one on.
        handled: u32,
    },
    /// New writes of the sender, or of a member that has no link to the receiver.
    Push {
        /// The sender's clock. No timestamp in the records is greater.
        clock: Timestamp,
        /// The records of one commit, in order. The transport needs them as the last field.
        #[serde(with = "messages::records")]
        records: Vec<CommitRecord>,
    },
    /// A gossip message that is too large for a datagram. The engine does not see it.
    Gossip {
        /// The gossip datagram, not sealed.
        message: Bytes,
    },
    /// Introduces the sender of a connection for calls. It takes the place of [`Self::Hello`].
    CallHello(PeerInfo, EndpointId),
    /// A request or a response. It comes on a connection for calls, or on the link of a leaf.
    Call {
        /// The message, encoded.
        message: Bytes,
    },
    /// The newest reports of the sender and of other members.
    Reports(Vec<Report>),
    /// Asks an owner whether it durably has all that the sender has of a partition, which the
    /// sender is about to release. Answered by [`Self::Confirmed`].
    Confirm {
        /// The sender's id for this request. The response repeats it.
        release: u64,
        /// The layout that names the owner. A node with another one does not respond.
        layout: LayoutId,
        /// The partition that the sender wants to release.
        partition: PartitionId,
        /// The sender's summary of it.
        summary: PartitionSummary,
    },
    /// The response of an owner to [`Self::Confirm`].
    Confirmed {
        /// The request that it answers.
        release: u64,
        /// The layout of both nodes.
        layout: LayoutId,
        /// The partition that the request asked about.
        partition: PartitionId,
        /// False if one of the two nodes has to rejoin the partition first.
        is_confirmed: bool,
    },
    /// The condition of the sender. It follows [`Self::Hello`], and each change.
    Condition(Condition),
    /// The report of a hub for one of its leaves.
    HubReport {
        /// A report of the kind [`ForLeaf`](crate::ReportKind::ForLeaf).
        report: Box<Report>,
        /// The writes that the hub had found causally stable before it made the report.
        stable: Option<StableCut>,
    },
    /// The leaf could not decode the stable writes in a [`Self::HubReport`].
    StableUnknown,
    /// Why the sender refuses the receiver. It follows [`Self::Hello`], and ends the connection.
    Refused(String),
    /// The fitness of a hub, for a leaf. On a new link, a hub is fit until it sends this.
    Fitness(HubFitness),
    /// The sender has new cells in this partition, and does not push them, because they are bulk
    /// data or have overtaken it.
    Notice(PartitionId),
    /// A hub cannot take what a leaf has in this partition. The leaf must take the state of the
    /// hub. A scoped leaf sends this to ask for that permission.
    Reset(PartitionId),
    /// A scoped leaf asks for the digest of its part of a partition. Answered by [`Self::Digest`].
    DigestRequest(PartitionId),
    /// The response of its hub.
    Digest(ScopeDigest),
    /// Like [`Self::Refused`], from a hub to a leaf that was locked out or replaced. The leaf then
    /// refuses the writes of its clients.
    Revoked(String),
}

impl Message {
    /// Returns the approximate memory of the lists whose cells share their stamps. It can be many
    /// times the size of the frame.
    #[must_use]
    pub fn weight_of_cells(&self) -> usize {
        let weight = |list: &[EntityCells]| list.iter().map(EntityCells::weight_with_key).sum();
        match self {
            Self::Delta { delta, .. } => weight(&delta.entities),
            Self::Cells { entities, .. } => weight(entities),
            Self::Push { records, .. } => records
                .iter()
                .map(|record| {
                    size_of_val(record)
                        + record.needs.len() * size_of::<Dot>()
                        + weight(&record.entities)
                })
                .sum(),
            _ => 0,
        }
    }
}

/// The endpoint that serves the calls on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EndpointId {
    /// Leases and their voters.
    Leases,
    /// Requests of coordinators to replicas.
    Replicas,
    /// The handover of replica ids, before and after a restart.
    ReplicaIds,
    /// Requests of a leaf to its hub. They use the sync link. On a connection of its own, a hub
    /// only sends [`Message::Fitness`].
    Leaves,
}
