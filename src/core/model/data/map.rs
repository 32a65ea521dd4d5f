//! Maps: JSON objects whose fields and nested members merge one by one
//! (`docs/reference/merging.md`).
//!
//! A map is an [`OrMapView`](grapevine_crdt::raw::OrMapView), which knows the writes at each path,
//! but no JSON. `tree` builds the visible value of a field from these writes, and finds the hidden
//! ones. `patch` turns a merge patch into such writes. A map without visible fields does not exist.

mod conflicts;
mod edit;
mod erasure;
mod excerpt;
mod filter;
pub(crate) mod guard;
pub(crate) mod index;
mod offline;
mod partial_json;
mod patch;
mod proposal;
mod raw_json;
mod recovery;
mod term;
#[cfg(test)]
mod tests;
mod tree;
mod value;
mod value_count;
mod view;

pub use conflicts::{LostValue, MapConflicts, has_conflicts, has_conflicts_after};
pub use edit::{FieldChanges, MapEdit};
pub use erasure::erase_members;
pub use excerpt::Excerpt;
pub use filter::{FieldFilter, InvalidFilter};
pub use guard::{GuardChange, retain_visible_roles, visible_guard};
pub use offline::{offline_deletion, offline_patch, offline_put};
pub use patch::Patch;
pub use proposal::{ProposedRecord, pointer};
pub use raw_json::FieldJson;
pub use term::{index_term, is_shared_term, split_term, term_tail};
pub(crate) use tree::stored_values;
pub(crate) use value::JSON_FORMAT;
pub use value::{FieldValue, InvalidMap, check_field, escape_fields};
pub use value_count::{MAX_VALUES, VALUES_PER_OBJECT, adds_too_many_values, count_values};
pub use view::Map;
