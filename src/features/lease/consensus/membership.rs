//! Chooses the first voters, and replaces them later.

pub(crate) mod bootstrap;
pub(crate) mod ensemble;
mod proposers;
pub(crate) mod reconfiguration;
mod seeds;
pub(crate) mod voters;
