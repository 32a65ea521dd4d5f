//! Moves data between the store and the links.

pub(crate) mod apply;
pub(crate) mod partials;
pub(crate) mod pushes;
pub(crate) mod serve;
