//! The census: counts the entities of each collection and their bytes, in the background.
//!
//! The numbers are not updated with each write, and a scrape does not read the store. A round reads
//! all rows, page by page, and pauses after each page for many times as long as the page took. So
//! the numbers are as old as the last round.
//!
//! Invariant: the census uses a small part of one core ([`REST_FACTOR`]), however much data there
//! is.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use grapevine_model::{Collection, EntityId, PARTITIONS, PartitionId};
use grapevine_store::{
    CensusPage, EntityCounts, Store, StoreError, Table, count_entities, indexed,
};
use grapevine_util::clock::WallClock;
use tokio::{task::spawn_blocking, time::sleep};

use super::worker::Worker;

/// The pause before each round but the first.
const ROUND_PERIOD: Duration = Duration::from_secs(20);
/// The pause before the first round.
const FIRST_AFTER: Duration = Duration::from_millis(500);
/// How many entities are read from one snapshot.
const PAGE_ENTITIES: usize = 2_000;
/// After each page, the census pauses for this many times as long as the page took.
const REST_FACTOR: u32 = 20;

/// The result of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CensusTotals {
    pub(super) stats: BTreeMap<Collection, EntityCounts>,
    /// The bytes of the rows of each partition.
    pub(super) partition_bytes: Vec<u64>,
    /// Contacts with a conflict in at least one field.
    pub(super) conflicting: u64,
    /// The end of the round, in milliseconds since 1970-01-01T00:00:00Z.
    pub(super) unix_ms: u64,
}

/// The result of the last round, shared with its readers. `None` until the first round ends.
pub(super) type LastCensus = Arc<Mutex<Option<CensusTotals>>>;

/// The counting task.
pub(super) struct Census {
    pub(super) store: Store,
    pub(super) clock: Arc<dyn WallClock>,
    pub(super) last: LastCensus,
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
        for partition in PartitionId::all() {
            if self.store.snapshot().state().present().contains(partition) {
                self.count(partition, &mut totals).await?;
            }
        }
        totals.unix_ms = self.clock.unix_ms();
        *self.last.lock().expect("no holder panics") = Some(totals);
        Ok(())
    }
}

impl Census {
    async fn count(
        &self,
        partition: PartitionId,
        totals: &mut CensusTotals,
    ) -> Result<(), StoreError> {
        let mut after: Option<EntityId> = None;
        loop {
            let cursor = after.take();
            let page = self.page(move |store| {
                let snapshot = store.snapshot();
                count_entities(&*snapshot, partition, cursor.as_ref(), PAGE_ENTITIES)
            });
            let CensusPage { counts, next } = page.await?;
            for (collection, counts) in counts {
                totals.partition_bytes[partition.index()] += counts.bytes;
                *totals.stats.entry(collection).or_default() += counts;
            }
            after = next;
            if after.is_none() {
                break;
            }
        }
        loop {
            let cursor = after.take();
            let page = self.page(move |store| {
                let (snapshot, cursor) = (store.snapshot(), cursor.as_ref());
                indexed(
                    &*snapshot,
                    Table::Conflicts,
                    partition,
                    cursor,
                    PAGE_ENTITIES,
                )
            });
            let ids = page.await?;
            let contacts = ids
                .iter()
                .filter(|id| id.collection() == Collection::Contacts);
            totals.conflicting += contacts.count() as u64;
            if ids.len() < PAGE_ENTITIES {
                return Ok(());
            }
            after = ids.into_iter().last();
        }
    }

    /// Reads one page, then pauses.
    async fn page<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let store = self.store.clone();
        let timed = move || {
            let began = Instant::now();
            (read(&store), began.elapsed())
        };
        let (page, took) = spawn_blocking(timed)
            .await
            .unwrap_or((Err(StoreError::Closed), Duration::ZERO));
        sleep(took * REST_FACTOR).await;
        page
    }
}
