//! The list of collections, and the rules by which the store treats each of them.
//!
//! Begin with `collection`. A feature adds its own rules through `hooks`.

pub(crate) mod collection;
pub(crate) mod expiry_index;
pub(crate) mod family_size;
pub(crate) mod feature_set;
pub(crate) mod garbage_kind;
pub(crate) mod hooks;
pub(crate) mod index_rules;
pub(crate) mod item;
pub(crate) mod key_counts;
pub(crate) mod prefix_index;
pub(crate) mod recovery_filter;
pub(crate) mod usage;
