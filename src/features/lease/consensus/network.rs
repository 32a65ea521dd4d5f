//! The calls between nodes about leases.

mod leaves;
pub(crate) mod members;
pub(crate) mod messages;
mod routing;
