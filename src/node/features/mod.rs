//! Connects the features to the node.

pub(super) mod contacts;
