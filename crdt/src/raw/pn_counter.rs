//! The PN-counter; a G-counter is one that is never decremented.
//!
//! A counter is a number of an [`OrMapView`], so resets, deletions and lifetimes merge by the same
//! rules. Each replica has a *slot* with the sum of its counts. A reset cancels the part of each
//! slot that it has observed. A counter adds two things to a number:
//!
//! - *External counts.* A device that is not a replica has a slot with its absolute count, which
//!   any replica may raise.
//! - *Corrections* for requests that several replicas have counted: see [`PnCounterView::correct`].

mod clean_up;
mod correction;
mod direction;
mod view;
mod write;

pub use correction::Acceptance;
pub use direction::Direction;
pub use view::{PnCounterView, TallyCount};
pub use write::{CounterError, MAX_COUNT, MAX_DELETED_TALLIES, MAX_TALLIES, MAX_WRITER_BYTES};
