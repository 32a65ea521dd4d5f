//! The indexes of fields, which schemas define. They are local: no peer and no digest sees them.
//!
//! The `catalog` lists them with their progress, and `reader` scans one. Their rows change in the
//! kernel: with each entity in `replace`, and in bounded steps in `index_steps`, which `update`
//! requests.
//!
//! Invariant: an index that is not being dropped has only entries of the stored entities. It has
//! all of them up to the cursor of its build.

pub(crate) mod catalog;
pub(crate) mod reader;
pub(crate) mod stored_index;
mod update;
