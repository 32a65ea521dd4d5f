//! Purges the data under a prefix, for example to erase an account.
//!
//! A purge makes ordinary deletions, page by page. So it works with a layout, devices learn of it,
//! and garbage collection later removes the keys too. A new epoch for each entity would also drop
//! the writes that are still on their way, but it would keep every key for ever.

pub(crate) mod command;
mod run;
