//! Decides which hubs of a large cluster have links to each other.

pub(crate) mod link_selector;
pub(crate) mod overlay;
pub(crate) mod rings;
