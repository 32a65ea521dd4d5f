//! The census: counts the entities of each collection and their bytes, in the background.
//!
//! The numbers are not updated with each write, and a scrape does not read the store. A round reads
//! the rows of the partitions that have changed, page by page, and pauses after each page for many
//! times as long as the page took. So the numbers are as old as the last round.
//!
//! Invariant: the census uses a small part of one core ([`REST_FACTOR`]), however much data there
//! is.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use grapevine_model::{Collection, EntityId, PARTITIONS, PartitionId, PartitionState};
use grapevine_store::{
    CensusPage, EntityCounts, Snapshot, StoreError, Table, count_entities, indexed,
};
use tokio::time::sleep;

use crate::{
    context::NodeContext,
    features::contact_has_conflicts,
    workers::worker::{Worker, blocking},
};

/// The pause before each round but the first.
const ROUND_PERIOD: Duration = Duration::from_secs(20);
/// The pause before the first round.
const FIRST_AFTER: Duration = Duration::from_millis(500);
/// How many entities are read from one snapshot.
const PAGE_ENTITIES: usize = 2_000;
/// After each page, the census pauses for this many times as long as the page took.
const REST_FACTOR: u32 = 50;

/// The result of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CensusTotals {
    pub(crate) stats: BTreeMap<Collection, EntityCounts>,
    /// The bytes of the rows of each partition.
    pub(crate) partition_bytes: Vec<u64>,
    /// Contacts with a conflict in at least one field.
    pub(crate) conflicting: u64,
    /// The end of the round, in milliseconds since 1970-01-01T00:00:00Z.
    pub(crate) unix_ms: u64,
}

/// The result of the last round, shared with its readers. `None` until the first round ends.
pub(crate) type LastCensus = Arc<Mutex<Option<CensusTotals>>>;

/// The counting task.
pub(crate) struct Census {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) last: LastCensus,
    pub(crate) partitions: tokio::sync::Mutex<BTreeMap<PartitionId, PartitionCensus>>,
}

/// The counts of one partition.
#[derive(Default)]
pub(crate) struct PartitionCensus {
    /// The state of the partition before they were counted.
    state: Arc<PartitionState>,
    stats: BTreeMap<Collection, EntityCounts>,
    conflicting: u64,
}

impl Worker for Census {
    fn period(&self) -> Duration {
        let first = self.last.lock().expect("no holder panics").is_none();
        if first { FIRST_AFTER } else { ROUND_PERIOD }
    }

    fn failure(&self) -> &'static str {
        "cannot count the entities"
    }

    async fn round(&self) -> Result<(), StoreError> {
        let mut totals = CensusTotals {
            partition_bytes: vec![0; PARTITIONS],
            ..CensusTotals::default()
        };
        let mut partitions = self.partitions.lock().await;
        let state = self.node.store.snapshot().state().clone();
        for partition in state.present().iter() {
            let census = partitions.entry(partition).or_default();
            let state = state.partition(partition);
            if census.state != *state {
                *census = self.count(partition).await?;
                census.state = Arc::clone(state);
            }
            totals.conflicting += census.conflicting;
            for (collection, counts) in &census.stats {
                totals.partition_bytes[partition.index()] += counts.bytes;
                *totals.stats.entry(*collection).or_default() += *counts;
            }
        }
        totals.unix_ms = self.node.clock.unix_ms();
        *self.last.lock().expect("no holder panics") = Some(totals);
        Ok(())
    }
}

impl Census {
    async fn count(&self, partition: PartitionId) -> Result<PartitionCensus, StoreError> {
        let mut totals = PartitionCensus::default();
        let mut after: Option<EntityId> = None;
        loop {
            let page = self
                .page(move |rows| count_entities(rows, partition, after.as_ref(), PAGE_ENTITIES));
            let CensusPage { counts, next } = page.await?;
            for (collection, counts) in counts {
                *totals.stats.entry(collection).or_default() += counts;
            }
            after = next;
            if after.is_none() {
                break;
            }
        }
        loop {
            let page = self.page(move |rows| {
                let cursor = after.as_ref();
                let ids = indexed(rows, Table::Conflicts, partition, cursor, PAGE_ENTITIES)?;
                let contacts = ids
                    .iter()
                    .filter(|id| id.collection() == Collection::Contacts);
                // A damaged contact must not stop the census.
                let entities = contacts.filter_map(|id| rows.entity(id).ok().flatten());
                let conflicting = entities.filter(contact_has_conflicts).count();
                Ok((ids, conflicting))
            });
            let (ids, conflicting) = page.await?;
            totals.conflicting += conflicting as u64;
            if ids.len() < PAGE_ENTITIES {
                return Ok(totals);
            }
            after = ids.into_iter().last();
        }
    }

    /// Reads one page, then pauses.
    async fn page<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Snapshot) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let store = self.node.store.clone();
        let timed = move || {
            let began = Instant::now();
            Ok((read(&store.snapshot()), began.elapsed()))
        };
        let (page, took) = blocking(timed).await?;
        sleep(took * REST_FACTOR).await;
        page
    }
}
