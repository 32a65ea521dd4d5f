//! Maps: JSON objects whose fields merge one by one.

pub(crate) mod commands;
pub(crate) mod query;
pub(crate) mod reads;
