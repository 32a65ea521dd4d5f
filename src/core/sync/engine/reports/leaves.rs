//! Reports between a hub and its leaves.
//!
//! A leaf gets no report but that of its hub. Both are *short*: they name the writes of the two
//! ends of the link, and the entries that have just changed (`history`). The hub relays the
//! report of a leaf to the other hubs. It passes their polls on, and tells what is causally stable
//! (`gc::stability`). The reports of a scoped leaf's link are not short, because its cluster is
//! small.
//!
//! Invariant: neither the size nor the number of these reports depends on the number of members.
//!
//! Short reports need no agreed base, so they survive a lost message or a change of hub. But after
//! a restart, a hub collects no garbage until each leaf has reported again.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{LeafId, Root};

use super::{
    relay_state::Urgency,
    reporter::{self, Reporter},
};
use crate::{
    MAX_REPORTED, Message,
    engine::{
        EngineConfig, Snapshot, View,
        cluster_state::ClusterState,
        gc::{leaves::Stability, stability::StabilityTracker},
        scopes::{downloads, link_view::LinkView},
        step::Step,
        transfer::transfers::Transfers,
    },
};

/// Maximum number of leaves that get a report in one step, so that messages need not wait long.
const MAX_LEAVES_PER_STEP: usize = 32;

/// The last report that a hub has sent to one leaf.
#[derive(Debug)]
struct SentReport {
    sent_ms: u64,
    /// See [`data_hash`].
    data: u128,
    /// The time of the last comparison with that hash, and our root digest then.
    compared: (u64, Root),
    has_new_data: bool,
    catching_up: bool,
    /// The value of `Reporter::pulled`.
    pulled: u64,
    /// All open polls.
    polls: Vec<(ReplicaId, u64)>,
    /// The cycle that it told of, and the stable vectors that the leaf has since.
    stability: Option<(Arc<Stability>, Snapshot)>,
}

impl SentReport {
    /// Finds out whether the data of the leaf has changed. The view of a scoped leaf takes time to
    /// compute, so that is done at most once in `period_ms`.
    fn compare_data(
        &mut self,
        step: &Step<'_>,
        cluster: &ClusterState,
        leaf: ReplicaId,
        period_ms: u64,
    ) {
        let (compared_ms, root) = self.compared;
        let now_ms = step.now.monotonic_ms;
        let is_due = !LeafId::is_scoped(leaf) || now_ms >= compared_ms + period_ms;
        if is_due && !self.has_new_data && root != step.view.root() {
            self.compared = (now_ms, step.view.root());
            self.has_new_data = self.data != data_hash(&cluster.link(step.view, leaf));
        }
    }

    /// Returns true if a new report would differ from this one in more than its polls.
    fn is_outdated(&self, is_fetching: bool, cycle: Option<&Arc<Stability>>) -> bool {
        let sent_cycle = self.stability.as_ref().map(|(cycle, _)| Arc::as_ptr(cycle));
        self.has_new_data
            || (self.catching_up && !is_fetching)
            || sent_cycle != cycle.map(Arc::as_ptr)
    }

    /// Returns the time from this report to the next. `polls` and `pulled` are the current values.
    fn pause_ms(
        &self,
        config: &EngineConfig,
        has_news: bool,
        polls: &[(ReplicaId, u64)],
        pulled: u64,
        least_ms: u64,
    ) -> u64 {
        if self.polls != polls {
            Urgency::Polled.pause_ms(config)
        } else if !has_news {
            config.refresh_period_ms
        } else if !polls.is_empty() {
            Urgency::Polled.pause_ms(config).max(least_ms)
        } else if self.pulled == pulled || !(self.has_new_data || self.catching_up) {
            Urgency::Routine.pause_ms(config)
        } else {
            Urgency::Prompt.pause_ms(config).max(least_ms)
        }
    }
}

/// The reports of a hub to its leaves.
#[derive(Debug, Default)]
pub(crate) struct LeafReports {
    /// Only leaves that are up have an entry.
    sent: BTreeMap<ReplicaId, SentReport>,
}

impl LeafReports {
    /// Sends a new report to the leaves that need one.
    pub(crate) fn send(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &Transfers,
        reporter: &mut Reporter,
        stability: &StabilityTracker,
    ) {
        let Some(us) = step
            .view
            .replica()
            .filter(|_| cluster.shards.layout().is_none())
        else {
            return;
        };
        let ours = cluster.reports.own_poll().map(|number| (us, number));
        let polls: Vec<_> = cluster
            .reports
            .open_polls()
            .chain(ours)
            .take(MAX_REPORTED)
            .collect();
        let least_ms = reporter::fleet_pause_ms(cluster);
        let now_ms = step.now.monotonic_ms;
        let mut due = Vec::new();
        for (leaf, peer) in cluster.peers.leaves() {
            let Some(sent) = self.sent.get_mut(&leaf) else {
                due.push((None, leaf));
                continue;
            };
            sent.compare_data(step, cluster, leaf, least_ms);
            let cycle = stability_for(cluster, stability, leaf);
            let has_news = sent.is_outdated(transfers.is_fetching(), cycle);
            let pause_ms = sent.pause_ms(
                &cluster.config,
                has_news,
                &polls,
                reporter.pulled(),
                least_ms,
            );
            if now_ms
                >= sent
                    .sent_ms
                    .saturating_add(pause_ms)
                    .max(peer.relay.congested_until_ms)
            {
                due.push((Some(sent.sent_ms), leaf));
            }
        }
        if due.is_empty() {
            return;
        }
        due.sort_unstable();
        let whole = Snapshot::from_view(step.view);
        let shared = reporter.issue_for_leaves(step, cluster, transfers, us, &whole);
        for (_, leaf) in due.into_iter().take(MAX_LEAVES_PER_STEP) {
            let link = cluster.link(step.view, leaf);
            let (report, current) = if link.is_scoped() {
                downloads::push_empty_ranges(step, cluster, leaf);
                let report = reporter.issue_for_scoped_leaf(step, cluster, transfers, us, leaf);
                (report, Snapshot::from_view(&link))
            } else {
                (
                    shared.clone().with_link(leaf, &whole.vectors),
                    whole.clone(),
                )
            };
            let cycle = stability_for(cluster, stability, leaf).cloned();
            let before = self.sent.remove(&leaf).and_then(|sent| sent.stability);
            let base = before.as_ref().map_or(&current, |(_, known)| known);
            let visible = link.is_scoped().then_some(&current);
            let (stable, known) = cycle
                .as_ref()
                .map(|cycle| cycle.encode(base, visible))
                .unzip();
            let sent = SentReport {
                sent_ms: now_ms,
                data: data_hash(&link),
                compared: (now_ms, step.view.root()),
                has_new_data: false,
                catching_up: report.catching_up,
                pulled: reporter.pulled(),
                polls: polls.clone(),
                stability: cycle.zip(known),
            };
            self.sent.insert(leaf, sent);
            let report = Box::new(report);
            step.send(leaf, Message::HubReport { report, stable });
        }
    }

    /// Handles a leaf that could not decode the stable vectors.
    pub(crate) fn on_stable_unknown(&mut self, leaf: ReplicaId) {
        if let Some(sent) = self.sent.get_mut(&leaf) {
            sent.stability = None;
        }
    }

    /// Forgets what a leaf was sent, so that it gets a complete report at once.
    pub(crate) fn forget(&mut self, leaf: ReplicaId) {
        self.sent.remove(&leaf);
    }
}

/// Returns a hash of all that a report says about the data. The root digest of a scoped view has no
/// unclaimed cells.
fn data_hash(link: &LinkView<'_>) -> u128 {
    let partitions = link.partitions().iter().filter(|_| link.is_scoped());
    let unclaimed = partitions.map(|id| link.partition(id).unclaimed_hash);
    unclaimed.fold(link.root().0, u128::wrapping_add)
}

/// Returns the last cycle, unless the leaf is too far behind to decode it.
fn stability_for<'a>(
    cluster: &ClusterState,
    stability: &'a StabilityTracker,
    leaf: ReplicaId,
) -> Option<&'a Arc<Stability>> {
    cluster.reports.stored(leaf)?.current_vectors()?;
    stability.published()
}
