//! Reads phone numbers in the way of their region.

pub(crate) mod digits;
pub(crate) mod parser;
pub(crate) mod region;
