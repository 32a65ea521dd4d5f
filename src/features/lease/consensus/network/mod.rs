//! The calls between nodes about leases.

pub(crate) mod members;
pub(crate) mod messages;
mod routing;
