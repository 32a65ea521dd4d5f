//! The commands that read and write the data of users.

mod amount;
pub(crate) mod batch;
pub(crate) mod counter;
mod delete_prefix;
pub(crate) mod file;
mod filter;
pub(crate) mod kv;
mod lifetime;
pub(crate) mod map;
pub(crate) mod schema;
pub(crate) mod set;
pub(crate) mod topic;
pub(crate) mod watch;
