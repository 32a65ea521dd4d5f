//! The operations that the engine has given to the store, and whose results have not come yet.
//!
//! Each has a ticket. When the result comes, the ticket leads back to the pull, push or other work
//! that waits for it.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{CommitRecord, PartitionId};

use super::{Now, Ticket, View, pauses::TransferPauses};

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
    const fn adds_cells(self) -> bool {
        // A repair merges only writes that are already covered, so it adds nothing to an empty
        // partition.
        !matches!(self, Self::Repair(_))
    }

    /// Returns true if the operation can add cells that were read before a write
    /// became causally stable. A push cannot: its writer made the new writes after it had reported
    /// its vector, so it had seen everything that the report covers.
    const fn adds_older_cells(self) -> bool {
        !matches!(self, Self::Push(_) | Self::EarlyPush(_) | Self::Transition)
    }
}

/// The operations that wait to be committed. There are at most
/// [`MAX_PAGES_APPLYING`](crate::engine::MAX_PAGES_APPLYING) for each running pull and
/// `max_pushes_applying` for each peer, plus those of abandoned pulls.
#[derive(Debug, Default)]
pub(crate) struct ApplyQueue {
    next: u64,
    open: BTreeMap<Ticket, (PartitionId, Purpose)>,
    /// The pushes that are forwarded to other peers once they are stored.
    forwarded: BTreeMap<Ticket, CommitRecord>,
    /// The newest operation of each partition, even if it has ended.
    newest: BTreeMap<PartitionId, Ticket>,
    pauses: TransferPauses,
}

impl ApplyQueue {
    pub(super) fn insert(&mut self, partition: PartitionId, purpose: Purpose) -> Ticket {
        let ticket = self.next_ticket();
        self.next += 1;
        self.open.insert(ticket, (partition, purpose));
        self.newest.insert(partition, ticket);
        ticket
    }

    /// Removes an operation that is durable.
    pub(super) fn complete(&mut self, ticket: Ticket) -> Option<(PartitionId, Purpose)> {
        let (partition, purpose) = self.open.remove(&ticket)?;
        if let Purpose::Claim(_) | Purpose::Rejoin(_) = purpose {
            self.pauses.record_success(partition);
        }
        Some((partition, purpose))
    }

    /// Removes an operation that the store has refused.
    pub(super) fn fail(
        &mut self,
        ticket: Ticket,
        now: Now,
        view: &dyn View,
    ) -> Option<(PartitionId, Purpose)> {
        self.forwarded.remove(&ticket);
        let (partition, purpose) = self.open.remove(&ticket)?;
        // Only pulls, rejoins and repairs can be paused, because this node requests their cells.
        if purpose.adds_older_cells() {
            self.pause(partition, now, view);
        }
        Some((partition, purpose))
    }

    /// Delays the next transfer of a partition after a failure.
    pub(crate) fn pause(&mut self, partition: PartitionId, now: Now, view: &dyn View) {
        self.pauses
            .record_failure(partition, now.monotonic_ms, view.has_space());
    }

    /// Retains the record of the next operation, to forward it once it is stored.
    pub(crate) fn forward_next(&mut self, record: CommitRecord) {
        self.forwarded.insert(self.next_ticket(), record);
    }

    pub(crate) fn take_forwarded(&mut self, ticket: Ticket) -> Option<CommitRecord> {
        self.forwarded.remove(&ticket)
    }

    pub(crate) const fn pauses(&self) -> &TransferPauses {
        &self.pauses
    }

    pub(crate) fn end_pauses(&mut self) {
        self.pauses = TransferPauses::default();
    }

    /// Returns true if the partition has had an operation with this ticket or a later one.
    pub(crate) fn has_changed_since(&self, partition: PartitionId, ticket: Ticket) -> bool {
        self.newest.get(&partition) >= Some(&ticket)
    }

    /// Returns true if cells of the partition wait to be committed.
    pub(crate) fn has_cells(&self, partition: PartitionId) -> bool {
        self.purposes(partition).any(Purpose::adds_cells)
    }

    /// Returns true if some cells of the partition still wait to be committed and were read before
    /// a write became causally stable. Cells of abandoned transfers count too.
    pub(crate) fn has_older_cells(&self, partition: PartitionId) -> bool {
        self.purposes(partition).any(Purpose::adds_older_cells)
    }

    /// Returns the ticket of the next operation.
    pub(crate) const fn next_ticket(&self) -> Ticket {
        Ticket(self.next)
    }

    /// Returns the purposes of the operations of one partition.
    fn purposes(&self, partition: PartitionId) -> impl Iterator<Item = Purpose> {
        let open = self.open.values();
        open.filter_map(move |(target, purpose)| (*target == partition).then_some(*purpose))
    }

    /// Returns true if all operations before `ticket` have ended.
    pub(crate) fn have_ended_before(&self, ticket: Ticket) -> bool {
        self.open.range(..ticket).next().is_none()
    }
}
