//! The requests of the layers above to the event loop, and their responses.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_sync::{
    PeerInfo, Report,
    engine::{Divergence, EvictedStores, GcProgress, PeerStatus},
};
use tokio::sync::oneshot;

/// The state of a peer.
#[derive(Clone, Debug)]
pub struct PeerReport {
    /// Its introduction; `None` while it is down.
    pub info: Option<PeerInfo>,
    /// How far its clock is ahead of ours (negative: behind), in milliseconds; `None` while it is
    /// down.
    pub clock_offset_ms: Option<i64>,
    /// The number of bytes that wait to be sent to it.
    pub waiting_bytes: usize,
    /// What the engine knows of it.
    pub status: PeerStatus,
}

/// Requests from the layers above.
#[derive(Debug)]
pub(super) enum Control {
    Peers(oneshot::Sender<Vec<PeerReport>>),
    Reachable(oneshot::Sender<BTreeSet<ReplicaId>>),
    ProbeAll,
    ExportReports(oneshot::Sender<Vec<Report>>),
    ImportReports(Vec<Report>),
    SendGossip(SocketAddr, Bytes),
    MemberList(MemberListRead),
    HorizonAdvanced,
    Health(oneshot::Sender<(GcProgress, Vec<Divergence>)>),
}

/// The content of the member list when it was last read.
#[derive(Clone, Debug, Default)]
pub struct MemberListRead {
    /// The incarnations in the list.
    pub members: Arc<BTreeSet<ReplicaId>>,
    /// The evicted stores that have not rejoined yet.
    pub evicted: Arc<EvictedStores>,
    /// The version vector of the member list's partition at the time of reading.
    pub read: VersionVector,
    /// True if this node has no seeds.
    pub alone: bool,
}
