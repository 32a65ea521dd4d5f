//! The cluster, and the state of the node that answers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::ShardingStatus;

/// The cluster as one node sees it. A JWT or a limited token gets only `failover_urls`, and with
/// `*` in them the `http` of each hub. The other values are then empty or 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterStatus {
    /// The node that answers.
    pub node: NodeStatus,
    /// All members. The node that answers is one of them.
    pub members: Vec<Member>,
    /// The state of the partitions; null without a layout.
    #[schema(required)]
    pub sharding: Option<ShardingStatus>,
    /// Up to 128 peers that the node has refused in the last minutes, or that have refused it.
    pub refused: Vec<RefusedPeer>,
    /// Problems with members that need an operator, as sentences that say what to do.
    pub warnings: Vec<String>,
    /// Names that more than one node uses.
    pub namesakes: Vec<Namesakes>,
    /// The progress of garbage collection, and what blocks it.
    pub collection: GarbageCollection,
    /// Partitions that differ from those of a member although both nodes hold the same writes.
    pub divergences: Vec<Divergence>,
    /// Up to 1,000 entities that are damaged on this node. Each is its collection, a slash, and its
    /// key. The node fetches them from a peer, or `warnings` says that none has a copy.
    pub damaged: Vec<String>,
    /// Up to 1,000 entities that may have lost writes, because dots were used twice: on this node,
    /// or on one of its leaves. Each is its collection, a slash, and its key. A restart clears it.
    pub reused_dots: Vec<String>,
    /// Counts of events that must never happen.
    pub alarms: Alarms,
    /// The writes that this node stores until a replica can be reached.
    pub hints: crate::HintsSummary,
    /// The other nodes to which a client may send its access token: the setting `failover_urls`.
    /// `*` stands for the addresses of `members`.
    pub failover_urls: Vec<String>,
}

/// The node that answers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeStatus {
    /// Its name.
    pub name: String,
    /// The name of its cluster.
    pub cluster: String,
    /// Its replica id; null until its first write.
    #[schema(required)]
    pub replica: Option<String>,
    /// Its HTTP address.
    pub http: String,
    /// Its address for peers.
    pub peer: String,
    /// The root digest of its data.
    pub root: String,
    /// Why it has not met its cluster; null once it has. Until then it knows no other members.
    #[schema(required)]
    pub unmet: Option<String>,
    /// Why it refuses writes, if its clock is wrong.
    #[schema(required)]
    pub clock_fault: Option<String>,
    /// The time since its start, in milliseconds.
    pub uptime_ms: u64,
    /// The version of the program.
    pub version: String,
}

/// A member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[expect(clippy::struct_excessive_bools, reason = "these flags are independent")]
pub struct Member {
    /// Its name.
    pub name: String,
    /// The replica id of its incarnation.
    pub replica: String,
    /// Its HTTP address.
    pub http: String,
    /// Its address for peers.
    pub peer: String,
    /// The version of its program; empty if it is not on the member list yet.
    pub version: String,
    /// The features that its program lacks: `contacts`, `carddav`, `redis`, `lease` or `web`.
    pub missing_features: Vec<String>,
    /// The fingerprints of its cluster secrets, as it last reported them. It sends with the first.
    /// `none` stands for no secret.
    pub secret_fingerprints: Vec<String>,
    /// True for a leaf (`--link metered`), false for a hub.
    pub leaf: bool,
    /// The keys that a leaf has; null for all data. A leaf with a scope knows only its own.
    #[schema(required)]
    pub scope: Option<crate::LeafScope>,
    /// True if it leaves when it is stopped, and counts in no majority.
    pub ephemeral: bool,
    /// True if connections lead to the member, directly or through other members.
    pub alive: bool,
    /// `healthy`, `stopping`, `catching_up`, `disk_full`, `disk_stalled` or `disk_failed`; null
    /// without a connection to it.
    #[schema(required)]
    pub condition: Option<String>,
    /// True if it has the same data as the responding node, by digest. With a layout, only the
    /// partitions that both have count.
    pub agrees: bool,
    /// How many writes of the answering node this member lacked when it last reported; null if it
    /// has not reported yet. For a leaf with a scope, a hub gives 0 or null, because the number
    /// would include the writes of other scopes.
    #[schema(required)]
    pub lag: Option<u64>,
    /// The time since it was last alive, in milliseconds.
    #[schema(required)]
    pub last_heard_ms: Option<u64>,
    /// How far its clock is ahead, in milliseconds; null without a connection.
    #[schema(required)]
    pub clock_offset_ms: Option<i64>,
    /// How data gets to it.
    pub route: Route,
    /// The names of the members that relay, the nearest first; empty unless `route` is `relayed`.
    pub via: Vec<String>,
    /// The bytes that came over connections to it, since the answering node started.
    pub received_bytes: u64,
    /// The bytes that went over these connections.
    pub sent_bytes: u64,
    /// How many of its writes the answering node lacks; null if it has not reported yet.
    #[schema(required)]
    pub missing: Option<u64>,
    /// The estimated time until both have the same writes, in milliseconds; null while the backlog
    /// does not shrink.
    #[schema(required)]
    pub remaining_ms: Option<u64>,
    /// True if the member is alive, but the backlog has not shrunk for two minutes.
    pub stalled: bool,
    /// If the member is alive and lacks an old write of the answering node: a lower bound for the
    /// age of that write, in milliseconds. Null if it only lacks writes of the last minutes.
    #[schema(required)]
    pub behind_ms: Option<u64>,
    /// Set if it was silent for longer than `max_offline_s`. Nothing waits for it then, and it
    /// rejoins with its edits when it returns.
    #[schema(required)]
    pub absence: Option<Absence>,
}

/// The state of an absent member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Absence {
    /// The time of its last contact (RFC 3339).
    pub last_contact: String,
    /// True while the cluster keeps all deletions for it. False once they took too much space.
    pub held: bool,
}

/// How data gets from the answering node to a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Route {
    /// The member is the answering node.
    Local,
    /// They have a connection.
    Direct,
    /// Other members relay.
    Relayed,
    /// It has no connection, but a bundle has shown that it runs.
    Bundle,
    /// No way is known.
    #[default]
    Unreachable,
}

/// A peer that the node refuses, or that refuses the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RefusedPeer {
    /// Its name; empty if it is not known.
    pub name: String,
    /// Its replica id, if it sent one.
    #[schema(required)]
    pub replica: Option<String>,
    /// The address that the node dialled, or from which the peer connected.
    pub address: String,
    /// Why it is refused.
    pub reason: String,
    /// How far its clock was ahead, in milliseconds.
    #[schema(required)]
    pub offset_ms: Option<i64>,
    /// The time of the first refusal (RFC 3339).
    pub since: String,
}

/// A name that more than one node uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Namesakes {
    /// The name.
    pub name: String,
    /// The replica ids of the nodes.
    pub replicas: Vec<String>,
}

/// The progress of garbage collection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GarbageCollection {
    /// The number of partitions, of 256, in which something was collected.
    pub partitions_collected: u64,
    /// The number of entities with tombstones that can be collected once every member has them.
    pub garbage: u64,
    /// The number of entities with tombstones that are kept because clients may still have to read
    /// them.
    pub remembered: u64,
    /// The approximate size of these tombstones.
    pub remembered_bytes: u64,
    /// The members that block garbage collection.
    pub blocked_by: Vec<Blocker>,
}

/// A member that blocks garbage collection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Blocker {
    /// Its name; empty if it is not known.
    pub name: String,
    /// Its replica id.
    pub replica: String,
    /// The reason: `silent`, `open`, `ahead`, `unwarned`, `behind` or `unmet`.
    pub why: String,
    /// For how long, in milliseconds.
    pub blocked_ms: u64,
}

/// A partition that differs from a member's copy although both hold the same writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Divergence {
    /// The name of the member; empty if it is not known.
    pub name: String,
    /// Its replica id.
    pub replica: String,
    /// The number of the partition.
    pub partition: u8,
    /// For how long, in milliseconds.
    pub lasted_ms: u64,
}

/// Counts of events that must never happen, since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Alarms {
    /// How often the data file was damaged, and was rebuilt.
    pub damaged: u64,
    /// How often a partition differed from a member's copy although both held the same writes.
    pub divergences: u64,
    /// How often a write had the same dot as another write.
    pub clashes: u64,
}

/// The result of the check of a replica id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicaInfo {
    /// True if a node has ever written to this cluster under the id.
    pub known: bool,
}

/// The response if the members agree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Converged {
    /// Always true.
    pub converged: bool,
    /// The members that could not be compared, because they are not alive. Empty without `live`.
    pub uncompared: Vec<Member>,
    /// The absent members. No request waits for them, although they may have unsent writes.
    pub absent: Vec<Member>,
}

/// The response if the node has left its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaveResult {
    /// Always true.
    pub left: bool,
}

/// The log level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LogLevel {
    /// A level such as `info`, or levels by module such as `info,grapevine=debug`. Null restores
    /// the level with which the node started.
    // With this function, serde requires the field.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub level: Option<String>,
}

/// The health of the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// `ok` or `ready`.
    pub status: String,
    /// The checks by name.
    pub checks: BTreeMap<String, Check>,
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Check {
    /// Whether all is well.
    pub ok: bool,
    /// The problem, if there is one.
    #[schema(required)]
    pub reason: Option<String>,
}
