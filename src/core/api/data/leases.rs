//! Leases, and the voters that keep them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::duration::{self, DurationSchema};

/// How long a lease lasts without a renewal if the request does not say it, in seconds.
pub const DEFAULT_LEASE_TTL_S: u64 = 15;

/// A lease that somebody holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Lease {
    /// The name of the lease.
    pub name: String,
    /// The holder.
    pub holder: String,
    /// The fencing token. It is greater than the tokens of all holders before.
    pub token: u64,
    /// How long the lease lasts without a renewal, in seconds.
    pub ttl: u64,
    /// When the holder got the lease (RFC 3339).
    pub since: String,
    /// When the lease ends if it is not renewed (RFC 3339).
    pub until: String,
    /// The time until then, in milliseconds. Count it from before you sent the request.
    pub left_ms: u64,
}

/// A request for a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AcquireBody {
    /// The name of the new holder: 1 to 256 bytes without control characters, such as a host and a
    /// process id.
    #[schema(
        min_length = 1,
        max_length = 64,
        pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]+$"
    )]
    pub holder: String,
    /// How long the lease lasts without a renewal: 3 to 3,600 seconds.
    #[serde(default = "default_ttl", deserialize_with = "duration::seconds")]
    #[schema(value_type = DurationSchema)]
    pub ttl: u64,
    /// How long to wait while another holder has the lease: 0 to 60 seconds.
    #[serde(default, deserialize_with = "duration::seconds")]
    #[schema(value_type = DurationSchema)]
    pub wait: u64,
}

const fn default_ttl() -> u64 {
    DEFAULT_LEASE_TTL_S
}

/// The proof that the client holds a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenBody {
    /// The fencing token of the lease.
    pub token: u64,
}

/// The state of a lease, after it got or lost a holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaseState {
    /// The name of the lease.
    pub name: String,
    /// The lease, or null if nobody holds it.
    #[schema(required)]
    pub lease: Option<Lease>,
}

/// The voters that keep the leases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Voters {
    /// The id of this group of voters; null until somebody has named them.
    #[schema(required)]
    pub group: Option<String>,
    /// The voters, sorted by name. Empty until somebody has named them.
    pub voters: Vec<Voter>,
    /// True if leases can be acquired and renewed: a leader has a majority.
    pub working: bool,
    /// The groups of voters that this one has met. A lease may have had two holders before that.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_groups: Vec<OtherVoters>,
    /// After the voters were set: the leases whose fences leave no room for a greater token.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leases_without_room: Vec<String>,
}

/// A group of voters that has met the present one, and has to stop.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OtherVoters {
    /// The names of its voters.
    pub voters: Vec<String>,
    /// True if it has stopped and handed over its leases. Until then, leases are paused.
    pub stopped: bool,
}

/// A voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Voter {
    /// The name of the node.
    pub name: String,
    /// True if it answers the node that you ask.
    pub reachable: bool,
    /// True if it is reachable and still has its vote. A node loses that with its lease file.
    pub voting: bool,
    /// True if it leads a majority.
    pub leading: bool,
}

/// The members that become the voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VotersBody {
    /// The names of one, three or five members.
    #[schema(min_items = 1, max_items = 5)]
    pub voters: Vec<String>,
    /// True if the voters before them are lost for good. All leases end then.
    #[serde(default)]
    pub anew: bool,
    /// All later fencing tokens are greater than this one. Use it if other systems remember tokens
    /// that the data does not show, as after a restore.
    #[serde(default)]
    #[schema(minimum = 0, maximum = 8_725_724_278_030_335_u64)]
    pub min_token: u64,
}

/// The key-values and maps to unbind from their leases. Give one of `key`, `prefix` and `reset`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UnbindBody {
    /// One key.
    pub key: Option<String>,
    /// All keys that begin with this text.
    pub prefix: Option<String>,
    /// All keys of this lease. The nodes also forget its greatest fencing token, so the next holder
    /// can get a lower one.
    pub reset: Option<String>,
    /// Report the keys, but change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// The keys that were unbound from their leases, or would be in a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UnbindReport {
    /// Their number, with deleted keys.
    pub count: u64,
    /// The first 1,000 of them.
    pub keys: Vec<BoundKey>,
    /// A warning that the fencing tokens of the lease can go down; null without a reset.
    #[schema(required)]
    pub warning: Option<String>,
}

/// A key that is bound to a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BoundKey {
    /// `kv` or `maps`.
    pub collection: String,
    /// The key.
    pub key: String,
    /// The name of the lease.
    pub lease: String,
    /// The fencing token of the last write.
    pub token: u64,
}
