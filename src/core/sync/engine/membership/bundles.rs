//! Bundles as a link: what a bundle says of the members, and what follows from it.
//!
//! A bundle carries the reports that its exporter had, and the evictions that it knew. Its importer
//! cannot ask back. So it computes the evictions that both would know after an exchange of their
//! member lists, and applies the rules of [`super::evictions`] to them.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{Dot, ReplicaId, VersionVector};
use grapevine_model::{Cut, LeafId};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::evictions::{Evictions, Relation};
use crate::{
    Report, ReportKind,
    engine::{
        BundleDigests, BundleLiveness, EvictedStores, EvictionId, MAX_CLOCK_AHEAD_MS, Snapshot,
        View, cluster_state::ClusterState,
    },
};

/// A bundle has full reports of leaves until they have this many entries. The others stay short.
const MAX_EXPANDED_ENTRIES: usize = 4_000_000;

/// The knowledge that the exporter of a bundle had of the members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BundleMembership {
    /// The reports that it had before it read any data.
    pub reports: Vec<Report>,
    /// Its cut at that time. The reports omit the entries that equal it.
    pub cut: Cut,
    /// The evictions on its member list.
    pub evictions: KnownEvictions,
    /// Its digests; `None` in a backup.
    pub digests: Option<BundleDigests>,
}

impl BundleMembership {
    /// Keeps only the statements of a leaf about itself (invariant 42). For the evictions of other
    /// stores, it takes `ours`, those that the importer knows.
    pub fn restrict_to_leaf(
        &mut self,
        leaf: LeafId,
        store: Uuid,
        ours: &KnownEvictions,
        now_unix_ms: u64,
    ) {
        self.reports.retain(|report| {
            report.kind == ReportKind::Exported
                && leaf.owns(report.origin)
                && report.store == store
                && report.serial <= now_unix_ms.saturating_add(MAX_CLOCK_AHEAD_MS)
        });
        self.reports.truncate(1);
        for report in &mut self.reports {
            // A link would say that its other end is alive.
            report.links.clear();
            report.shards = None;
        }
        self.digests
            .take_if(|digests| !leaf.owns(digests.exporter) || LeafId::is_scoped_store(store));
        let records = &mut self.evictions.records;
        records.retain(|(evicted, _), _| *evicted == store);
        records.extend(
            ours.records
                .iter()
                .filter(|((evicted, _), _)| *evicted != store),
        );
    }

    /// Encodes the reports so that a node with the cut `ours` can decode them. That node may know
    /// incarnations that the reporting nodes do not. The reports name all `members`.
    #[must_use]
    pub fn into_reports(mut self, ours: &Cut, members: &BTreeSet<ReplicaId>) -> Vec<Report> {
        let mut explicit = self.cut.differing_replicas(ours);
        explicit.extend(members);
        for report in self
            .reports
            .iter_mut()
            .filter(|report| report.is_valid() && !report.is_short())
        {
            report.cut.add_explicit(&explicit, &self.cut);
        }
        self.reports
    }
}

/// The evictions on one copy of the member list.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KnownEvictions {
    /// For each evicted store and each of its evictions, the write that records it.
    pub records: BTreeMap<(Uuid, EvictionId), Dot>,
    /// The version vector of the member list.
    pub vector: VersionVector,
}

/// The way in which the importer of a bundle takes its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BundleRelation {
    /// It merges the data.
    Normal,
    /// It has returned from an eviction, but the exporter does not know that yet.
    ImporterHasReturned,
    /// It rejoins from the bundle, and then clears these evictions.
    ImporterRejoins(BTreeSet<EvictionId>),
    /// Not at all: it has to rejoin from a newer bundle, or from that of another member.
    ImporterWaits,
    /// Not at all: the exporter has to rejoin first.
    ExporterRejoins,
}

impl KnownEvictions {
    /// Returns how the store `importer`, which knows these evictions, takes a bundle of `exporter`.
    #[must_use]
    pub fn relation(&self, importer: Uuid, theirs: &Self, exporter: Uuid) -> BundleRelation {
        let mut evicted = EvictedStores::new();
        for (store, eviction) in self.uncleared(theirs).chain(theirs.uncleared(self)) {
            evicted.entry(store).or_default().insert(eviction);
        }
        let ours = evicted.get(&importer).cloned().unwrap_or_default();
        // Of two sites that evicted each other, the one with the smallest store goes first. The
        // result must not depend on which of their nodes write and read the bundles.
        let first = theirs.least_unknown(self).unwrap_or(importer)
            < self.least_unknown(theirs).unwrap_or(exporter);
        // A bundle from before the eviction may lack what was collected without the importer.
        let is_known = |eviction: &EvictionId| theirs.records.contains_key(&(importer, *eviction));
        let has_returned =
            ours.is_empty() && theirs.records.keys().any(|(store, _)| *store == importer);
        match Evictions::new(evicted).between(importer, exporter, first) {
            Relation::Normal if has_returned => BundleRelation::ImporterHasReturned,
            Relation::Normal => BundleRelation::Normal,
            Relation::WeRejoin if ours.iter().all(is_known) => {
                BundleRelation::ImporterRejoins(ours)
            }
            Relation::WeRejoin | Relation::BothRejoin => BundleRelation::ImporterWaits,
            Relation::PeerRejoins => BundleRelation::ExporterRejoins,
        }
    }

    /// Returns the evictions that `other` has too, or has not received.
    fn uncleared<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (Uuid, EvictionId)> + 'a {
        let records = self.records.iter();
        records
            .filter(|(key, dot)| other.records.contains_key(key) || !other.vector.covers(**dot))
            .map(|(key, _)| *key)
    }

    /// Returns the smallest store with an eviction that `other` has not received.
    fn least_unknown(&self, other: &Self) -> Option<Uuid> {
        let unknown = self
            .uncleared(other)
            .find(|key| !other.records.contains_key(key));
        unknown.map(|(store, _)| store)
    }
}

/// Returns the stored reports in a form that the importer of a bundle can decode.
pub(crate) fn export_reports(cluster: &ClusterState, view: &dyn View) -> Vec<Report> {
    let current = Snapshot::from_view(view);
    let mut budget = MAX_EXPANDED_ENTRIES;
    let mut reports = Vec::new();
    for stored in cluster.reports.iter() {
        let origin = stored.report.origin;
        if !cluster.reports.is_relayed(&cluster.members, view, origin)
            || stored.report.kind == ReportKind::ForLeaf
        {
            continue;
        }
        let mut report = stored.report.clone();
        // The importer has another history, so it could not decode a short report.
        if report.is_short() && Some(origin) == view.replica() {
            report.expand(
                &current.vectors,
                &cluster.members.iter().chain([origin]).collect(),
            );
            report.kind = ReportKind::Exported;
        } else if let Some(vectors) = &stored.vectors
            && report.is_short()
            && budget > 0
        {
            let pairs = current.vectors.iter().zip(vectors.iter());
            let changes = pairs.flat_map(|(ours, theirs)| ours.changes_to(theirs.vector()));
            let replicas = changes
                .map(|(replica, _)| replica)
                .chain(cluster.members.iter());
            report.expand(vectors, &replicas.collect());
            budget = budget.saturating_sub(report.cut.named_entries());
        }
        reports.push(report);
    }
    reports
}

/// Returns the members that were alive when a bundle was made. Every node of a site finds the
/// same, whichever of them imported the bundle, because the reports are relayed.
pub(crate) fn liveness(
    cluster: &ClusterState,
    view: &dyn View,
) -> BTreeMap<ReplicaId, BundleLiveness> {
    let report = |origin: &ReplicaId| cluster.reports.get(*origin);
    let reports = cluster.reports.iter().map(|stored| &stored.report);
    let mut exported: Vec<&Report> = reports
        .filter(|report| report.kind == ReportKind::Exported)
        .collect();
    exported.sort_by_key(|report| std::cmp::Reverse(report.serial));
    let mut liveness_by_bundles = BTreeMap::new();
    for exporter in exported {
        let mut reached = vec![exporter];
        while let Some(member) = reached.pop() {
            if liveness_by_bundles.contains_key(&member.origin)
                || Some(member.origin) == view.replica()
            {
                continue;
            }
            let ours = view.replica().and_then(|us| member.cut.entries(us));
            let writes = ours.into_iter().flatten().map(|(_, seq)| seq.get());
            let liveness = BundleLiveness {
                exported_unix_ms: exporter.serial,
                acknowledged: writes.fold(0, u64::saturating_add),
            };
            liveness_by_bundles.insert(member.origin, liveness);
            reached.extend(member.links.iter().filter_map(report));
        }
    }
    liveness_by_bundles
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::Seq;

    use super::{BundleRelation::*, *};

    /// Each store makes one write: it evicts `(store, by)`. `cleared` are the writers whose
    /// evictions were received and are gone.
    fn known(records: &[(u8, u8)], cleared: &[u8]) -> KnownEvictions {
        let dot = |by: u8| Dot::new(ReplicaId::from_bytes([by; 16]), Seq::new(1));
        let writers = records.iter().map(|(_, by)| by).chain(cleared);
        let record = |(store, by): &(u8, u8)| ((id(*store), eviction(*by)), dot(*by));
        KnownEvictions {
            records: records.iter().map(record).collect(),
            vector: writers.map(|by| (dot(*by).replica, dot(*by).seq)).collect(),
        }
    }

    fn id(store: u8) -> Uuid {
        Uuid::from_u128(store.into())
    }

    fn eviction(by: u8) -> EvictionId {
        EvictionId {
            by: id(by),
            mark: 0,
        }
    }

    #[test]
    fn an_evicted_store_rejoins_from_a_bundle_that_knows_of_the_eviction() {
        let unaware = known(&[], &[]);
        let aware = known(&[(2, 1)], &[]);
        let returned = known(&[], &[1]);
        assert_eq!(aware.relation(id(1), &unaware, id(2)), ExporterRejoins);
        let rejoins = ImporterRejoins(BTreeSet::from([eviction(1)]));
        assert_eq!(unaware.relation(id(2), &aware, id(1)), rejoins);
        assert_eq!(aware.relation(id(2), &unaware, id(1)), ImporterWaits);
        assert_eq!(aware.relation(id(1), &returned, id(2)), Normal);
        assert_eq!(returned.relation(id(2), &aware, id(1)), ImporterHasReturned);
        assert_eq!(returned.relation(id(2), &returned, id(1)), Normal);
    }

    #[test]
    fn of_two_sites_that_evicted_each_other_the_same_goes_first_for_all_their_nodes() {
        // Stores 1 and 4 are one site, 2 and 3 the other.
        let one = known(&[(2, 1), (3, 4)], &[]);
        let other = known(&[(1, 2), (4, 3)], &[]);
        for (ours, theirs) in [(1, 2), (1, 3), (4, 2), (4, 3)] {
            let first = one.relation(id(ours), &other, id(theirs));
            assert!(matches!(first, ImporterRejoins(_)), "{first:?}");
            assert_eq!(other.relation(id(theirs), &one, id(ours)), ExporterRejoins);
        }
    }
}
