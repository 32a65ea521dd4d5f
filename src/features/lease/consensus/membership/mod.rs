//! Who the voters are, how they begin, and how they are replaced.

pub(crate) mod bootstrap;
pub(crate) mod ensemble;
mod proposers;
pub(crate) mod reconfiguration;
mod seeds;
pub(crate) mod voters;
