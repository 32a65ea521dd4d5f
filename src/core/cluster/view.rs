//! The state of the cluster as this node sees it, for the layers above.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{Condition, FeatureSet, Root};
use grapevine_telemetry::metrics::Exposition;
use serde::{Deserialize, Serialize};

use super::driver::{Driver, Health, RefusedStatus};
use crate::{Absence, names::name_list};

/// The status of the answering node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// The name of the node.
    pub name: String,
    /// The name of its cluster.
    pub cluster: String,
    /// The replica id of its current incarnation; `None` before its first write.
    pub replica: Option<ReplicaId>,
    /// The address at which it serves HTTP (`host:port`).
    pub http: String,
    /// The address at which it listens for peers (`host:port`).
    pub peer: String,
    /// True if it announces itself on the local network, or looks for hubs there.
    pub discovers: bool,
    /// The root digest of its data.
    pub root: Root,
    /// The time since its start.
    pub uptime: Duration,
}

/// The status of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "these flags are independent")]
pub struct MemberStatus {
    /// The name of the node.
    pub name: String,
    /// The replica id of its incarnation.
    pub replica: ReplicaId,
    /// The address at which it serves HTTP (`host:port`).
    pub http: String,
    /// The address at which it listens for peers (`host:port`).
    pub peer: String,
    /// The version of its program; empty if it is not on the member list yet.
    pub version: String,
    /// Its features; all of them if it is not on the member list yet.
    pub features: FeatureSet,
    /// The fingerprints of its cluster secrets, as it last reported them. It sends with the first.
    /// `none` stands for no secret.
    pub secret_fingerprints: Vec<String>,
    /// True for a leaf (`--link metered`), false for a hub.
    pub leaf: bool,
    /// True if it leaves when it is stopped, and counts in no majority.
    pub ephemeral: bool,
    /// True if connections lead to it, directly or through other members. The answering node is
    /// always alive.
    pub alive: bool,
    /// Its condition; `None` without a connection to it.
    pub condition: Option<Condition>,
    /// True if the root digest that it last sent equals ours.
    pub agrees: bool,
    /// How many of our writes it lacked when it last reported; `None` if it has not reported yet.
    /// For a leaf with a scope, a hub gives zero or `None`.
    pub lag: Option<u64>,
    /// The time since it was last alive; `None` if it has not been since this node started.
    pub last_heard: Option<Duration>,
    /// How far its clock is ahead of ours (negative: behind), in milliseconds; `None` without a
    /// connection to it.
    pub clock_offset_ms: Option<i64>,
    /// How data gets to it.
    pub route: Route,
    /// The progress of sync with it.
    pub transfer: TransferStatus,
}

impl MemberStatus {
    /// Returns the name of the member with this replica id; empty if it is not among `members`.
    #[must_use]
    pub fn name_of(members: &[Self], replica: ReplicaId) -> String {
        let member = members.iter().find(|member| member.replica == replica);
        member.map_or_else(String::new, |member| member.name.clone())
    }
}

/// How data gets from this node to a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Route {
    /// No way is known.
    #[default]
    Unreachable,
    /// The member is this node.
    Local,
    /// They have a connection.
    Direct,
    /// Through the members with these names, the nearest first.
    Relayed(Vec<String>),
    /// No links lead to it, but a bundle has shown that it runs.
    Bundle,
}

/// The progress of sync with a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransferStatus {
    /// The bytes that came over connections to it since the start of this node.
    pub bytes_in: u64,
    /// The bytes that went over these connections.
    pub bytes_out: u64,
    /// How many of its writes this node lacks; `None` if it has not reported yet.
    pub missing: Option<u64>,
    /// The estimated time until both have the same writes; `None` while the backlog does not
    /// shrink.
    pub remaining: Option<Duration>,
    /// True if it is alive, but the backlog has not shrunk for two minutes.
    pub stalled: bool,
    /// True if it has damaged entities of which no live member has a copy.
    pub lacks_copy: bool,
    /// If it is alive and lacks an old write of this node: a lower bound for the age of that write.
    pub behind: Option<Duration>,
}

/// The member was not removed. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForgetError {
    /// The member list does not contain it.
    #[error("the member list has no such member")]
    Unknown,
    /// It is alive, and would add itself again.
    #[error("the member is alive; stop it first")]
    Alive,
    /// This node is a leaf, and does not know which members are alive.
    #[error("a leaf cannot forget a member; run the command on a hub")]
    Leaf,
    /// The member list could not be written.
    #[error("{0}")]
    MemberList(String),
}

/// This node could not leave. It takes part as before.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaveError {
    /// No other member is alive to take over the data.
    #[error(
        "no other member is alive to take over the data of this node; leaves and ephemeral nodes cannot"
    )]
    Alone,
    /// Some live members did not receive all data of this node in time.
    #[error("these members do not have all data of this node yet: {}", name_list(.0))]
    Behind(Vec<String>),
    /// Another rebalance has given it partitions.
    #[error("another rebalance has given partitions to this node; run the command again")]
    HasPartitions,
    /// It is already leaving, or has left.
    #[error("this node is already leaving, or has left")]
    Leaving,
    /// The member list could not be written.
    #[error("{0}")]
    MemberList(String),
}

/// Says which members are alive. The background workers need it to divide their work.
#[async_trait::async_trait]
pub trait MemberView: Send + Sync + 'static {
    /// Returns the status of all members, this node included, ordered by name. A leaf asks its hub,
    /// which costs a round trip and bytes for each member.
    async fn members(&self) -> Vec<MemberStatus>;

    /// Like [`Self::members`], but asks nobody. A leaf knows only of its hub that it is alive.
    async fn known_members(&self) -> Vec<MemberStatus> {
        self.members().await
    }

    /// Returns those of the [`Self::known_members`] that can be reached now. In a fleet with many
    /// shops away, this is much cheaper.
    async fn reachable_members(&self) -> Vec<MemberStatus> {
        let mut members = self.known_members().await;
        members.retain(|member| member.alive);
        members
    }

    /// Returns the members that are not known to be down. A leaf whose hub does not respond knows
    /// that of no member.
    async fn possibly_live_members(&self) -> Vec<MemberStatus> {
        let mut members = self.members().await;
        members.retain(|member| member.alive);
        members
    }

    /// Returns the driver of sync, if the node has one.
    fn driver(&self) -> Option<&Driver>;
}

/// Also says whether this node can serve a request now. Reads and writes need it.
#[async_trait::async_trait]
pub trait ClusterView: MemberView {
    /// Returns the status of this node.
    fn node(&self) -> NodeStatus;

    /// Returns true if this node is leaving or has left. It then refuses writes.
    fn is_leaving(&self) -> bool;

    /// Returns why this leaf refuses writes, if it has learned that it is locked out or replaced.
    fn revocation(&self) -> Option<&'static str> {
        self.driver()?.revocation()
    }

    /// Returns why this node should accept no writes now, if it knows that its own clock is wrong.
    fn clock_fault(&self) -> Option<String>;

    /// Returns why this node has not met its cluster (invariant 31), and what the operator can do.
    /// Returns `None` from the moment when it has, also after a restart.
    fn unmet(&self) -> Option<String>;

    /// Returns a seed that leads to another node or to none, if this node is the only member.
    async fn unjoined_seed(&self) -> Option<String>;

    /// Returns why this node has not caught up with its peers since its start. Returns `None` from
    /// the moment when it has.
    fn catching_up(&self) -> Option<String>;

    /// Starts a comparison with every peer, which fetches what is missing here. Does not wait for
    /// the result.
    fn probe_peers(&self);
}

/// Also has the diagnostics and the commands for an operator.
#[async_trait::async_trait]
pub trait ClusterControl: ClusterView {
    /// Returns the state of the partitions.
    async fn health(&self) -> Health;

    /// Returns the members that the timer has evicted. They are not among [`MemberView::members`],
    /// because nothing waits for them.
    async fn absent_members(&self) -> Vec<(MemberStatus, Absence)>;

    /// Forgets a member that will not come back, so that the cluster neither waits for it nor keeps
    /// deletions for it. If it does come back, it rejoins.
    async fn forget(&self, replica: ReplicaId) -> Result<(), ForgetError>;

    /// Removes this node from the cluster for good. The node refuses writes from now on, waits up
    /// to `wait` until the live members have its data, and removes its entry from the member list.
    /// It still answers reads. If it is started again, it rejoins.
    async fn leave(&self, wait: Duration) -> Result<(), LeaveError>;

    /// Returns the peers that this node refused in the last minutes. Their number is bounded.
    fn refused(&self) -> Vec<RefusedStatus>;

    /// Returns the names that more than one node uses, with the members that use them.
    async fn namesakes(&self) -> BTreeMap<String, BTreeSet<ReplicaId>>;

    /// Returns the problems with members that need an operator, each with what to do.
    fn membership_warnings(&self) -> Vec<String>;

    /// Returns why peers refuse this node although its clock is right: its data has timestamps in
    /// the future, and no peer is connected.
    fn future_timestamps_error(&self) -> Option<String>;

    /// Returns true if this node is connected, and has nothing left to fetch from its peers.
    async fn has_downloaded(&self) -> bool;

    /// Returns why this node does not have its partitions yet, after its start or after it became
    /// an owner.
    fn missing_partitions(&self) -> Option<String>;

    /// Returns the bytes of the rows of each partition, by the last census; empty before the first.
    fn partition_bytes(&self) -> Vec<u64>;

    /// Adds the metrics of the store, sync, gossip and the members.
    async fn measure(&self, out: &mut Exposition);

    /// Waits at most `wait` until every live member has the writes that any of them had when it
    /// heard of this call. Returns those that do not. Without later writes, all then have the same
    /// data. With a layout, it compares the live replicas of each partition, also of those that
    /// this node lacks.
    ///
    /// After a start, it also waits for the first links. It never succeeds while the cluster is
    /// [unmet](ClusterView::unmet); the error may then name no member.
    async fn converged(&self, wait: Duration) -> Result<(), Vec<MemberStatus>>;
}
