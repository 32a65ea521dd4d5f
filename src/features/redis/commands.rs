//! The commands, in the families of the Redis manual. `table` lists them all.

pub(crate) mod cursors;
mod expiry;
mod field_name;
mod hashes;
mod keys;
mod multi;
pub(crate) mod scan;
mod scripts;
mod server_info;
pub(crate) mod sets;
pub(crate) mod table;
mod time_unit;
mod wait;
