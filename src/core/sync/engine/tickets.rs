//! Tickets: the operations that wait to be committed, each with the transfer that it belongs to.

use grapevine_crdt::raw::Timestamp;
use grapevine_model::{Op, Outcome, PartitionId};

use super::{EngineCommand, Ticket, core::Engine, push, state::tickets::Purpose, step::Step};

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
        step.commands.push(EngineCommand::Apply {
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
                self.backoff.record_success(partition);
                self.met_by(partition);
                self.completed(step, pull, has_gained);
            }
            Some(Purpose::StatePage(rejoin, _)) => self.state_applied(step, rejoin),
            Some(Purpose::Rejoin(rejoin, partition)) => {
                self.backoff.record_success(partition);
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
        let purpose = self.tickets.open.remove(&ticket);
        if let Some(
            Purpose::Page(_, partition)
            | Purpose::Claim(_, partition)
            | Purpose::StatePage(_, partition)
            | Purpose::Rejoin(_, partition)
            | Purpose::Repair(_, partition),
        ) = purpose
        {
            self.backoff
                .record_failure(partition, step.now.monotonic_ms, step.view.has_space());
        }
        match purpose {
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
