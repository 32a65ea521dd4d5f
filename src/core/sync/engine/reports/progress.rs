//! Progress: how fast the backlog between this node and each member shrinks.
//!
//! In a busy cluster, every report lacks the newest writes. So a member is *behind* only if it lacks
//! an old one. This node marks its writes, and sets a new mark when the member has reported them.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::PartitionSet;

use crate::engine::{
    Backlog, BundleLiveness, Engine, KnownVector, Now, PeerStatus, Snapshot, View,
    peers::peer::Peer, state::progress::WriteMark, step::Step,
};

/// Sync with a reachable member counts as stalled if its backlog has not shrunk and no data has
/// moved for this long, in milliseconds. It is longer than a metered link keeps reports back.
pub const STALLED_AFTER_MS: u64 = 120_000;

impl Engine {
    /// Measures the backlog of each reachable member. Called once in each `period_ms`.
    pub(crate) fn measure_progress(&mut self, step: &Step<'_>, period_ms: u64) {
        let mut mark = None;
        for (member, progress) in &mut self.reports.progress {
            progress
                .awaited
                .take_if(|_| !self.topology.is_reachable(*member));
        }
        for member in self.topology.reachable().collect::<Vec<_>>() {
            let Some(backlog) = self.backlog(step.view, member) else {
                continue;
            };
            let peer = self.peers.up(member);
            let has_moved = peer.is_some_and(|peer| std::mem::take(&mut peer.has_moved));
            let progress = self.reports.progress.get(&member);
            let awaited = progress.and_then(|progress| progress.awaited.as_ref());
            let has_arrived = awaited.is_some_and(|awaited| self.has_reported(member, awaited));
            let keeps_up = has_arrived && backlog.incoming == 0;
            let progress = self.reports.progress.entry(member).or_default();
            progress.measure(backlog.total(), period_ms, has_moved || keeps_up);
            if backlog.outgoing == 0 {
                progress.awaited = None;
            } else if has_arrived || progress.awaited.is_none() {
                let mark = mark.get_or_insert_with(|| WriteMark {
                    snapshot: Snapshot::from_view(step.view),
                    monotonic_ms: step.now.monotonic_ms,
                });
                progress.awaited = Some(mark.clone());
            }
        }
    }

    /// Returns true if the newest report of `member` covers the marked writes.
    fn has_reported(&self, member: ReplicaId, mark: &WriteMark) -> bool {
        let Some(stored) = self.reports.stored.get(&member) else {
            return false;
        };
        stored.vectors.as_ref().is_some_and(|vectors| {
            // This node has had the entries that the report omits, so their sum is enough.
            if stored.report.kind.is_short() {
                return stored.report.difference().backlog(&mark.snapshot).outgoing == 0;
            }
            vectors
                .iter()
                .zip(mark.snapshot.vectors.iter())
                .all(|(theirs, ours)| {
                    matches!(theirs, KnownVector::Unshared)
                        || theirs.hash() == ours.hash()
                        || theirs.vector().includes(ours.vector())
                })
        })
    }

    /// Returns the time within which a healthy member reports a write, in milliseconds. A metered
    /// link keeps reports back, and the nodes of a large cluster report less often.
    fn behind_after_ms(&self) -> u64 {
        let members = self.gc.members.as_ref().map_or(0, |members| members.len()) as u64;
        STALLED_AFTER_MS + self.config.report_period_ms.saturating_mul(members) / 2
    }

    /// Returns the writes that only one of this node and `member` has. `None` before its first
    /// report.
    fn backlog(&self, view: &dyn View, member: ReplicaId) -> Option<Backlog> {
        let peer = self.peers.get(member).filter(|peer| peer.up);
        if peer.is_some_and(|peer| peer.root == Some(self.shared_root(view, member))) {
            return Some(Backlog::default());
        }
        let stored = self.reports.stored.get(&member)?;
        if stored.report.shards.is_none() && stored.report.agrees(view) {
            return Some(Backlog::default());
        }
        if stored.report.kind.is_short() {
            return Some(self.short_backlog(view, stored));
        }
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

    /// Returns true if the reports of both nodes name a link between them.
    #[must_use]
    pub fn are_linked(&self, one: ReplicaId, other: ReplicaId) -> bool {
        self.topology.are_linked(one, other)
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
        let awaited = active.and_then(|progress| progress.awaited.as_ref());
        let overdue = awaited.filter(|awaited| {
            awaited.age_ms(now) >= self.behind_after_ms()
                && backlog.is_some_and(|backlog| backlog.outgoing > 0)
                && !self.has_reported(replica, awaited)
        });
        let away_ms = self.away_since(replica);
        PeerStatus {
            replica,
            up: connected.is_some(),
            agrees: match root {
                Some(root) => root == self.shared_root(view, replica),
                None => report.is_some_and(|report| report.agrees(view)),
            },
            replicas_agree: true,
            behind_ms: overdue.map(|awaited| awaited.age_ms(now)),
            has_compared: connected.is_some_and(|peer| peer.has_compared),
            backlog,
            remaining_ms: active
                .zip(backlog)
                .and_then(|(progress, left)| progress.remaining_ms(left.total())),
            is_stalled: active.is_some_and(|progress| progress.idle_ms >= STALLED_AFTER_MS),
            pending: connected.map_or(0, Peer::transfers),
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
    pub(crate) fn away_since(&self, member: ReplicaId) -> Option<u64> {
        let connected_ms = self.peers.get(member).map(|peer| peer.last_heard_ms);
        let progress = self.reports.progress.get(&member);
        let since_ms = connected_ms.max(progress.map(|progress| progress.reachable_ms));
        since_ms.filter(|_| !self.topology.is_reachable(member))
    }
}
