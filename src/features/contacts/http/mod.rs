//! `/v1/contacts` and `/v1/conflicts`: the address book.

mod card_data;
mod conflicts;
mod contact;
mod duplicates;
mod export;
mod history;
mod import;
mod list;
mod merge;
mod photo;
mod routes;
mod summary;
mod trash;
mod writes;

pub use routes::routes;
