//! The trash: deleted contacts and groups.
//!
//! `GET /v1/trash?q=&since=&limit=&cursor=` returns a [`TrashPage`]. `POST /v1/trash/restore` takes
//! a [`RestoreBody`] and returns [`RestoreResult`].

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Contact;

/// A deleted contact or group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrashEntry {
    /// The id of the contact or group.
    pub id: String,
    /// The full name of the contact, or the name of the group.
    pub name: String,
    /// The time of the deletion (RFC 3339).
    pub deleted_at: String,
    /// The name of the node that deleted it, if it is known.
    pub node: Option<String>,
    /// The name of the access token that deleted the contact, if the request had one.
    pub author: Option<String>,
    /// The id of the contact that this one was merged into; null if it was only deleted.
    pub merged_into: Option<String>,
    /// The contact as it was; null for a group. Its photo can be downloaded after it is restored.
    pub contact: Option<Contact>,
}

/// A page of the trash, the latest deletion first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrashPage {
    /// The items of this page. An empty page may have a next page.
    pub items: Vec<TrashEntry>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
    /// The retention of deletions, in seconds. It is the setting `remember_deletions_s`, or
    /// less while deletions take more space than `remember_deletions_mib`.
    pub retention_s: u64,
}

/// The entries to restore from the trash. Give either `ids` or `since`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreBody {
    /// Restore the contacts and groups with these ids.
    #[schema(max_items = 1000)]
    pub ids: Option<Vec<String>>,
    /// Restore all that was deleted at this time (RFC 3339) or later, except merged contacts.
    #[schema(format = DateTime)]
    pub since: Option<String>,
    /// The `next` of the previous response, with the same `since`.
    #[schema(max_length = 16384)]
    pub cursor: Option<String>,
}

/// The entries that one request restored from the trash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestoreResult {
    /// The number of restored contacts.
    pub contacts: u64,
    /// The number of restored groups.
    pub groups: u64,
    /// If it is not null, more is left: repeat the request with this `cursor`.
    #[schema(required)]
    pub next: Option<String>,
}
