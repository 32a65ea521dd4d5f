//! Finds and sorts contacts.

pub(crate) mod duplicates;
pub mod fold;
pub mod index;
pub mod order;
pub(crate) mod query;
