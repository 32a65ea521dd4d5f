//! The operations that wait to be committed, and the purpose of each.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{CommitRecord, PartitionId};

use crate::engine::Ticket;

/// The purpose of an operation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    /// A page of the pull with this id.
    Page(u64, PartitionId),
    /// The last page of the pull with this id, with the claim.
    Claim(u64, PartitionId),
    /// A push.
    Push(ReplicaId, PartitionId),
    /// The cells of a push that cannot be claimed yet.
    EarlyPush(ReplicaId, PartitionId),
    /// A page of the rejoin with this id.
    StatePage(u64, PartitionId),
    /// The last operation of the rejoin with this id.
    Rejoin(u64, PartitionId),
    /// Entities that the repair with this id fetched.
    Repair(u64, PartitionId),
    /// A change of the presence of a partition, other than the end of a pull.
    Transition(PartitionId),
}

impl Purpose {
    /// Returns true if the operation can add cells to `partition` that a peer has collected in the
    /// meantime.
    pub(crate) fn brings(self, partition: PartitionId) -> bool {
        match self {
            Self::Page(_, target)
            | Self::Claim(_, target)
            | Self::Push(_, target)
            | Self::EarlyPush(_, target)
            | Self::StatePage(_, target)
            | Self::Rejoin(_, target)
            | Self::Transition(target) => target == partition,
            // A repair merges only writes that are already covered, so it adds nothing to an empty
            // partition.
            Self::Repair(..) => false,
        }
    }

    /// Returns true if the operation can add cells to `partition` that were read before a write
    /// became causally stable. A push cannot: its writer made the new writes after it had reported
    /// its vector, so it had seen everything that the report covers.
    pub(crate) fn brings_older(self, partition: PartitionId) -> bool {
        match self {
            Self::Page(_, target)
            | Self::Claim(_, target)
            | Self::StatePage(_, target)
            | Self::Rejoin(_, target)
            | Self::Repair(_, target) => target == partition,
            Self::Push(..) | Self::EarlyPush(..) | Self::Transition(_) => false,
        }
    }
}

/// The operations that wait to be committed. There are at most
/// [`MAX_PAGES_APPLYING`](crate::engine::MAX_PAGES_APPLYING) for each running pull and
/// `max_pushes_applying` for each peer, plus those of abandoned pulls.
#[derive(Debug, Default)]
pub(crate) struct Tickets {
    pub(crate) next: u64,
    pub(crate) open: BTreeMap<Ticket, Purpose>,
    /// The pushes that are forwarded to other peers once they are stored.
    pub(crate) forwarded: BTreeMap<Ticket, CommitRecord>,
}

impl Tickets {
    /// Returns the ticket of the next operation.
    pub(crate) const fn next(&self) -> Ticket {
        Ticket(self.next)
    }

    /// Returns true if all operations before `ticket` have ended.
    pub(crate) fn have_ended_before(&self, ticket: Ticket) -> bool {
        self.open.range(..ticket).next().is_none()
    }
}
