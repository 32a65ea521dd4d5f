//! The operations on the address book: contacts, their import, and the trash.

pub(crate) mod contacts;
pub(crate) mod import;
pub(crate) mod trash;
