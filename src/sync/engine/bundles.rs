//! Bundles as a link: what a bundle says of the members, and what follows from it.
//!
//! A bundle carries the reports that its writer had, and the evictions that it knew. Its reader
//! cannot ask back. So it computes the evictions that both would know after an exchange of their
//! member lists, and applies the rules of [`super::evictions`] to them.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::{Dot, ReplicaId, VersionVector};
use grapevine_model::Cut;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Engine, EvictedStores, EvictionId, View,
    evictions::{Evictions, Relation},
};
use crate::Report;

/// The knowledge that the writer of a bundle had of the members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BundleMembership {
    /// The reports that it had before it read any data.
    pub reports: Vec<Report>,
    /// Its writes at that time. The reports leave out what they have in common with them.
    pub cut: Cut,
    /// The evictions on its member list.
    pub evictions: KnownEvictions,
}

impl BundleMembership {
    /// Returns the reports in a form that a node with the writes `ours` can decode, although it has
    /// incarnations of which their origins have not heard. They name all `members`.
    #[must_use]
    pub fn into_reports(mut self, ours: &Cut, members: &BTreeSet<ReplicaId>) -> Vec<Report> {
        let mut named = self.cut.differing_replicas(ours);
        named.extend(members);
        for report in self.reports.iter_mut().filter(|report| report.is_valid()) {
            report.cut.name(&named, &self.cut);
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

/// How the reader of a bundle takes its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BundleRelation {
    /// It merges the data.
    Normal,
    /// It rejoins from the bundle, and then clears these evictions.
    ReaderRejoins(BTreeSet<EvictionId>),
    /// Not at all: it has to rejoin from a newer bundle, or from that of another member.
    ReaderWaits,
    /// Not at all: the writer has to rejoin first.
    WriterRejoins,
}

impl KnownEvictions {
    /// Returns how the store `reader`, which knows these evictions, takes a bundle of `writer`.
    #[must_use]
    pub fn relation(&self, reader: Uuid, theirs: &Self, writer: Uuid) -> BundleRelation {
        let mut evicted = EvictedStores::new();
        for (store, eviction) in self.uncleared(theirs).chain(theirs.uncleared(self)) {
            evicted.entry(store).or_default().insert(eviction);
        }
        let ours = evicted.get(&reader).cloned().unwrap_or_default();
        // Of two sites that evicted each other, the one with the smallest store goes first. The
        // result must not depend on which of their nodes write and read the bundles.
        let first = theirs.least_unknown(self).unwrap_or(reader)
            < self.least_unknown(theirs).unwrap_or(writer);
        // A bundle from before the eviction may lack what was collected without the reader.
        let is_known = |eviction: &EvictionId| theirs.records.contains_key(&(reader, *eviction));
        match Evictions::new(evicted).between(reader, writer, first) {
            Relation::Normal => BundleRelation::Normal,
            Relation::WeRejoin if ours.iter().all(is_known) => BundleRelation::ReaderRejoins(ours),
            Relation::WeRejoin | Relation::BothRejoin => BundleRelation::ReaderWaits,
            Relation::PeerRejoins => BundleRelation::WriterRejoins,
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

/// The state of a member according to bundles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BundleSighting {
    /// When the newest bundle was made whose writer was this member, or could reach it
    /// (milliseconds since 1970-01-01T00:00:00Z, by the clock of the writer).
    pub exported_unix_ms: u64,
    /// How many writes of our incarnation the member had, by its last report.
    pub acknowledged: u64,
}

impl Engine {
    /// Returns the members that were alive when a bundle was made. Every node of a site finds the
    /// same, whichever of them imported the bundle, because the reports are relayed.
    pub(super) fn sightings(&self, view: &dyn View) -> BTreeMap<ReplicaId, BundleSighting> {
        let report = |origin: &ReplicaId| Some(&self.reports.stored.get(origin)?.report);
        let reports = self.reports.stored.values().map(|stored| &stored.report);
        let mut exported: Vec<&Report> = reports.filter(|report| report.exported).collect();
        exported.sort_by_key(|report| std::cmp::Reverse(report.serial));
        let mut sightings = BTreeMap::new();
        for writer in exported {
            let mut reached = vec![writer];
            while let Some(member) = reached.pop() {
                if sightings.contains_key(&member.origin) || Some(member.origin) == view.replica() {
                    continue;
                }
                let ours = view.replica().and_then(|us| member.cut.entries(us));
                let writes = ours.into_iter().flatten().map(|(_, seq)| seq.get());
                let sighting = BundleSighting {
                    exported_unix_ms: writer.serial,
                    acknowledged: writes.fold(0, u64::saturating_add),
                };
                sightings.insert(member.origin, sighting);
                reached.extend(member.links.iter().filter_map(report));
            }
        }
        sightings
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::Seq;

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
        let (unaware, aware, returned) = (known(&[], &[]), known(&[(2, 1)], &[]), known(&[], &[1]));
        assert_eq!(aware.relation(id(1), &unaware, id(2)), WriterRejoins);
        let rejoins = ReaderRejoins(BTreeSet::from([eviction(1)]));
        assert_eq!(unaware.relation(id(2), &aware, id(1)), rejoins);
        assert_eq!(aware.relation(id(2), &unaware, id(1)), ReaderWaits);
        assert_eq!(aware.relation(id(1), &returned, id(2)), Normal);
        assert_eq!(returned.relation(id(2), &aware, id(1)), Normal);
    }

    #[test]
    fn of_two_sites_that_evicted_each_other_the_same_goes_first_for_all_their_nodes() {
        // Stores 1 and 4 are one site, 2 and 3 the other.
        let (one, other) = (known(&[(2, 1), (3, 4)], &[]), known(&[(1, 2), (4, 3)], &[]));
        for (ours, theirs) in [(1, 2), (1, 3), (4, 2), (4, 3)] {
            let first = one.relation(id(ours), &other, id(theirs));
            assert!(matches!(first, ReaderRejoins(_)), "{first:?}");
            assert_eq!(other.relation(id(theirs), &one, id(ours)), WriterRejoins);
        }
    }
}
