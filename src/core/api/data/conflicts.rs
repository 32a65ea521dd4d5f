//! The conflicts of maps and contacts.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// One write to a field of a map or a contact.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldVersion {
    /// The value, in the same form as in the item; null for a deletion.
    pub value: Value,
    /// True if the write deleted the field.
    pub deleted: bool,
    /// The replica id of the writer. Null for a removal in a map.
    pub replica: Option<String>,
    /// The name of the node that wrote it, if it is known.
    pub node: Option<String>,
    /// The name of the access token that made the write, or its id if it has no name. Null for a
    /// write without a token, and for maps.
    pub author: Option<String>,
    /// The time of the write (RFC 3339). Null for a removal in a map.
    pub at: Option<String>,
}

/// A value that lost a merge and that the writer of the shown value had not seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Conflict {
    /// The id of the conflict within its item, the same on every node.
    pub id: String,
    /// The collection: `contacts` or `maps`.
    pub collection: String,
    /// The key of the map, or the id of the contact.
    pub key: String,
    /// The name of the field, such as `note` or `phones`.
    pub field: String,
    /// The name of the field, and in a map the names that lead from it to a nested value.
    pub path: Vec<String>,
    /// The id of the entry or the name of the group, if the field is a list of a contact.
    pub element: Option<String>,
    /// The value that lost.
    #[serde(flatten)]
    pub lost: FieldVersion,
    /// The value that is shown in its place.
    pub shown: FieldVersion,
}

/// The numbers of conflicts that an access token can see. Counting stops at 1,000 in each
/// collection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConflictCounts {
    /// The number of conflicts of contacts.
    pub contacts: u64,
    /// The number of conflicts of maps.
    pub maps: u64,
}
