//! Metadata: the state that no list shows, but that later requests depend on. A dump carries it
//! to another cluster, beside the values.
//!
//! `item` defines it, `list` reads it, and `load` writes it. Loading an item twice changes nothing.

pub(crate) mod command;
mod item;
mod list;
mod load;

pub use item::{Metadata, MetadataItem};
