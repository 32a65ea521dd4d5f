//! The operations that wait to be committed, and the purpose of each.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{CommitRecord, PartitionId};

use crate::engine::Ticket;

/// The purpose of an operation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    /// A page of the pull with this id.
    Page(u64),
    /// The last page of the pull with this id, with the claim.
    Claim(u64),
    /// A push.
    Push(ReplicaId),
    /// The cells of a push that cannot be claimed yet.
    EarlyPush(ReplicaId),
    /// A page of the rejoin with this id.
    StatePage(u64),
    /// The last operation of the rejoin with this id.
    Rejoin(u64),
    /// Entities that the repair with this id fetched.
    Repair(u64),
    /// A change of the presence of a partition, other than the end of a pull.
    Transition,
}

impl Purpose {
    /// Returns true if the operation can add cells that a peer has collected in the meantime.
    pub(crate) const fn brings(self) -> bool {
        // A repair merges only writes that are already covered, so it adds nothing to an empty
        // partition.
        !matches!(self, Self::Repair(_))
    }

    /// Returns true if the operation can add cells that were read before a write
    /// became causally stable. A push cannot: its writer made the new writes after it had reported
    /// its vector, so it had seen everything that the report covers.
    pub(crate) const fn brings_older(self) -> bool {
        !matches!(self, Self::Push(_) | Self::EarlyPush(_) | Self::Transition)
    }
}

/// The operations that wait to be committed. There are at most
/// [`MAX_PAGES_APPLYING`](crate::engine::MAX_PAGES_APPLYING) for each running pull and
/// `max_pushes_applying` for each peer, plus those of abandoned pulls.
#[derive(Debug, Default)]
pub(crate) struct Tickets {
    pub(crate) next: u64,
    pub(crate) open: BTreeMap<Ticket, (PartitionId, Purpose)>,
    /// The pushes that are forwarded to other peers once they are stored.
    pub(crate) forwarded: BTreeMap<Ticket, CommitRecord>,
}

impl Tickets {
    /// Returns the ticket of the next operation.
    pub(crate) const fn next(&self) -> Ticket {
        Ticket(self.next)
    }

    /// Returns the purposes of the operations of one partition.
    pub(crate) fn purposes(&self, partition: PartitionId) -> impl Iterator<Item = Purpose> {
        let open = self.open.values();
        open.filter_map(move |(target, purpose)| (*target == partition).then_some(*purpose))
    }

    /// Returns true if all operations before `ticket` have ended.
    pub(crate) fn have_ended_before(&self, ticket: Ticket) -> bool {
        self.open.range(..ticket).next().is_none()
    }
}
