//! `/v1/contacts` and `/v1/conflicts`: the address book.

mod card_data;
mod conflicts;
mod contact;
mod duplicates;
mod export;
mod groups;
mod history;
mod import;
mod import_undo;
mod list;
mod merge;
mod photo;
mod routes;
mod summary;
mod trash;
pub(crate) mod writes;

pub use routes::routes;
