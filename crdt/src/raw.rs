//! For advanced use: the merge code of Grapevine's nodes, without I/O, a clock or randomness.
//!
//! Its functions return cells, which the caller must merge, and trust the caller to use each dot
//! once. The types at the root of the crate do both for you. This module may change in any release.
//!
//! A [`Dot`] names a write. A write consists of [`Cell`]s, the smallest things that merge. Cells
//! are in the [`Field`]s of an [`Entity`], and the [`FieldKey`] selects one of three merge rules
//! ([`MergeRule`]). Three typed views give an entity its meaning: [`LwwMapView`] (contacts),
//! [`OrMapView`] (key-values, maps) and [`PnCounterView`] (counters; a G-counter is one that is
//! never decremented). A [`VersionVector`] says which writes a replica has received.
//! [`Entity::delta`] returns exactly the cells that another replica lacks. A [`Fence`] binds an
//! entity to a lease.
//!
//! Laws, each tested as a property:
//! - Merging is commutative, associative and idempotent, in whatever order the cells arrive.
//! - Merging the delta against a version vector gives the same result as merging the whole state.
//! - A cell is merged as a whole or not at all.
//!
//! The caller passes in the time: [`HybridClock::tick`] takes `now`. This crate must not know about
//! storage, the network, the collections or the encoding.
//!
//! Sources: Shapiro et al., "Conflict-free Replicated Data Types" (2011); Almeida, Shoker, Baquero,
//! "Delta State Replicated Data Types" (2018); Kulkarni et al., "Logical Physical Clocks" (2014).

mod cell;
mod cell_totals;
mod dot_index;
mod entity;
mod entity_digest;
mod entity_gc;
mod entity_removal;
mod fence;
mod field;
mod field_cell;
mod hidden_values;
mod lww_map;
mod malformed;
mod observation;
mod offline_write;
mod or_map;
mod pn_counter;
mod shared_fields;
mod tree;
mod version_vector;

pub use cell::{Cell, Rank, Value};
pub use entity::Entity;
pub use fence::{Fence, MAX_LEASE_BYTES};
pub use field::{
    EDIT_MARKER_PREFIX, Field, FieldKey, FieldName, MAX_CONFLICTS, MergeRule, SINGLE_VALUE_PREFIX,
};
pub use field_cell::FieldCell;
pub use hidden_values::HiddenValues;
pub use lww_map::LwwMapView;
pub use malformed::Malformed;
pub use observation::Observation;
pub use offline_write::{FieldOutcome, OfflineWrite};
pub use or_map::{
    Deadline, EarlierEdits, Entry, Eraser, Generation, GenerationId, LazyOrMap, LiveField,
    OrMapView, OrMapWrite, Part, Path, RestoredValue, SharedLifetimes, ValueForm, ValueId,
};
pub use pn_counter::{
    Acceptance, CounterError, Direction, MAX_COUNT, MAX_DELETED_TALLIES, MAX_TALLIES,
    MAX_WRITER_BYTES, PnCounterView, TallyCount,
};
pub use shared_fields::LARGE_ENTITY_FIELDS;
pub use version_vector::VersionVector;

pub use crate::primitives::{
    CausalContext, ClockError, Dot, HybridClock, Origin, ReplicaId, Seq, Timestamp,
};
use crate::primitives::{pairs, raw_bytes};
