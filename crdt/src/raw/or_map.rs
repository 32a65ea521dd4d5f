//! The observed-remove map: values and numbers that can expire. `docs/reference/merging.md` has its
//! rules.
//!
//! A key-value is such a map with one field, whose name is empty and whose value is in a register.
//!
//! | field of the entity | content |
//! |---|---|
//! | register `value` | the value of a key-value |
//! | attribute `=name` | the concurrent values of the field `name` |
//! | attribute `~name`, then a dot | an offline value beside an unobserved one of the same replica |
//! | attribute `+name`, then a replica | the increments of that replica, and how many are cancelled |
//! | attribute `/path=` | the values of a member of a nested object |
//! | attribute `/path{`, then a replica | that replica's creation of the object, or of the map |
//! | attribute `/path-` | a mask: the stored objects in which this member is cancelled |
//! | attribute `lifetimes` | the deadlines that were changed |
//! | attribute `corrections` | what the slots of a counter have too much |
//! | attribute `deadline` | the deadline of a counter that has only cancelled external counts |
//! | attribute `-`, then a dot | what an offline edit cancels that had not arrived |
//!
//! An object that replaces another is one value, which this module does not look into. Later edits
//! inside it have cells of their own: see `masks` and `erasure`. `creation` explains when a map
//! exists.
//!
//! Invariants:
//!
//! - The visible state depends only on the time and on the cells that are not tombstones. So
//!   garbage collection never changes it. Only a write removes data: see [`OrMapView::clean_up`].
//! - No field is named after a generation. So a key does not grow with its generations.
//! - Generations and counts have their identity in the value, not in the dot of the cell. So a
//!   rejoin can write the cell again under another dot.
//!
//! The metadata of a key is bounded, so the rules have these further exceptions:
//!
//! - Only a write to a path drops its oldest conflicts, so a merge of many replicas can leave more
//!   than 100. A version names at most 128: with more, an edit keeps all that are conflicts when
//!   it arrives. A version of 0.5.0 names none, so an edit with it settles them.
//! - A key has the changed deadlines of its last 8 ended generations. All older ones share the
//!   latest of their deadlines. A replica's increments of one number are in at most 16
//!   generations, and older increments get the deadline of the next one.
//! - Up to 64 offline edits wait to cancel data that has not arrived, unless the cluster secret
//!   has changed since their clients read it. Up to 64 edits supersede others, until all members
//!   have them. A further edit of either kind cancels only what its replica has.
//! - If an offline edit arrives before the object that it changes, the old member stays on the
//!   disk until the clean-up. Nobody can read it.

mod clean_up;
mod compaction;
mod corrections;
mod creation;
mod earlier_edits;
mod entry;
mod erasure;
mod form;
mod further_slots;
mod invented;
mod keys;
mod lazy;
mod lifetimes;
mod masks;
mod observe;
mod part;
mod path;
mod path_fields;
mod protection;
mod restore;
mod selection;
mod shared_lifetimes;
mod slot;
mod summary;
mod value_bytes;
mod version_index;
mod view;
mod write;
mod write_values;

pub(crate) use crate::primitives::Count;
pub(crate) use corrections::{Correction, Corrections};
pub use entry::Entry;
pub use erasure::Eraser;
pub use form::ValueForm;
pub(crate) use further_slots::{further_slot_bytes, further_slots_bytes};
pub use keys::EarlierEdits;
pub(crate) use keys::{content, is_map_creation, is_nested, is_single_value};
pub use lazy::LazyOrMap;
pub use lifetimes::{Deadline, Generation, GenerationId};
pub(crate) use part::Content;
pub use part::{Part, ValueId};
pub use path::Path;
pub use restore::RestoredValue;
pub use shared_lifetimes::SharedLifetimes;
pub(crate) use slot::Slot;
pub(crate) use summary::{Chunk, ChunkSummary, MapSummary, MaskCandidates};
pub(crate) use version_index::VersionIndex;
pub(crate) use view::StoredSlot;
pub use view::{LiveField, OrMapView};
pub use write::OrMapWrite;
