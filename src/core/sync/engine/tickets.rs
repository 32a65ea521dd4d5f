//! Tickets: the operations that wait to be committed, each with the transfer that it belongs to.

use grapevine_crdt::raw::Timestamp;
use grapevine_model::{Op, Outcome, PartitionId};

use super::{Engine, EngineCommand, Ticket, state::tickets::Purpose, step::Step};

impl Engine {
    /// Returns true if cells of the partition wait to be committed.
    pub(super) fn is_applying(&self, partition: PartitionId) -> bool {
        self.tickets.purposes(partition).any(Purpose::brings)
    }

    /// Returns true if some cells of the partition still wait to be committed and were read before
    /// a write became causally stable. Cells of abandoned transfers count too.
    pub(super) fn is_bringing_older(&self, partition: PartitionId) -> bool {
        self.tickets.purposes(partition).any(Purpose::brings_older)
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
        self.tickets.open.insert(ticket, (op.partition, purpose));
        step.commands.push(EngineCommand::Apply {
            ticket,
            op,
            announced,
        });
    }

    pub(super) fn on_applied(&mut self, step: &mut Step<'_>, ticket: Ticket, outcome: Outcome) {
        let open = self.tickets.open.remove(&ticket);
        let has_gained = outcome == Outcome::Applied;
        if has_gained && !matches!(open, Some((_, Purpose::Push(_)))) {
            self.reports.record_pulled();
        }
        let Some((partition, purpose)) = open else {
            return self.start_transfers(step);
        };
        if let Purpose::Claim(_) | Purpose::Rejoin(_) = purpose {
            self.pauses.record_success(partition);
            if partition == PartitionId::member_list() {
                self.record_member_contact();
            }
        }
        match purpose {
            Purpose::Page(pull) => self.page_applied(step, pull),
            Purpose::Claim(pull) => self.completed(step, pull, has_gained),
            Purpose::StatePage(rejoin) => self.state_applied(step, rejoin),
            Purpose::Rejoin(rejoin) => {
                if self.is_eviction_rejoin(rejoin) {
                    self.returned(step, partition);
                }
                self.end_rejoin(step, rejoin);
            }
            Purpose::Repair(repair) => self.on_repair_applied(step, repair),
            Purpose::Push(peer) => {
                self.end_push(peer);
                match (outcome, self.tickets.forwarded.remove(&ticket)) {
                    (Outcome::Applied, Some(record)) => self.forward(step, peer, record),
                    (Outcome::Gap, _) => self.schedule_gap(peer, partition),
                    (Outcome::Applied | Outcome::Covered, _) => {}
                }
            }
            Purpose::EarlyPush(peer) => self.end_push(peer),
            Purpose::Transition => self.end_transition(partition),
        }
        self.start_transfers(step);
    }

    pub(super) fn on_apply_failed(&mut self, step: &mut Step<'_>, ticket: Ticket) {
        self.tickets.forwarded.remove(&ticket);
        let Some((partition, purpose)) = self.tickets.open.remove(&ticket) else {
            return self.start_transfers(step);
        };
        // Only pulls, rejoins and repairs can be paused, because this node requests their cells.
        if purpose.brings_older() {
            self.pauses
                .record_failure(partition, step.now.monotonic_ms, step.view.has_space());
        }
        match purpose {
            Purpose::Page(pull) | Purpose::Claim(pull) => {
                self.abandon(pull);
                if self.shards.is_bootstrapping(partition) {
                    self.delay_moves(step);
                }
            }
            Purpose::Transition => {
                self.end_transition(partition);
                self.delay_moves(step);
            }
            Purpose::StatePage(id) | Purpose::Rejoin(id) => self.fail_rejoin(step.now, id),
            Purpose::Repair(repair) => self.end_repair(step, repair),
            Purpose::Push(peer) | Purpose::EarlyPush(peer) => self.end_push(peer),
        }
        self.start_transfers(step);
    }
}
