//! Progress: how fast the backlog between this node and each member shrinks.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::PartitionSet;

use super::{Backlog, BundleLiveness, Now, PeerStatus, View, core::Engine, step::Step};

/// Sync with a reachable member counts as stalled if its backlog has not shrunk and no data has
/// moved for this long, in milliseconds. It is longer than a metered link keeps reports back.
pub const STALLED_AFTER_MS: u64 = 120_000;

impl Engine {
    /// Measures the backlog of each reachable member. Called once in each `period_ms`.
    pub(super) fn measure_progress(&mut self, step: &Step<'_>, period_ms: u64) {
        for member in self.topology.reachable().collect::<Vec<_>>() {
            let Some(backlog) = self.backlog(step.view, member) else {
                continue;
            };
            let peer = self.peers.up(member);
            let has_moved = peer.is_some_and(|peer| std::mem::take(&mut peer.has_moved));
            let progress = self.reports.progress.entry(member).or_default();
            progress.measure(backlog.total(), period_ms, has_moved);
        }
    }

    /// Returns the writes that only one of this node and `member` has. `None` before its first
    /// report.
    fn backlog(&self, view: &dyn View, member: ReplicaId) -> Option<Backlog> {
        let peer = self.peers.get(member).filter(|peer| peer.up);
        if peer.is_some_and(|peer| peer.root == Some(self.shared_root(view, member))) {
            return Some(Backlog::default());
        }
        let stored = self.reports.stored.get(&member)?;
        if let Some(vectors) = &stored.vectors {
            return Some(Backlog::new(vectors, view));
        }
        if stored.report.shards.is_some() {
            let outgoing = u64::from(!stored.report.agrees(view));
            return Some(Backlog {
                outgoing,
                incoming: 0,
            });
        }
        // Only the totals can be compared. The roots differ, so one side lacks something.
        let ours = self.reports.get(view.replica()?)?.cut.writes();
        let theirs = stored.report.cut.writes();
        Some(Backlog {
            outgoing: ours.saturating_sub(theirs).max(1),
            incoming: theirs.saturating_sub(ours),
        })
    }

    /// Returns the state of each node that was up since the start or has reported, ordered by
    /// replica id.
    #[must_use]
    pub fn peers(&self, view: &dyn View, now: Now) -> Vec<PeerStatus> {
        let mut known: Vec<_> = self.peers.all().collect();
        known.extend(self.reports.stored.keys());
        known.sort_unstable();
        known.dedup();
        known.retain(|replica| Some(*replica) != view.replica());
        let liveness_by_bundles = self.liveness_by_bundles(view);
        let disputed = self.disputed(view);
        let status = |replica| {
            let mut status = self.status(view, now, replica);
            let present = self
                .reported_status(replica)
                .map_or(PartitionSet::EMPTY, |status| status.present);
            status.replicas_agree = disputed.intersection(present).is_empty();
            // A connection shows more than an older bundle.
            let is_newer = |liveness: &BundleLiveness| {
                let age_ms = now.unix_ms.saturating_sub(liveness.exported_unix_ms);
                status
                    .last_heard_ms
                    .is_none_or(|heard_ms| age_ms < heard_ms)
            };
            status.bundle = liveness_by_bundles.get(&replica).copied().filter(is_newer);
            status
        };
        known.into_iter().map(status).collect()
    }

    /// Returns the nodes to which links lead. It is much cheaper than [`Self::peers`].
    pub fn reachable(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.topology.reachable()
    }

    fn status(&self, view: &dyn View, now: Now, replica: ReplicaId) -> PeerStatus {
        let peer = self.peers.get(replica);
        let connected = peer.filter(|peer| peer.up);
        let report = self.reports.get(replica);
        let root = connected.and_then(|peer| peer.root);
        let relays = self.topology.relays(replica);
        let backlog = self.backlog(view, replica);
        let progress = self.reports.progress.get(&replica);
        let active = progress.filter(|_| relays.is_some());
        let polls_seen = report.iter().flat_map(|report| &report.polls_seen);
        let mut our_polls = polls_seen.filter(|(origin, _)| Some(*origin) == view.replica());
        let away_ms = self.away_since(replica);
        PeerStatus {
            replica,
            up: connected.is_some(),
            agrees: match root {
                Some(root) => root == self.shared_root(view, replica),
                None => report.is_some_and(|report| report.agrees(view)),
            },
            replicas_agree: true,
            poll_seen: our_polls.next().map(|(_, number)| *number),
            has_compared: connected.is_some_and(|peer| peer.has_compared),
            backlog,
            remaining_ms: active
                .zip(backlog)
                .and_then(|(progress, left)| progress.remaining_ms(left.total())),
            is_stalled: active.is_some_and(|progress| progress.idle_ms >= STALLED_AFTER_MS),
            pending: connected.map_or(0, super::peer::Peer::transfers),
            last_heard_ms: match relays {
                Some(_) => Some(0),
                None => away_ms.map(|since_ms| now.monotonic_ms.saturating_sub(since_ms)),
            },
            relays,
            reported_unix_ms: report.map(|report| report.serial),
            bundle: None,
        }
    }

    /// Returns when a member was last reachable. `None` if it is now, or never was since the start
    /// of this node.
    pub(super) fn away_since(&self, member: ReplicaId) -> Option<u64> {
        let connected_ms = self.peers.get(member).map(|peer| peer.last_heard_ms);
        let progress = self.reports.progress.get(&member);
        let since_ms = connected_ms.max(progress.map(|progress| progress.reachable_ms));
        since_ms.filter(|_| !self.topology.is_reachable(member))
    }
}
