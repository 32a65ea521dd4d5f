//! Finds peers that are behind our GC frontier. This node exchanges no deltas and no pushes with
//! them.
//!
//! A delta cannot show which data was garbage-collected. A peer that has not received the deletion
//! would keep the deleted data, and bring it back here. Such a peer gets
//! [`Message::Behind`](crate::Message::Behind) and rejoins the partition ([`crate::engine::transfer::rejoin`]).

use grapevine_model::{Frontier, PartitionId};

use super::pull::Pull;
use crate::engine::{Engine, View, view::is_blank};

impl Engine {
    /// Returns true if this node has no data of a partition, does not pull it, and has no cells of
    /// it that wait to be committed.
    pub(crate) fn holds_nothing(&self, view: &dyn View, partition: PartitionId) -> bool {
        is_blank(view, partition)
            && !self.pulls.is_pulling(partition)
            && !self.is_applying(partition)
    }
}

/// Returns true if this node may claim the result of a pull together with the peer's GC frontier.
/// Either our vector includes this GC frontier, or this node had no data of the partition.
pub(crate) fn may_absorb(view: &dyn View, pull: &Pull, frontier: &Frontier) -> bool {
    let ours = view.partition(pull.partition);
    let was_empty = pull.fresh && ours.vector.is_empty();
    was_empty || ours.vector.includes(&frontier.vector)
}
