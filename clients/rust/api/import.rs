//! The result of an import of contacts.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The outcome of the import of one card.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum CardStatus {
    /// It created a contact.
    Created,
    /// It changed a contact.
    Updated,
    /// It changed nothing, because the contact already has the data.
    Unchanged,
    /// The card is a group. Its members are now in the group.
    Group,
    /// It was rejected.
    Rejected,
}

/// The result of one card.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CardReport {
    /// The position of the card in the file, from 0.
    pub index: usize,
    /// The id of the contact.
    pub id: Option<String>,
    /// The name of the contact or the group.
    pub name: Option<String>,
    /// The outcome.
    pub status: CardStatus,
    /// The properties that became fields of the contact, one for each line.
    pub taken: Vec<String>,
    /// The properties that are kept for export, one for each line.
    pub kept: Vec<String>,
    /// The values that were not imported.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rejected: Vec<RejectedProperty>,
    /// Why the card was rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// A property or a cell of a card that was not imported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RejectedProperty {
    /// The name of the property or column, or the beginning of the line.
    pub property: String,
    /// The reason.
    pub problem: String,
}

/// The number of cards by result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportCounts {
    /// Cards that created a contact.
    pub created: usize,
    /// Cards that changed a contact.
    pub updated: usize,
    /// Cards that changed nothing.
    pub unchanged: usize,
    /// Cards that are groups, not contacts.
    pub groups: usize,
    /// Cards that were rejected.
    pub rejected: usize,
    /// Rejected values of cards that were imported.
    pub rejected_values: usize,
    /// Lines that are not part of a card.
    pub stray_lines: usize,
    /// CSV columns that were not imported.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignored_columns: Vec<String>,
}

/// The report of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportReport {
    /// The number of cards by result.
    #[serde(flatten)]
    pub counts: ImportCounts,
    /// The number of cards that are counted but not listed.
    pub cards_left_out: usize,
    /// The results of the cards, in order.
    pub cards: Vec<CardReport>,
}

/// A line of a streamed report.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum ImportLine {
    /// The last line.
    End {
        /// The number of cards by result.
        summary: ImportCounts,
        /// The session token.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        token: Option<String>,
        /// The problem that stopped the import.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        problem: Option<serde_json::Value>,
    },
    /// The result of a card.
    Card(CardReport),
}
