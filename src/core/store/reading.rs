//! Reads of a snapshot, page by page.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub(crate) mod census;
pub(crate) mod changes;
pub(crate) mod delta;
pub(crate) mod families;
pub(crate) mod history;
pub(crate) mod index;
pub(crate) mod listing;
pub(crate) mod partition_pages;
pub(crate) mod required_writes;
pub(super) mod selected_log;
pub(crate) mod selection;
