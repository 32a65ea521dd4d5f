//! `/v1/contacts` and `/v1/conflicts`: the address book.

pub(super) mod card_data;
pub(super) mod conflicts;
pub(super) mod contact;
pub(super) mod duplicates;
pub(super) mod export;
pub(super) mod history;
pub(super) mod import;
pub(super) mod list;
pub(super) mod merge;
pub(super) mod photo;
pub(super) mod summary;
pub(super) mod trash;
