//! Invitations, and the lock-out of a leaf.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::duration::{self, DurationSchema};

/// The properties of a new invitation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct InvitationDraft {
    /// A `leaf` gets a key of its own. A `hub` gets the cluster secret.
    #[schema(pattern = "^(leaf|hub)$")]
    pub kind: String,
    /// The name of the new node. Without it, each node proposes its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The number of machines that can join; 1 by default. With a name, it must be 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1_000)]
    pub uses: Option<usize>,
    /// The lifetime in seconds; by default 7 days for a leaf, and 1 day for a hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "duration::optional_seconds")]
    #[schema(value_type = Option<DurationSchema>)]
    pub expires_in: Option<u64>,
    /// The peer addresses of hubs, or their URLs for a leaf; by default the advertised addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seeds: Vec<String>,
    /// The role of each node's own access token, or `none`. In a cluster with tokens, the default
    /// is `write` for a leaf, and `admin` for a hub. A leaf cannot have `admin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^(none|metrics|read|add|write|admin)$")]
    pub role: Option<String>,
    /// The prefixes that a leaf receives, such as `catalog/`. With `read` or `write`, it has only
    /// these keys. A name that has had a scope keeps it without them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read: Vec<String>,
    /// The prefixes that a leaf receives and writes, such as `shops/{name}/`. Its name
    /// never loses one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub write: Vec<String>,
}

/// The keys that a leaf has. A prefix can begin with a collection, as in `maps:catalog/`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeafScope {
    /// The prefixes that it receives.
    pub read: Vec<String>,
    /// The prefixes that it receives and writes.
    pub write: Vec<String>,
}

/// A change of the scope of a leaf.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ScopeBody {
    /// All prefixes that the leaf receives from now on, besides its write prefixes.
    pub read: Vec<String>,
}

/// Write prefixes for leaves with a scope. Give either `leaf` or `all`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WritePrefixesBody {
    /// The prefixes to add, such as `points/{name}/`. They can never be removed.
    pub write: Vec<String>,
    /// The name of the leaf.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaf: Option<String>,
    /// True for all leaves that have a scope and are not locked out.
    #[serde(default)]
    pub all: bool,
    /// True if a prefix may overlap a write prefix of another leaf.
    #[serde(default)]
    pub shared: bool,
    /// True to get the report, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of adding write prefixes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WritePrefixesReport {
    /// The new prefixes of each leaf, by its name. A leaf that had them all has an empty list.
    pub added: BTreeMap<String, Vec<String>>,
    /// The ids of the limited access tokens that write in these leaves, but not in a new prefix,
    /// each with its name.
    pub tokens: BTreeMap<String, String>,
    /// The ids of the open invitations whose leaves will not get the prefixes.
    pub invitations: Vec<String>,
    /// Possible mistakes in the prefixes.
    pub warnings: Vec<String>,
}

impl InvitationDraft {
    /// Returns the defaults for one leaf.
    #[must_use]
    pub fn leaf(name: &str) -> Self {
        Self {
            kind: "leaf".to_owned(),
            name: Some(name.to_owned()),
            ..Self::default()
        }
    }

    /// Returns the defaults for one hub.
    #[must_use]
    pub fn hub(name: &str) -> Self {
        Self {
            kind: "hub".to_owned(),
            ..Self::leaf(name)
        }
    }
}

/// An invitation, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InvitationInfo {
    /// The public id.
    pub id: String,
    /// `leaf` or `hub`.
    pub kind: String,
    /// The name of the new node; null if each node proposes its own.
    #[schema(required)]
    pub name: Option<String>,
    /// The role of each node's own access token; null for no token.
    #[schema(required)]
    pub role: Option<String>,
    /// The scope of each new leaf; null if it gets all data.
    #[schema(required)]
    pub scope: Option<LeafScope>,
    /// `open`, `used`, `expired` or `revoked`.
    pub state: String,
    /// The number of machines that it allows.
    pub uses: usize,
    /// The machines that have used it, the earliest first.
    pub joined: Vec<InvitedNode>,
    /// The time of its creation (RFC 3339).
    pub created_at: String,
    /// The id of the access token that has created it; null if the request needed none.
    #[schema(required)]
    pub created_by: Option<String>,
    /// The time of its expiry (RFC 3339).
    pub expires_at: String,
}

/// A machine that has used an invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InvitedNode {
    /// Its name in the cluster.
    pub name: String,
    /// Its public key, in hexadecimal digits.
    pub key: String,
    /// The time of its latest join (RFC 3339).
    pub joined_at: String,
    /// True if it was locked out or replaced.
    pub revoked: bool,
}

/// A new invitation. Only this response has its secret.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct NewInvitation {
    /// The properties of the invitation.
    #[serde(flatten)]
    pub info: InvitationInfo,
    /// The secret string for `grapevine serve --join`.
    pub invitation: String,
    /// The addresses that the new node dials.
    pub seeds: Vec<String>,
    /// Possible mistakes, such as seeds that other machines cannot reach.
    pub warnings: Vec<String>,
}

impl std::fmt::Debug for NewInvitation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewInvitation")
            .field("info", &self.info)
            .finish_non_exhaustive()
    }
}

/// The result of locking out a leaf. A repeated request counts nothing again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LockOutReport {
    /// The name of the leaf.
    pub name: String,
    /// The number of revoked keys.
    pub keys: usize,
    /// The number of revoked invitations.
    pub invitations: usize,
    /// The number of revoked access tokens.
    pub tokens: usize,
    /// The number of removed entries of the member list.
    pub members: usize,
    /// The names of the other leaves that have used the same invitation. They keep their keys.
    pub others: Vec<String>,
}
