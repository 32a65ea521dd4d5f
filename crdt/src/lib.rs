#![doc = include_str!("../README.md")]
#![warn(clippy::missing_errors_doc)]
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod document;
mod g_counter;
mod indexed_map;
mod lww_map;
mod lww_register;
mod map_methods;
mod or_map;
mod or_set;
mod pn_counter;
mod primitives;
pub mod raw;
mod replica;
mod tombstones;
mod traits;
mod version;

pub use document::{Document, MissingChangesError};
pub use g_counter::GCounter;
pub use lww_map::LwwMap;
pub use lww_register::LwwRegister;
pub use or_map::OrMap;
pub use or_set::OrSet;
pub use pn_counter::PnCounter;
pub use primitives::Dot;
pub use replica::{DocumentWriter, Replica};
pub use traits::Crdt;
pub use version::Version;
