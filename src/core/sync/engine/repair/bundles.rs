//! Finds the partitions that differ from a site with which this node exchanges only bundles.
//!
//! A delta cannot repair them, and a file cannot ask back. So each bundle has the digests of its
//! exporter. If one differs although the writes are the same, the importer puts the whole partition
//! into its next bundles, and requests it with its next tokens.
//!
//! Only the last import counts. That is enough, because both sites compare at every import.
//!
//! Sites that both keep writing to a partition cannot compare it. So after the return from an
//! eviction, such partitions travel whole twice.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{Cut, PartitionId, PartitionSet};
use serde::{Deserialize, Serialize};

use crate::engine::{Divergence, Now, View};

/// Sites begin to differ while one returns from an eviction. If both keep writing, their digests
/// can never be compared. So such partitions travel whole after this many imports: the last one of
/// the return, and the next one.
const CAUTIOUS_IMPORTS: u8 = 2;

/// The beginnings of the hashes of a partition.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct ShortSummary {
    vector_hash: [u8; 4],
    digest: [u8; 4],
}

impl ShortSummary {
    /// Returns `None` if the partition is empty, or its digest cannot be compared.
    fn new(view: &dyn View, partition: PartitionId) -> Option<Self> {
        let shorten = |hash: u128| std::array::from_fn(|index| hash.to_le_bytes()[index]);
        let state = view.partition(partition);
        (!state.is_open() && !state.vector.is_empty()).then(|| Self {
            vector_hash: shorten(state.vector_hash),
            digest: shorten(state.digest),
        })
    }
}

/// The digests of the exporter of a bundle, also of the partitions that the bundle leaves out.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BundleDigests {
    pub(crate) exporter: ReplicaId,
    summaries: BTreeMap<PartitionId, ShortSummary>,
}

impl BundleDigests {
    /// Returns the digests of this node; `None` before its first write.
    #[must_use]
    pub fn new(view: &dyn View) -> Option<Self> {
        let summary = |partition| Some((partition, ShortSummary::new(view, partition)?));
        Some(Self {
            exporter: view.replica()?,
            summaries: PartitionId::all().filter_map(summary).collect(),
        })
    }
}

/// The partitions that travel whole in the next bundles. A node saves them, because days can pass
/// between an import and the next export.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleRepairs {
    whole: PartitionSet,
    cautious_imports: u8,
}

impl BundleRepairs {
    /// Begins the comparison with the next bundle. `is_returning` is true if its exporter lists
    /// this node as evicted.
    #[must_use]
    pub const fn for_import(self, is_returning: bool) -> Self {
        Self {
            whole: PartitionSet::EMPTY,
            cautious_imports: if is_returning {
                CAUTIOUS_IMPORTS
            } else {
                self.cautious_imports.saturating_sub(1)
            },
        }
    }

    /// Removes the partitions that travel whole from the cut of a bundle token.
    #[must_use]
    pub fn base(self, mut cut: Cut) -> Cut {
        for partition in self.whole.iter() {
            cut.set(partition, VersionVector::default());
        }
        cut
    }
}

/// The partitions that differ from the last imported bundle, each with the exporter and the time of
/// the first alarm.
#[derive(Debug, Default)]
pub(crate) struct BundleAlarms(BTreeMap<PartitionId, (ReplicaId, u64)>);

impl BundleAlarms {
    /// Compares the store with an imported bundle. Returns the number of partitions that differ.
    pub(crate) fn compare(
        &mut self,
        theirs: &BundleDigests,
        repairs: &mut BundleRepairs,
        view: &dyn View,
        now: Now,
    ) -> u64 {
        let before = std::mem::take(&mut self.0);
        for (partition, summary) in &theirs.summaries {
            let ours = ShortSummary::new(view, *partition);
            match ours.filter(|ours| ours.vector_hash == summary.vector_hash) {
                Some(ours) if ours.digest != summary.digest => {
                    let alarm = before.get(partition);
                    let since_ms = alarm.map_or(now.monotonic_ms, |(_, since_ms)| *since_ms);
                    self.0.insert(*partition, (theirs.exporter, since_ms));
                    repairs.whole.insert(*partition);
                }
                None if repairs.cautious_imports > 0 => {
                    repairs.whole.insert(*partition);
                }
                Some(_) | None => {}
            }
        }
        self.0.len() as u64
    }

    pub(crate) fn divergences(&self, now: Now) -> impl Iterator<Item = Divergence> {
        self.0
            .iter()
            .map(move |(partition, (peer, since_ms))| Divergence {
                peer: *peer,
                partition: *partition,
                lasted_ms: now.monotonic_ms.saturating_sub(*since_ms),
            })
    }
}
