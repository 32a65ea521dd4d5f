//! Sets: their reads and writes, and the clean-up of expired sets.

mod clean_up;
pub mod commands;
mod members;
mod requests;
mod sample;

pub use clean_up::SetCleanUp;
pub use members::{first_members, read_set};
pub(crate) use members::{list_members, no_set, set_tag, with_lifetimes};
pub use sample::{sample_items, sample_members};
