//! Reports between a hub and its leaves.
//!
//! A leaf gets no report but that of its hub. Both are *short*: they name the writes of the two
//! ends of the link, and the entries that have just changed (`history`). The hub relays the
//! report of a leaf to the other hubs. It passes their polls on, and tells what is causally stable
//! (`gc::stability`).
//!
//! Invariant: neither the size nor the number of these reports depends on the number of members.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::Root;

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
    root: Root,
    catching_up: bool,
    /// The value of `Reporter::pulled`.
    pulled: u64,
    /// All open polls.
    polls: Vec<(ReplicaId, u64)>,
    /// The cycle that it told of, and the stable vectors that the leaf has since.
    stability: Option<(Arc<Stability>, Snapshot)>,
}

impl SentReport {
    /// Returns true if a new report would differ from this one in more than its polls.
    fn is_outdated(
        &self,
        view: &dyn View,
        is_fetching: bool,
        cycle: Option<&Arc<Stability>>,
    ) -> bool {
        let sent_cycle = self.stability.as_ref().map(|(cycle, _)| Arc::as_ptr(cycle));
        self.root != view.root()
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
        } else if self.pulled == pulled {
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
        cluster: &ClusterState,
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
        let mut due = Vec::new();
        for (leaf, peer) in cluster.peers.leaves() {
            let sent = self.sent.get(&leaf);
            let is_due = sent.is_none_or(|sent| {
                let has_news = sent.is_outdated(
                    step.view,
                    transfers.is_fetching(),
                    stability_for(cluster, stability, leaf),
                );
                let pause_ms = sent.pause_ms(
                    &cluster.config,
                    has_news,
                    &polls,
                    reporter.pulled(),
                    least_ms,
                );
                let due_ms = sent.sent_ms.saturating_add(pause_ms);
                step.now.monotonic_ms >= due_ms.max(peer.relay.congested_until_ms)
            });
            if is_due {
                due.push((sent.map(|sent| sent.sent_ms), leaf));
            }
        }
        if due.is_empty() {
            return;
        }
        due.sort_unstable();
        let current = Snapshot::from_view(step.view);
        let shared = reporter.issue_for_leaves(step, cluster, transfers, us, &current);
        for (_, leaf) in due.into_iter().take(MAX_LEAVES_PER_STEP) {
            let cycle = stability_for(cluster, stability, leaf).cloned();
            let before = self.sent.remove(&leaf).and_then(|sent| sent.stability);
            let base = before.as_ref().map_or(&current, |(_, known)| known);
            let (stable, known) = cycle.as_ref().map(|cycle| cycle.encode(base)).unzip();
            let sent = SentReport {
                sent_ms: step.now.monotonic_ms,
                root: shared.root,
                catching_up: shared.catching_up,
                pulled: reporter.pulled(),
                polls: polls.clone(),
                stability: cycle.zip(known),
            };
            self.sent.insert(leaf, sent);
            let report = Box::new(shared.clone().with_link(leaf, &current.vectors));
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

/// Returns the last cycle, unless the leaf is too far behind to decode it.
fn stability_for<'a>(
    cluster: &ClusterState,
    stability: &'a StabilityTracker,
    leaf: ReplicaId,
) -> Option<&'a Arc<Stability>> {
    cluster.reports.stored(leaf)?.current_vectors()?;
    stability.published()
}
