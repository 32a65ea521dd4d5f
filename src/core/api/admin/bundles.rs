//! Bundles.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The header with which a read accepts that damaged entities are left out. Its value is `true`.
pub const SKIP_DAMAGED_HEADER: &str = "grapevine-skip-damaged";

/// The header with the key of one sealed file, for a node that does not have its secret.
pub const FILE_KEY_HEADER: &str = "grapevine-file-key";

/// The selection of data for a bundle.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ExportBody {
    /// A bundle token: export only the changes that it does not cover.
    pub since: Option<String>,
    /// The name of the leaf that will import the bundle. The default is the leaf that has made the
    /// token, or else the hubs.
    #[serde(rename = "for", default, skip_serializing_if = "Option::is_none")]
    pub recipient: Option<String>,
}

/// A bundle token: a text that names everything that a node holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BundleToken {
    /// The token.
    pub token: String,
}

/// The node as the source of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupStatus {
    /// The name of the node.
    pub node: String,
    /// The id of its data directory. It changes with a restore or a new disk.
    pub store: String,
    /// The reason why a backup would lack data now; null if it would be complete.
    #[schema(required)]
    pub problem: Option<String>,
}

/// The result of an import.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BundleImported {
    /// The name of the node that exported the bundle.
    pub from: String,
    /// The number of partitions in the bundle.
    pub partitions: u64,
    /// The number of entities in the bundle.
    pub entities: u64,
    /// Number of internal steps that stored something. It is 0 if the bundle had nothing new.
    pub changes: u64,
    /// The changes that users see, for `contacts`, `counters`, `files`, `kv`, `maps`, `messages`
    /// and `set_members`. A kind without changes is left out.
    #[serde(default)]
    #[schema(required)]
    pub data: BTreeMap<String, BundleCounts>,
    /// True if the bundle is from a leaf that was evicted, replaced or locked out. The hub has
    /// taken only that leaf's own writes, and the leaf is still no member.
    #[serde(default)]
    #[schema(required)]
    pub own_writes_only: bool,
    /// How many partitions were left out, because the other node lacks deletions that were
    /// garbage-collected here, or does not know yet that this node has rejoined. Their data comes
    /// after it has imported a new bundle of this node.
    pub deferred: u64,
    /// Number of partitions that differ although both nodes have the same writes. The next bundle
    /// of this node, and the bundle for its next token, repair them.
    pub differing: u64,
    /// The partitions of the bundle that this node does not have. Import it on their replicas too.
    #[schema(value_type = Vec<u32>)]
    pub skipped: Vec<u8>,
    /// The damaged entities that the other node has left out of the bundle.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted: Vec<String>,
    /// The bundle token to use as `since` for the next export.
    pub token: String,
}

/// The effect of an import on one kind of data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BundleCounts {
    /// Items that were absent here.
    pub created: u64,
    /// Items with another value or lifetime, or with a conflict that was settled.
    pub changed: u64,
    /// Items that are gone.
    pub deleted: u64,
    /// New conflicts: values that have lost a merge, and are retained.
    pub conflicts: u64,
}
