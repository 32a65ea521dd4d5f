//! The result of an import of contacts, and of its undo.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::contacts::Contact;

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
    /// True if the card is unchanged, but its contact was edited or deleted since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub edited_since: bool,
    /// The contact as it will look. Only the first 20 people of a dry run have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contact: Option<Box<Contact>>,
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
    /// The id for an undo of the import. It is missing if no contact was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import_id: Option<String>,
    /// The group that the new contacts were put into, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// How the file was read.
    pub file: ImportFile,
}

/// The format of an imported file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ImportFileFormat {
    /// vCard 2.1, 3.0 or 4.0.
    #[default]
    Vcard,
    /// CSV with a header row.
    Csv,
}

/// How an imported file was read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportFile {
    /// The format.
    pub format: ImportFileFormat,
    /// The charset, such as `UTF-8` or `windows-1252`.
    pub charset: String,
    /// The character between the cells of a CSV file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delimiter: Option<String>,
    /// The columns of a CSV file, in order.
    pub columns: Vec<ImportColumn>,
    /// The fields that `map` can give to a column.
    pub fields: Vec<String>,
}

/// A column of an imported CSV file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportColumn {
    /// Its text in the header row.
    pub header: String,
    /// Its field, as a value for `map`; null if the column is not imported.
    #[schema(required)]
    pub field: Option<String>,
    /// True if the header is not known, and the node has guessed the field from the values.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub guessed: bool,
    /// One of its values; null if none was found.
    #[schema(required)]
    pub example: Option<String>,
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

/// An import that can be undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportInfo {
    /// The id for the undo.
    pub id: String,
    /// The name of the file; null if the request gave none.
    #[schema(required)]
    pub name: Option<String>,
    /// When the import began (RFC 3339).
    pub at: String,
    /// The number of contacts that it created and that still exist.
    pub created: usize,
}

/// The result of the undo of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportUndoReport {
    /// The number of new contacts that went to the trash.
    pub deleted: usize,
    /// The new contacts that stay, because somebody has changed them since the import.
    pub kept: Vec<KeptContact>,
    /// The number of contacts that `kept` has no room for.
    pub contacts_left_out: usize,
}

/// A contact that stays, although the import that created it was undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeptContact {
    /// The id of the contact.
    pub id: String,
    /// Its full name.
    pub name: String,
}
