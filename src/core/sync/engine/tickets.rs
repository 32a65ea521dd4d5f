//! Tickets: the operations that wait to be committed, each with the transfer that it belongs to.

use std::collections::BTreeMap;

use grapevine_crdt::{ReplicaId, Timestamp};
use grapevine_model::{CommitRecord, Op, Outcome, PartitionId};

use super::{
    Command, Ticket,
    core::{Engine, Step},
    push,
};

/// The purpose of an operation.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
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
    fn brings(self, partition: PartitionId) -> bool {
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
    fn brings_older(self, partition: PartitionId) -> bool {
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
/// [`MAX_PAGES_APPLYING`](super::MAX_PAGES_APPLYING) for each running pull and
/// `max_pushes_applying` for each peer, plus those of abandoned pulls.
#[derive(Debug, Default)]
pub(super) struct Tickets {
    next: u64,
    open: BTreeMap<Ticket, Purpose>,
    /// The pushes that are forwarded to other peers once they are stored.
    pub(super) forwarded: BTreeMap<Ticket, CommitRecord>,
}

impl Tickets {
    /// Returns the ticket of the next operation.
    pub(super) const fn next(&self) -> Ticket {
        Ticket(self.next)
    }

    /// Returns true if all operations before `ticket` have ended.
    pub(super) fn have_ended_before(&self, ticket: Ticket) -> bool {
        self.open.range(..ticket).next().is_none()
    }
}

impl Engine {
    /// Returns true if cells of the partition wait to be committed.
    pub(super) fn is_applying(&self, partition: PartitionId) -> bool {
        self.tickets
            .open
            .values()
            .any(|purpose| purpose.brings(partition))
    }

    /// Returns true if some cells of the partition still wait to be committed and were read before
    /// a write became causally stable. Cells of abandoned transfers count too.
    pub(super) fn is_bringing_older(&self, partition: PartitionId) -> bool {
        self.tickets
            .open
            .values()
            .any(|purpose| purpose.brings_older(partition))
    }

    pub(super) fn apply(
        &mut self,
        step: &mut Step<'_>,
        purpose: Purpose,
        op: Op,
        announced: Timestamp,
    ) {
        self.forget_interrupted_rejoin(op.partition);
        let ticket = self.tickets.next();
        self.tickets.next += 1;
        self.tickets.open.insert(ticket, purpose);
        step.commands.push(Command::Apply {
            ticket,
            op,
            announced,
        });
    }

    pub(super) fn on_applied(&mut self, step: &mut Step<'_>, ticket: Ticket, outcome: Outcome) {
        let purpose = self.tickets.open.remove(&ticket);
        let has_gained = outcome == Outcome::Applied;
        if has_gained && !matches!(purpose, Some(Purpose::Push(..))) {
            self.reports.record_pulled();
        }
        match purpose {
            Some(Purpose::Page(pull, _)) => self.page_applied(step, pull),
            Some(Purpose::Claim(pull, partition)) => {
                self.met_by(partition);
                self.completed(step, pull, has_gained);
            }
            Some(Purpose::StatePage(rejoin, _)) => self.state_applied(step, rejoin),
            Some(Purpose::Rejoin(rejoin, partition)) => {
                self.met_by(partition);
                if self.is_eviction_rejoin(rejoin) {
                    self.returned(step, partition);
                }
                self.end_rejoin(step, rejoin);
            }
            Some(Purpose::Repair(repair, _)) => self.on_repair_applied(step, repair),
            Some(Purpose::Push(peer, partition)) => {
                if let Some(record) = self.tickets.forwarded.remove(&ticket)
                    && has_gained
                {
                    push::forward(self, step, peer, record);
                }
                push::on_applied(self, peer, partition, outcome);
            }
            Some(Purpose::EarlyPush(peer, _)) => push::ended(self, peer),
            Some(Purpose::Transition(partition)) => self.end_transition(partition),
            None => {}
        }
        self.start_transfers(step);
    }

    pub(super) fn on_apply_failed(&mut self, step: &mut Step<'_>, ticket: Ticket) {
        self.tickets.forwarded.remove(&ticket);
        match self.tickets.open.remove(&ticket) {
            Some(Purpose::Page(pull, partition) | Purpose::Claim(pull, partition)) => {
                self.abandon(pull);
                if self.shards.is_bootstrapping(partition) {
                    self.delay_moves(step);
                }
            }
            Some(Purpose::Transition(partition)) => {
                self.end_transition(partition);
                self.delay_moves(step);
            }
            Some(Purpose::StatePage(rejoin, _) | Purpose::Rejoin(rejoin, _)) => {
                self.fail_rejoin(step.now, rejoin);
            }
            Some(Purpose::Repair(repair, _)) => self.end_repair(step, repair),
            Some(Purpose::Push(peer, _) | Purpose::EarlyPush(peer, _)) => push::ended(self, peer),
            None => {}
        }
        self.start_transfers(step);
    }
}
