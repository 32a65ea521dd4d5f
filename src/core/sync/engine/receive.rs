//! Passes each message of a peer to the part that handles it. An invalid one ends the connection.

use grapevine_crdt::raw::ReplicaId;

use super::{
    Engine, EngineCommand,
    peers::violation::Violation,
    reports::relay,
    scopes::{digests, downloads},
    step::Step,
    transfer::{comparison, pulls::PullOutcome, push, resets, scope, serve},
};
use crate::{DeltaRequest, Message, PageId, Report, ReportKind, ShardStatus, StableCut};

impl Engine {
    pub(super) fn on_message(&mut self, step: &mut Step<'_>, sender: ReplicaId, message: Message) {
        let Some(peer) = self.cluster.peers.up(sender) else {
            return;
        };
        peer.last_heard_ms = step.now.monotonic_ms;
        peer.is_unresponsive = false;
        let result = self.dispatch(step, sender, message);
        if let Err(violation) = result {
            self.forget_work(step, sender);
            self.reporter.on_links_changed(step, &mut self.cluster);
            self.transfers.pulls.forget_interrupted_from(sender);
            self.transfers.rejoins.clear_interrupted();
            if matches!(violation, Violation::OurWrites(_)) {
                step.commands.push(EngineCommand::NewIncarnation);
            }
            let reason = violation.to_string();
            step.commands
                .push(EngineCommand::Disconnect(sender, reason));
        }
        self.transfers.start(step, &mut self.cluster);
    }

    #[expect(clippy::too_many_lines, reason = "it has one arm for each message")]
    fn dispatch(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        message: Message,
    ) -> Result<(), Violation> {
        let (releases, confirmations) = (&mut self.moves.releases, &mut self.moves.confirmations);
        let (cluster, transfers) = (&mut self.cluster, &mut self.transfers);
        let pulls = &mut transfers.pulls;
        let rejoins = &mut transfers.rejoins;
        let repairs = &mut transfers.repairs;
        match message {
            Message::Hello(..) | Message::CallHello(..) => {
                return Err(Violation::Hello);
            }
            Message::Gossip { .. }
            | Message::Call { .. }
            | Message::Condition(_)
            | Message::Fitness(_)
            | Message::Refused(_)
            | Message::Revoked(_) => {}
            Message::Pull(DeltaRequest { id, .. })
            | Message::RejoinPull { id, .. }
            | Message::List { id, .. }
            | Message::Fetch { id, .. }
                if !scope::serves(cluster, sender, id.partition) => {}
            Message::Confirm {
                release,
                layout,
                partition,
                summary,
            } => {
                let request = (release, layout, partition);
                confirmations.on_confirm(step, cluster, sender, request, summary);
            }
            Message::Confirmed {
                release,
                layout,
                partition,
                is_confirmed,
            } => {
                let request = (release, layout, partition);
                releases.on_confirmed(step, cluster, sender, request, is_confirmed);
            }
            Message::Probe { root } => comparison::on_probe(step, cluster, transfers, sender, root),
            Message::InSync { root } => {
                comparison::record_response(step, cluster, transfers, sender, root);
            }
            Message::Reports(reports) => {
                relay::check_batch(cluster, sender, &reports)?;
                self.accept_reports(step, sender, reports);
            }
            Message::HubReport { report, stable } => {
                self.on_hub_report(step, sender, *report, stable)?;
            }
            Message::StableUnknown => self.leaves.on_stable_unknown(sender),
            Message::Summaries { root, partitions } => {
                comparison::on_summaries(step, cluster, transfers, sender, root, &partitions)?;
            }
            Message::Pull(request) => serve::delta(step, cluster, sender, &request)?,
            Message::Delta { id, clock, delta } => {
                let outcome = pulls.on_delta(step, cluster, rejoins, (sender, id), clock, delta)?;
                self.after_pull_response(step, sender, id, outcome);
            }
            Message::Push { clock, records } => {
                transfers.on_push(step, cluster, sender, clock, records)?;
            }
            Message::Notice(partition) => push::on_notice(cluster, sender, partition),
            Message::Reset(partition) => resets::on_request(step, cluster, sender, partition),
            Message::DigestRequest(id) => digests::on_request(step, cluster, sender, id),
            Message::Digest(digest) => digests::on_digest(step, cluster, sender, digest),
            Message::Behind {
                id,
                vector,
                frontier,
            } => {
                let outcome = pulls.on_behind(step, cluster, sender, id, &vector, &frontier)?;
                self.after_pull_response(step, sender, id, outcome);
            }
            Message::RejoinPull {
                id,
                vector,
                cursor,
                hints,
            } => serve::state(step, cluster, sender, id, (&vector, hints), cursor)?,
            Message::Unknown {
                id,
                unclaimed,
                table,
            } => transfers.on_unknown_vector(step, cluster, sender, id, unclaimed, table)?,
            Message::State { id, clock, state } => {
                if rejoins.on_page(step, cluster, sender, id, clock, state)? {
                    transfers.advance_rejoin(step, cluster);
                }
            }
            Message::List { id, cursor } => serve::listing(step, cluster, sender, id, cursor)?,
            Message::Listing { id, listing } => repairs.on_listing(step, sender, id, listing)?,
            Message::Fetch { id, ids } => serve::cells(step, cluster, sender, id, ids)?,
            Message::Cells {
                id,
                clock,
                handled,
                entities,
            } => {
                let cells = (handled, entities);
                repairs.on_cells(step, cluster, rejoins, (sender, id), clock, cells)?;
            }
        }
        Ok(())
    }

    /// A peer may wait for this pull to release its partition. If the pull is impossible, it is
    /// told so.
    fn after_pull_response(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        id: PageId,
        outcome: PullOutcome,
    ) {
        if outcome == PullOutcome::BehindFrontier {
            self.moves
                .confirmations
                .respond(step, &self.cluster, sender, id.partition, false);
        }
    }

    /// Handles the report of our hub.
    fn on_hub_report(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        report: Report,
        stable: Option<StableCut>,
    ) -> Result<(), Violation> {
        let is_valid = report.is_valid() && stable.as_ref().is_none_or(StableCut::is_valid);
        let is_for_us = self.cluster.config.is_leaf && report.kind == ReportKind::ForLeaf;
        if !is_valid || !is_for_us || report.origin != sender {
            return Err(Violation::Report);
        }
        let is_new = self
            .cluster
            .reports
            .get(sender)
            .is_none_or(|old| old.serial < report.serial);
        self.cluster.reports.forget_other_hubs(sender);
        self.accept_reports(step, sender, vec![report]);
        if self.cluster.config.is_scoped {
            downloads::pull_unclaimed(step, &mut self.cluster, sender);
        }
        if is_new {
            self.gc
                .stability
                .receive(step, &self.cluster, sender, stable);
        }
        Ok(())
    }

    /// Stores valid reports, and answers the polls that they begin.
    fn accept_reports(&mut self, step: &mut Step<'_>, sender: ReplicaId, reports: Vec<Report>) {
        let mut is_polled = false;
        for report in reports {
            if let Some(peer) = self.cluster.peers.up(sender) {
                peer.relay.record_known(&report);
            }
            let origin = report.origin;
            let status = self.cluster.reports.shard_status(report.origin);
            is_polled |= self.store_report(step, Some(sender), report);
            if self.cluster.reports.shard_status(origin) != status {
                self.follow_status(origin, status);
            }
        }
        self.reporter
            .answer_polls(step, &mut self.cluster, &self.transfers, is_polled);
    }

    /// Handles the reports of a bundle.
    pub(super) fn import_reports(&mut self, step: &mut Step<'_>, reports: Vec<Report>) {
        for report in reports.into_iter().filter(Report::is_valid) {
            // A leaf keeps the report that its hub has made for it.
            if !(self.cluster.config.is_leaf && self.cluster.peers.is_up(report.origin)) {
                self.store_report(step, None, report);
            }
        }
        self.reporter.record_pulled();
        // The bundle has brought the whole member list of its writer.
        self.cluster.members.record_contact();
    }

    /// Stores a report if it is the newest of its origin. Returns true if it begins a poll.
    fn store_report(
        &mut self,
        step: &mut Step<'_>,
        from: Option<ReplicaId>,
        report: Report,
    ) -> bool {
        let origin = report.origin;
        if Some(origin) == step.view.replica() {
            self.reporter.on_own_report(&self.cluster, &report);
            if let Some(sender) = from {
                self.leaves.forget(sender);
            }
            return false;
        }
        let has_new_poll = report.poll > self.cluster.reports.get(origin).and_then(|old| old.poll);
        let cluster = &mut self.cluster;
        let link = cluster.link(step.view, origin);
        if !cluster.reports.insert(
            step,
            &link,
            &cluster.config,
            &mut cluster.peers,
            from,
            report,
        ) {
            return false;
        }
        if from == Some(origin) {
            comparison::on_report(step, cluster, &mut self.transfers, origin);
        }
        from.is_some() && has_new_poll
    }

    /// Handles a report of a node that changes its status from `before`.
    fn follow_status(&mut self, origin: ReplicaId, before: Option<ShardStatus>) {
        let status = self.cluster.reports.shard_status(origin);
        self.cluster.shards.record_change();
        let layout = |status: Option<ShardStatus>| status.map(|status| status.layout);
        self.transfers
            .change_scope(&mut self.cluster, origin, layout(status) != layout(before));
    }
}
