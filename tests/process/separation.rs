//! Sites that work apart, and merge afterwards.

mod bundle;
mod conflicts;
mod offline;
mod recount;
