//! The data of a contact's card that no field holds.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The data of a contact's card that no field holds, such as photos. A dump copies it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CardData {
    /// The name that an address book program chose for the card.
    pub name: Option<String>,
    /// The `UID` of that card, if the id of the contact does not follow from it.
    pub uid: Option<String>,
    /// The raw properties, in the order of the card.
    pub properties: Vec<CardProperty>,
}

/// A vCard property as the card had it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CardProperty {
    /// The id, unique in the contact.
    pub id: String,
    /// The position in the card.
    #[schema(maximum = 4_294_967_295_u32)]
    pub order: u32,
    /// The name in upper case, without its group.
    pub name: String,
    /// The vCard version, which decides how to read the line.
    pub version: String,
    /// The unfolded content line.
    pub line: String,
    /// The field of the contact that was read from the line.
    pub field: Option<String>,
}
