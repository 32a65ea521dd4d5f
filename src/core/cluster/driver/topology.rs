//! Decides which hubs of a large cluster have links to each other.

pub(crate) mod overlay;
pub(crate) mod rings;
mod surplus_links;
