//! The observed-remove map: values and numbers that can expire. `docs/merging.md` has its rules.
//!
//! A key-value is such a map with one field, whose name is empty and whose value is in a register.
//!
//! | field of the entity | content |
//! |---|---|
//! | register `value` | the value of a key-value |
//! | attribute `=name` | the concurrent values of the field `name` |
//! | attribute `~name`, then a dot | an offline value beside an unobserved one of the same replica |
//! | attribute `+name`, then a replica | the increments of that replica, and how many are cancelled |
//! | attribute `lifetimes` | the deadlines that were changed |
//! | attribute `corrections` | what the slots of a counter have too much |
//! | attribute `-`, then a dot | what an offline edit cancels that had not arrived |
//!
//! Invariants:
//!
//! - The visible state depends only on the time and on the cells that are not tombstones. So
//!   garbage collection never changes it. Only a write removes data: see [`OrMap::clean_up`].
//! - No field is named after a generation. So a key does not grow with its generations.
//! - Generations and counts have their identity in the value, not in the dot of the cell. So a
//!   rejoin can write the cell again under another dot.

mod clean_up;
mod corrections;
mod count;
mod keys;
mod lazy;
mod lifetimes;
mod observe;
mod part;
mod shared_lifetimes;
mod slot;
mod summary;
mod view;
mod write;

pub(crate) use corrections::{Correction, Corrections};
pub(crate) use count::Count;
pub(crate) use keys::{content, is_single_value, slot_key};
pub use lazy::LazyOrMap;
pub(crate) use lifetimes::Generation;
pub use lifetimes::{Deadline, GenerationId};
pub(crate) use part::Content;
pub use part::Part;
pub use shared_lifetimes::SharedLifetimes;
pub(crate) use slot::Slot;
pub(crate) use summary::{ChunkSummary, MapSummary};
pub(crate) use view::StoredSlot;
pub use view::{Entry, LiveField, OrMap};
pub use write::OrMapWrite;
