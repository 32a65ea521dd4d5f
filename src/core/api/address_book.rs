//! The address book: contacts, their import and export, duplicates, and the trash.

pub(crate) mod card_data;
pub(crate) mod contacts;
pub(crate) mod duplicates;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod summary;
pub(crate) mod trash;
