//! Garbage collection at a leaf: its hub tells it which writes are causally stable.
//!
//! The hub finds them from the reports of all members (`gc`), and sends them with a later report of
//! its own. A leaf collects by them under two conditions:
//!
//! - **It has all that the hub's report shows.** The hub covered the report of every member, so the
//!   leaf then covers them too (invariant 8).
//! - **It has the member list that the hub used.** So it knows of no member for which the hub has
//!   not waited, and it refuses the same evicted stores.
//!
//! The stable vectors are sent as their difference from the last ones, and at first from the report.
//! A leaf that cannot decode them says so, and the hub begins again.

use std::sync::Arc;

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{PartitionId, PartitionState};

use crate::{
    CompactCut, Message, ReportKind, StableCut,
    engine::{
        BlockCause, Engine, KnownVector, Snapshot, View,
        state::leaves::{Hub, Stability},
        step::Step,
    },
    report::MAX_BLOCKERS,
};

impl Stability {
    /// Encodes it for a leaf that has `base`. Also returns the vectors that the leaf has then.
    pub(crate) fn encode(&self, base: &Snapshot) -> (StableCut, Snapshot) {
        let vectors = PartitionId::all().map(|id| {
            let source = if self.blocked.contains(id) {
                base
            } else {
                &self.stable
            };
            source.vectors[id.index()].clone()
        });
        let known = Snapshot::new(vectors.collect());
        let encoded = StableCut {
            cut: CompactCut::difference(base, &known, self.blocked.iter().collect()),
            member_list: self.member_list,
            blockers: self.blockers.clone(),
        };
        (encoded, known)
    }

    fn is_same(&self, other: &Self) -> bool {
        let mut pairs = self.stable.vectors.iter().zip(other.stable.vectors.iter());
        (self.blocked, self.member_list) == (other.blocked, other.member_list)
            && self.blockers == other.blockers
            && pairs.all(|(one, other)| one.hash() == other.hash())
    }
}

impl Engine {
    /// Keeps the result of a cycle for our leaves. `at_start` are the partitions when it began.
    pub(crate) fn publish_stability(&mut self, at_start: &[Arc<PartitionState>]) {
        let blocked = std::mem::take(&mut self.gc.blocked_partitions);
        let before = self.gc.stability.take();
        if self.peers.leaves().next().is_none() {
            return;
        }
        let nothing = VersionVector::default();
        let vectors = PartitionId::all().zip(at_start).map(|(id, state)| {
            let ours = KnownVector::Ours(Arc::clone(state));
            let base = before
                .as_ref()
                .map_or(&ours, |old| &old.stable.vectors[id.index()]);
            let stable = self.gc.stable.get(&id).unwrap_or(&nothing);
            base.with_vector(stable)
        });
        let mut blockers: Vec<_> = self.gc.blocked.iter().collect();
        blockers.sort_by_key(|(_, (_, since_ms))| *since_ms);
        let blockers = blockers
            .into_iter()
            .map(|(member, (why, _))| (*member, *why));
        let new = Stability {
            stable: Snapshot::new(vectors.collect()),
            blocked,
            member_list: at_start[PartitionId::member_list().index()].vector_hash,
            blockers: blockers.take(MAX_BLOCKERS).collect(),
        };
        let unchanged = before.filter(|before| before.is_same(&new));
        self.gc.stability = Some(unchanged.unwrap_or_else(|| Arc::new(new)));
    }

    /// Takes the stable vectors that came with the newest report of our hub.
    pub(crate) fn receive_stability(
        &mut self,
        step: &mut Step<'_>,
        replica: ReplicaId,
        encoded: Option<StableCut>,
    ) {
        let before = self.gc.hub.take().and_then(|hub| hub.stability);
        let stability = encoded.and_then(|encoded| {
            let difference = encoded.cut.as_difference(&[]);
            let stable = before.and_then(|before| difference.apply(&before.stable));
            let stable = stable.or_else(|| {
                let reported = self.reports.stored.get(&replica)?.vectors.clone()?;
                difference.apply(&Snapshot::new(reported))
            });
            if stable.is_none() {
                step.send(replica, Message::StableUnknown);
            }
            Some(Stability {
                stable: stable?,
                blocked: encoded.cut.open().iter().copied().collect(),
                member_list: encoded.member_list,
                blockers: encoded.blockers,
            })
        });
        self.gc.hub = Some(Hub { replica, stability });
    }

    /// Handles a leaf that could not decode the stable vectors.
    pub(crate) fn on_stable_unknown(&mut self, leaf: ReplicaId) {
        if let Some(sent) = self
            .peers
            .up(leaf)
            .and_then(|peer| peer.relay.hub_report.as_mut())
        {
            sent.stability = None;
        }
    }

    /// Returns true if a hub decides what this node collects. A leaf that has never had a link, or
    /// has had a bundle since, uses the reports in its bundles.
    pub(crate) fn follows_hub(&self) -> bool {
        let report = self
            .gc
            .hub
            .as_ref()
            .and_then(|hub| self.reports.get(hub.replica));
        report.is_some_and(|report| report.kind == ReportKind::ForLeaf)
    }

    /// Returns the writes of a partition that our hub has found stable, if this node may rely on it.
    pub(crate) fn stable_by_hub(
        &mut self,
        view: &dyn View,
        partition: PartitionId,
    ) -> Option<VersionVector> {
        let rules = self.config.rules;
        let hub = self.gc.hub.as_ref()?;
        if !self.peers.is_up(hub.replica) {
            self.gc.found.insert(hub.replica, BlockCause::Silent);
        }
        let stability = hub.stability.as_ref()?;
        self.gc.found.extend(stability.blockers.iter().copied());
        let reported = self.reports.stored.get(&hub.replica)?.current_vectors()?;
        let ours = view.partition(partition);
        if rules.covers_hub && !ours.vector.includes(reported[partition.index()].vector()) {
            self.gc
                .found
                .entry(hub.replica)
                .or_insert(BlockCause::Ahead);
            return None;
        }
        let member_list = view.summary(PartitionId::member_list()).vector_hash;
        let has_same_members = member_list == stability.member_list || !rules.compares_members;
        (has_same_members && !stability.blocked.contains(partition))
            .then(|| stability.stable.vectors[partition.index()].vector().clone())
    }
}
