//! The users of an application, as an admin sees and manages them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The users and prefixes that use the most.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UsersReport {
    /// The largest prefixes, and those with a quota of their own; the largest first.
    pub prefixes: Vec<PrefixInfo>,
    /// The users with the most requests to this node, and the blocked ones; the busiest first.
    pub users: Vec<UserInfo>,
}

/// The data under a prefix that users can write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PrefixInfo {
    /// The prefix, such as `users/ann/`.
    pub prefix: String,
    /// The bytes that count towards the quota.
    pub bytes: u64,
    /// The bytes of remembered deletions and idempotency records.
    pub remembered_bytes: u64,
    /// The quota; null if there is none.
    #[schema(required)]
    pub quota_bytes: Option<u64>,
    /// True if an admin has set the quota for this prefix.
    pub has_own_quota: bool,
}

/// A user with a JWT, or a limited access token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserInfo {
    /// The claim `sub`, or the id of the access token.
    pub user: String,
    /// The name of the access token; null for a JWT.
    #[schema(required)]
    pub token_name: Option<String>,
    /// The requests since the node started.
    pub requests: u64,
    /// The number of refusals by a limit.
    pub refused: u64,
    /// The time of the block (RFC 3339); null if the user is not blocked.
    #[schema(required)]
    pub blocked_at: Option<String>,
}

/// Blocks or unblocks a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BlockBody {
    /// The claim `sub`, or the name or the id of a limited access token.
    pub user: String,
    /// False lifts the block.
    pub blocked: bool,
}

/// Sets the quota of a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct QuotaBody {
    /// The prefix, exactly as the rights of its users have it.
    pub prefix: String,
    /// The quota. Null restores the default.
    // With this function, serde requires the field.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub bytes: Option<u64>,
}

/// The effect of a change of a block or a quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleReport {
    /// For a block: the ids of the access tokens that have the given name or id.
    pub tokens: Vec<String>,
    /// The reason why the change affects nobody whom this node knows; null if it has an effect.
    #[schema(required)]
    pub warning: Option<String>,
}

/// The data to purge. Give one of `prefix` and `user`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PurgeBody {
    /// A prefix in all collections, such as `users/ann/`, or in one, such as `topics:inbox-ann/`.
    /// If it does not end with a slash, add `*`.
    pub prefix: Option<String>,
    /// The claim `sub` of a user. It stands for each prefix with `{sub}` in `jwt_write` and
    /// `jwt_read`.
    pub user: Option<String>,
    /// Also purge the folders that the owner has shared, with the records of their members.
    #[serde(default)]
    pub shared: bool,
}

/// The result of a purge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PurgeReport {
    /// The prefixes that were purged.
    pub prefixes: Vec<String>,
    /// The number of deleted items. Each message and each member of a set counts.
    pub deleted: u64,
}
