//! Membership: which nodes belong to the cluster, and what happens to one that stays away.
//!
//! Garbage collection waits for every member. So a member that is silent for too long is *evicted*.
//! If it comes back, it may have data that the others have deleted, and must rejoin before it
//! syncs.
//!
//! - `members` is the member list.
//! - `absence` measures how long each member has been silent, and `quorum` says if this node may
//!   evict it. The node calls these two directly, and writes the eviction to the member list.
//! - `evictions` has the known evictions, and explains why they are safe.
//!   `relation` applies them to a peer, and `bundles` to a bundle.
//! - `readmission` is the way back for this node, if it is the evicted one.

pub(super) mod absence;
pub(super) mod bundles;
pub(super) mod evictions;
pub(super) mod members;
pub(super) mod quorum;
pub(super) mod readmission;
pub(super) mod relation;
