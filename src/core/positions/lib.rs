//! Positions say how far a client has read the changes. The client can continue on any node.
//!
//! # Terms
//!
//! - An *incarnation* is the time in which a node writes under one replica id.
//! - A *cut* is a set of writes, described by one version vector for each partition.
//! - A *layout* assigns the partitions to nodes. Only a sharded cluster has one.
//! - The *known cut* has the vectors that a node has learned from the replicas. With a layout, the
//!   node uses it instead of its own vectors, because it may store only some partitions.
//! - A *moment* is a short name for a cut, for example "commit 70 of incarnation A". A is its
//!   *origin*. With a layout, the number counts the changes of the known cut.
//! - A *position* is the text that a client gets with the changes. It names a moment, and the
//!   client has received all writes of that moment.
//! - A *reading* is a series of pages of changes. It starts at one moment, its *base*, and takes
//!   the client to a later one. The first reading of a client has no base.
//! - A *checkpoint* is a replicated record of the cut of one moment.
//! - A *preimage* is a replicated record of the writes that one hash in a checkpoint stands for.
//! - The *horizon* is the cut that every valid position includes. Nodes may garbage-collect the
//!   deletions in it, because no client needs them any more.
//! - The *hold* keeps the horizon where it is while a member is absent.
//! - The *loss count* rises when a sharded cluster may have lost writes. A client whose position
//!   has a lower count must read everything again.
//!
//! # Example
//!
//! A client reads up to commit 70 of A, and then connects to node B. B has A's checkpoints of the
//! commits 60 and 80. It sends all changes that are not in checkpoint 60. So the client may get
//! some changes twice, but it misses none.
//!
//! # Where to start
//!
//! [`Positions`] creates positions, and finds the cut of a moment. [`Positions::view`] returns the
//! current cut as a [`CutView`], from the store or from the [`KnownCut`]. [`Checkpoints`] writes
//! and prunes checkpoints. [`read_since`] reads the changes after a position.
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
mod tombstone_retention;

pub use activity::Activity;
pub use checkpoint_reader::CheckpointReader;
pub use checkpoint_rows::{
    HeldHorizon, PrunePlan, horizon, missing_preimages, retains_deletions_in,
};
pub use checkpoints::{Checkpoints, CutRefresher};
pub use cut_view::CutView;
pub use grapevine_store::PositionError;
pub use known_cut::{FollowGuard, KnownCut, LOWER_AFTER};
pub use positions::{Positions, loss_count_of};
pub use reading::{ChangesRead, base_hash, begin_page, last_position, read_since};
pub use tombstone_retention::TombstoneRetention;
