//! The steps that all reads share.
//!
//! `begin` waits for the writes of the session, and gives the request a `data_view`. The `reader`
//! reads from it, and lists come in a `page`.

pub(crate) mod begin;
pub(crate) mod data_view;
pub(crate) mod long_read;
pub(crate) mod page;
pub(crate) mod reader;
