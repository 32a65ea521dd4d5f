//! Positions say how far a client has read the changes. The client can continue on any node.
//!
//! A position names a *moment* of one node. [`Positions`] gives positions, and finds the version
//! vectors that a moment stands for. [`Checkpoints`] writes these vectors as replicated data, so
//! that other nodes find them too. [`read_since`] reads the changes after a position.
//!
//! A moment stands for a [`CutView`]: the vectors of this node's store, or with a layout the
//! [`KnownCut`]. [`Positions::view`] chooses between them.
//!
//! This crate must not know clients or their rights, and calls no other node.

mod activity;
mod checkpoint_reader;
mod checkpoint_rows;
mod checkpoints;
mod cut_view;
mod known_cut;
mod moment_cache;
mod positions;
mod reading;
mod required_writes;
mod tombstone_retention;

pub use activity::Activity;
pub use checkpoint_reader::CheckpointReader;
pub use checkpoint_rows::{PrunePlan, horizon, retains_deletions_in};
pub use checkpoints::{Checkpoints, CutRefresher};
pub use cut_view::CutView;
pub use known_cut::{FollowGuard, KnownCut, LOWER_AFTER};
pub use positions::{Positions, loss_count_of};
pub use reading::{ChangesRead, PositionError, base_hash, begin_page, last_position, read_since};
pub use required_writes::RequiredWrites;
pub use tombstone_retention::TombstoneRetention;
