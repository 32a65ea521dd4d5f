#![doc = include_str!("../README.md")]
#![warn(clippy::missing_errors_doc)]
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod g_counter;
mod lww_map;
mod lww_register;
mod or_set;
mod pn_counter;
pub mod raw;
mod replica;
mod state;
mod traits;
mod version;

pub use g_counter::GCounter;
pub use lww_map::LwwMap;
pub use lww_register::LwwRegister;
pub use or_set::OrSet;
pub use pn_counter::{OverflowError, PnCounter};
pub use replica::Replica;
pub use traits::Crdt;
pub use version::Version;
