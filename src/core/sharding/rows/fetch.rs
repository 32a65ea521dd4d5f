//! The call `Rows`: a replica returns single rows, and pages of sorted sources.

use std::ops::ControlFlow;

use bytes::Bytes;
use grapevine_cluster::calls::{Call, Handler};
use grapevine_crdt::raw::Entity;
use grapevine_data::ServiceError;
use grapevine_model::{EntityId, PartitionId, PartitionSet, Partitioning, StoreHooks};
use grapevine_requests::ServiceCall;
use grapevine_store::{
    Listing, RequiredWrites, Rows, Snapshot, StoreError, Table, break_on_error, list_families,
    require_intact, require_intact_range, require_intact_row, run_blocking,
};
use grapevine_util::codec;

use super::query::{RowPage, RowPages, RowQuery, RowSource, RowsCall, inverted, restored};
use crate::ReadServer;

/// A page ends after the row with which it reaches this size.
const MAX_PAGE_BYTES: usize = 1_024 * 1_024;
/// A response ends after the page with which it reaches this size.
const MAX_RESPONSE_BYTES: usize = 4 * 1_024 * 1_024;
/// A page ends after this many rows of partitions that the call does not name.
const MAX_SKIPPED_ROWS: usize = 50_000;
/// A call for at most this many single rows runs without a thread of its own.
const MAX_INLINE_ROWS: usize = 4;

impl Call for RowsCall {
    const NAME: &'static str = "rows";
    type Response = RowPages;
    type Error = ServiceError;
}

impl ServiceCall for RowsCall {
    fn required_writes(&mut self) -> Vec<&mut RequiredWrites> {
        vec![&mut self.needs]
    }
}

impl Handler<RowsCall> for ReadServer {
    async fn handle(&self, call: RowsCall) -> Result<RowPages, ServiceError> {
        let owner = self.clients.admit_owner();
        self.wait_for_required(&owner, call.partitions, &call.needs)
            .await?;
        let hooks = self.local.store.hooks();
        let is_get = |query: &RowQuery| matches!(query, RowQuery::Get(..));
        if call.queries.len() <= MAX_INLINE_ROWS && call.queries.iter().all(is_get) {
            return Ok(call.read(&self.local.store.snapshot(), hooks)?);
        }
        let permit = self.row_reads.clone().acquire_owned().await;
        let snapshot = self.local.store.snapshot();
        let pages = run_blocking(move || {
            let _permit = permit;
            call.read(&snapshot, hooks)
        });
        Ok(pages.await.map_err(ServiceError::internal)??)
    }
}

impl RowsCall {
    fn read(
        &self,
        snapshot: &Snapshot,
        hooks: &'static StoreHooks,
    ) -> Result<RowPages, StoreError> {
        snapshot.require(self.partitions)?;
        let intact = self.skips_damaged.then(|| snapshot.without_damaged());
        let snapshot = intact.as_ref().unwrap_or(snapshot);
        let mut pages = Vec::new();
        let mut bytes = 0;
        for query in &self.queries {
            if bytes >= MAX_RESPONSE_BYTES {
                break;
            }
            let mut page = RowPageBuilder::new(hooks, self.partitions, query);
            match query {
                RowQuery::Get(table, key) => {
                    require_intact_row(snapshot, key)?;
                    if let Some(value) = snapshot.get(*table, key)? {
                        page.bytes = value.len();
                        page.page.rows.push((Bytes::new(), value));
                    }
                }
                RowQuery::Scan {
                    source, from, to, ..
                } => page.scan(snapshot, source, (from, to))?,
            }
            bytes += page.bytes;
            pages.push(page.page);
        }
        Ok(RowPages(pages))
    }
}

/// Fills a page with the rows of some partitions.
struct RowPageBuilder {
    hooks: &'static StoreHooks,
    partitions: PartitionSet,
    limit: usize,
    page: RowPage,
    bytes: usize,
    skipped: usize,
}

impl RowPageBuilder {
    fn new(hooks: &'static StoreHooks, partitions: PartitionSet, query: &RowQuery) -> Self {
        Self {
            hooks,
            partitions,
            limit: match query {
                RowQuery::Get(..) => 1,
                RowQuery::Scan { limit, .. } => (*limit).max(1),
            },
            page: RowPage::default(),
            bytes: 0,
            skipped: 0,
        }
    }

    const fn is_full(&self) -> bool {
        self.page.rows.len() >= self.limit
            || self.bytes >= MAX_PAGE_BYTES
            || self.skipped >= MAX_SKIPPED_ROWS
    }

    /// Adds a row of `partition`, unless the page is full.
    fn add(&mut self, partition: Option<PartitionId>, key: &[u8], value: &[u8]) -> ControlFlow<()> {
        if self.is_full() {
            self.page.stopped_at = Some(Bytes::copy_from_slice(key));
            return ControlFlow::Break(());
        }
        if partition.is_some_and(|partition| self.partitions.contains(partition)) {
            self.bytes += key.len() + value.len();
            let row = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            self.page.rows.push(row);
        } else {
            self.skipped += 1;
        }
        ControlFlow::Continue(())
    }

    fn scan(
        &mut self,
        snapshot: &Snapshot,
        source: &RowSource,
        (from, to): (&[u8], &[u8]),
    ) -> Result<(), StoreError> {
        let partition = |key: &[u8]| key.first().copied().map(PartitionId::new);
        match source {
            RowSource::Table(Table::Search) => {
                // Only features search the index of another node.
                require_intact(snapshot, |id| {
                    id.collection().feature().is_some() && self.partitions.contains(id.partition())
                })?;
                snapshot.scan(Table::Search.range(from, to), &mut |key, value| {
                    let entity = self.hooks.indexed_entity(key);
                    self.add(entity.map(|id| id.partition()), key, value)
                })
            }
            RowSource::Table(table) => {
                require_intact_range(snapshot, table.range(from, to))?;
                snapshot.scan(table.range(from, to), &mut |key, value| {
                    self.add(partition(key), key, value)
                })
            }
            RowSource::Reversed(table, first, end) => {
                // The key `from` is included, so the end is just after it.
                let resumed = restored(from).map(|key| [&key[..], &[0]].concat());
                let end = resumed.as_deref().unwrap_or(end);
                require_intact_range(snapshot, table.range(first, end))?;
                snapshot.scan_reversed(table.range(first, end), &mut |key, value| {
                    self.add(partition(key), &inverted(key), value)
                })
            }
            RowSource::Entities {
                collection,
                prefix,
                listed,
            } => {
                let after = resume_after(from);
                let listing = Listing::new(*collection, prefix, after.as_deref());
                self.list(snapshot, &listing.only(*listed))
            }
            RowSource::Families { collection, prefix } => {
                let Partitioning::Families { separator, .. } = collection.rules().partitioning
                else {
                    return Ok(());
                };
                let after = resume_after(from);
                let after = after.as_deref().and_then(|key| key.strip_suffix(separator));
                list_families(snapshot, *collection, prefix, after, &mut |name, id| {
                    let key = format!("{name}{separator}");
                    self.add_and_stop_after(id, key.as_bytes(), &[id.get()])
                })
            }
        }
    }

    fn list(&mut self, snapshot: &Snapshot, listing: &Listing<'_>) -> Result<(), StoreError> {
        let mut encoded = Ok(());
        let mut visit = |id: EntityId, entity: Entity| {
            let partition = id.partition();
            let key = id.key().as_bytes();
            let flow =
                codec::encode(&entity).map(|bytes| self.add_and_stop_after(partition, key, &bytes));
            break_on_error(flow, &mut encoded)
        };
        snapshot.list(listing, &mut visit)?;
        Ok(encoded?)
    }

    /// Like [`Self::add`], for a list that can continue only after a key, and not at one.
    fn add_and_stop_after(&mut self, id: PartitionId, key: &[u8], value: &[u8]) -> ControlFlow<()> {
        self.add(Some(id), key, value)?;
        if self.is_full() {
            self.page.stopped_at = Some([key, &[0]].concat().into());
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }
}

/// Returns the key after which a list continues. `from` is empty, or a key and a zero byte.
fn resume_after(from: &[u8]) -> Option<String> {
    let after = from.strip_suffix(&[0])?;
    Some(String::from_utf8_lossy(after).into_owned())
}
