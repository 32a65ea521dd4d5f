//! The steps that all reads share.
//!
//! A request gets a `data_view`. The `reader` reads from it with the rights of the client, and
//! lists come in a `page`.

pub(crate) mod data_view;
pub(crate) mod page;
pub(crate) mod reader;
pub(crate) mod small_family;
