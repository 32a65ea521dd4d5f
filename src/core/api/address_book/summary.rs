//! The size of the address book, and its groups.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The number of contacts, and the groups that have members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ContactsSummary {
    /// The number of contacts.
    pub contacts: u64,
    /// The groups, sorted by the bytes of their names.
    pub groups: Vec<GroupSize>,
    /// True if there is more than the summary has. It counts up to 1,000,000 contacts and as many
    /// members of groups, and lists up to 1,000 groups.
    pub more: bool,
}

/// A group of contacts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupSize {
    /// The name of the group.
    pub name: String,
    /// The number of its members.
    pub contacts: u64,
}

/// A new name for a group of contacts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupRename {
    /// The current name.
    pub from: String,
    /// The new name: one line that is not blank.
    #[schema(min_length = 1, max_length = 128)]
    pub to: String,
}
