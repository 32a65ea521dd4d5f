//! The indexes of fields, which schemas define. They are local: no peer and no digest sees them.
//!
//! The `catalog` lists them with their progress, and `reader` scans one. Their rows change in the
//! kernel: with each entity in `replace`, and in bounded steps in `index_steps`, which `update`
//! requests.
//!
//! Invariant: an index that is not being dropped has only entries of the stored entities. It has
//! all of them up to the cursor of its build.
//!
//! An index is first *building*: writes already update it, and steps add the older maps. A full
//! disk pauses that. Queries use it once it is *ready*. If no schema names it any more, it is
//! *dropping*, and steps delete its entries. A rebuild of `data.redb` or of the search table begins
//! with an empty catalog.

pub(crate) mod catalog;
pub(crate) mod reader;
pub(crate) mod stored_index;
mod update;
