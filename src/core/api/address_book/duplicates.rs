//! Possible duplicate contacts.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The value that the contacts of a group have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum DuplicateReason {
    /// A phone number.
    Phone,
    /// An e-mail address.
    Email,
    /// A name.
    Name,
}

impl DuplicateReason {
    /// All reasons, in the order of the list.
    pub const ALL: [Self; 3] = [Self::Phone, Self::Email, Self::Name];

    /// Returns the name in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Phone => "phone",
            Self::Email => "email",
            Self::Name => "name",
        }
    }
}

/// Contacts that may be the same person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Duplicates {
    /// The value that they share.
    pub reason: DuplicateReason,
    /// The shared phone number, address or name, in the form that is compared.
    pub value: String,
    /// The contacts. Only the first 100 that share the value are compared.
    pub contacts: Vec<ContactName>,
    /// True if the group has all 100, and more contacts share the value.
    pub more: bool,
}

/// The id and the name of a contact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ContactName {
    /// The id.
    pub id: String,
    /// The full name.
    pub name: String,
}
