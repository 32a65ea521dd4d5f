//! The rows of the whole cluster, for one request.
//!
//! A read of a row that is not in the cache blocks until a replica has sent it. That is allowed
//! only in a long read (`Caller::long_read`). Other code *speculates*: it runs as if such rows
//! did not exist, fetches all that it missed in one round of calls, and runs again.

use std::{
    collections::BTreeSet,
    ops::ControlFlow,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use grapevine_data::{RemoteRows, RepeatableRead, ServiceError, VisitEntity, begin_remote_read};
use grapevine_model::{EntityId, PartitionSet, Partitioning};
use grapevine_requests::{Fallible, Routes, ServiceCallError};
use grapevine_store::{
    Listing, RequiredWrites, RowRange, Rows, StoreError, Table, Visit, read_entity,
};
use grapevine_util::{codec, mutex::lock};
use tokio::{runtime::Handle, time::Instant};

use super::{
    cache::{Coverage, RowCache, Segment},
    query::{RowPage, RowPages, RowQuery, RowSource, RowsCall, restored},
};
use crate::{ReadServer, Router, attempts::Attempts};

/// The number of rows that each replica sends for the first page of a scan. Each further page has
/// four times as many, up to [`MAX_PAGE_ROWS`].
const FIRST_PAGE_ROWS: usize = 128;
const MAX_PAGE_ROWS: usize = 8_192;
/// The first page of a scan within one partition, while a read speculates. It may have many of
/// them.
const SPECULATIVE_PAGE_ROWS: usize = 4;
/// The maximum number of queries in one round of calls.
const MAX_QUERIES: usize = 4_096;
/// A cache of this size is emptied before it gets further rows, and stops reading ahead.
const MAX_CACHE_BYTES: usize = 16 * 1_024 * 1_024;
/// The maximum number of rounds, and of bytes, for a read that needs all its rows at once.
const MAX_ROUNDS: usize = 64;
const MAX_RESOLVED_BYTES: usize = 128 * 1_024 * 1_024;
/// The maximum number of rounds that read ahead.
const MAX_READ_AHEAD_ROUNDS: usize = 6;

/// The rows of the whole cluster, for one request. They are not one snapshot.
pub(crate) struct ClusterRows {
    server: Arc<ReadServer>,
    router: Arc<Router>,
    runtime: Handle,
    needs: RequiredWrites,
    /// For a write, the replicas that its coordinator has chosen. Such rows always speculate,
    /// because the writer thread reads them. Partitions without a replica count as empty.
    coordinator_routes: Option<Routes>,
    state: Mutex<FetchState>,
}

#[derive(Default)]
struct FetchState {
    cache: RowCache,
    /// The rows that were missed, in their order; `None` unless a read speculates.
    misses: Option<Vec<RowQuery>>,
    /// The partitions that were read as empty.
    unreachable: PartitionSet,
    /// The first error of a read that blocked.
    failure: Option<ServiceError>,
    skips_damaged: bool,
}

impl ClusterRows {
    pub(crate) fn new(server: Arc<ReadServer>, router: Arc<Router>, needs: RequiredWrites) -> Self {
        Self {
            server,
            router,
            runtime: Handle::current(),
            needs,
            coordinator_routes: None,
            state: Mutex::default(),
        }
    }

    /// Returns the rows that the writes of one call read outside their own partitions.
    pub(crate) fn for_writes(mut self, routes: Routes) -> Self {
        self.coordinator_routes = Some(routes);
        lock(&self.state).misses = Some(Vec::new());
        self
    }

    /// Returns the number of rows that writes have missed since [`Self::fetch_missed`].
    pub(crate) fn missed(&self) -> usize {
        lock(&self.state).misses.as_ref().map_or(0, Vec::len)
    }

    /// Fetches the rows that writes have missed.
    pub(crate) async fn fetch_missed(&self) -> Result<(), ServiceError> {
        let misses = lock(&self.state).misses.replace(Vec::new());
        self.fetch(misses.unwrap_or_default(), MAX_QUERIES).await?;
        self.check_size()
    }

    /// Refuses to use an entity that was read as empty because its partition has no replica.
    pub(crate) fn require(&self, id: &EntityId) -> Result<(), ServiceError> {
        if lock(&self.state).unreachable.contains(id.partition()) {
            return Err(self.router.no_replica(id.partition()));
        }
        Ok(())
    }

    /// Fetches rows that `read` will need: at most `first` in the first round, and twice as many in
    /// each further one. Returns true if `read` missed no row in the end.
    pub(crate) async fn read_ahead(
        &self,
        first: usize,
        mut read: impl FnMut(),
    ) -> Result<bool, ServiceError> {
        for round in 0..MAX_READ_AHEAD_ROUNDS {
            let ((), misses) = self.speculate(&mut read);
            if misses.is_empty() {
                return Ok(true);
            }
            if lock(&self.state).cache.bytes >= MAX_CACHE_BYTES {
                break;
            }
            let max_queries = first.saturating_mul(1 << round.saturating_sub(1));
            self.fetch(misses, max_queries.min(MAX_QUERIES)).await?;
        }
        Ok(false)
    }

    /// Waits for `future` on the thread of a long read.
    pub(crate) fn block_on<T>(
        &self,
        future: impl Future<Output = Result<T, ServiceError>>,
    ) -> Result<T, ServiceError> {
        let result = begin_remote_read(&self.runtime).and_then(|()| self.runtime.block_on(future));
        result.inspect_err(|error| {
            let mut state = lock(&self.state);
            state.failure.get_or_insert_with(|| error.clone());
        })
    }

    pub(crate) fn is_speculating(&self) -> bool {
        lock(&self.state).misses.is_some()
    }

    fn speculate<T>(&self, read: impl FnOnce() -> T) -> (T, Vec<RowQuery>) {
        lock(&self.state).misses = Some(Vec::new());
        let result = read();
        (result, lock(&self.state).misses.take().unwrap_or_default())
    }

    fn trim(&self) {
        let cache = &mut lock(&self.state).cache;
        if cache.bytes >= MAX_CACHE_BYTES {
            *cache = RowCache::default();
        }
    }

    fn check_size(&self) -> Result<(), ServiceError> {
        if lock(&self.state).cache.bytes > MAX_RESOLVED_BYTES {
            return Err(too_many_rows());
        }
        Ok(())
    }

    /// Fetches the rows of `query` and returns true. While a read speculates, it only notes the
    /// query and returns false.
    fn miss(&self, query: RowQuery) -> Result<bool, StoreError> {
        if let Some(misses) = &mut lock(&self.state).misses {
            misses.push(query);
            return Ok(false);
        }
        self.trim();
        let fetched = self.block_on(self.fetch(vec![query], 1));
        fetched.map_err(|error| StoreError::Remote(Box::new(error)))?;
        Ok(true)
    }

    /// Returns the segment that covers `from`; `None` if a read speculates and misses it.
    fn segment(
        &self,
        source: &RowSource,
        (from, to): (&[u8], &[u8]),
    ) -> Result<Option<Arc<Segment>>, StoreError> {
        loop {
            let coverage = lock(&self.state).cache.coverage(source, from);
            let is_small = *source == RowSource::Table(Table::Entities) && self.is_speculating();
            let limit = match coverage {
                Coverage::Covered(segment) => return Ok(Some(segment)),
                Coverage::Adjacent(limit) => (4 * limit).clamp(FIRST_PAGE_ROWS, MAX_PAGE_ROWS),
                Coverage::Missing if is_small => SPECULATIVE_PAGE_ROWS,
                Coverage::Missing => FIRST_PAGE_ROWS,
            };
            let query = RowQuery::Scan {
                source: source.clone(),
                from: Bytes::copy_from_slice(from),
                to: Bytes::copy_from_slice(to),
                limit,
            };
            if !self.miss(query)? {
                return Ok(None);
            }
        }
    }

    /// Calls `visit` for the rows of `source` with `from <= key < to`, until it breaks.
    pub(super) fn walk(
        &self,
        source: &RowSource,
        (from, to): (&[u8], &[u8]),
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        let is_past = |key: &[u8]| !to.is_empty() && key >= to;
        let mut from = Bytes::copy_from_slice(from);
        while !is_past(&from)
            && let Some(segment) = self.segment(source, (&from, to))?
        {
            let first = segment.rows.partition_point(|(key, _)| *key < from);
            for (key, value) in &segment.rows[first..] {
                if is_past(key) || visit(key, value).is_break() {
                    return Ok(());
                }
            }
            if segment.end.is_empty() {
                break;
            }
            from = segment.end.clone();
        }
        Ok(())
    }

    /// Sends the first `max_queries` different queries in one round of calls, and again if a
    /// replica fails. At least the first one is in the cache afterwards.
    fn fetch(
        &self,
        mut queries: Vec<RowQuery>,
        max_queries: usize,
    ) -> BoxFuture<'_, Result<(), ServiceError>> {
        Box::pin(async move {
            let mut seen = BTreeSet::new();
            queries.retain(|query| seen.len() < max_queries.max(1) && seen.insert(query.clone()));
            let partitions = queries.iter().map(RowQuery::partitions);
            let partitions = partitions.fold(PartitionSet::EMPTY, PartitionSet::union);
            let mut attempts = match &self.coordinator_routes {
                Some(routes) => Attempts::preferring(&self.router, routes),
                None => Attempts::new(&self.router),
            };
            loop {
                let (mut routes, mut unreachable) = attempts.choose(partitions);
                if self.coordinator_routes.is_none() && !unreachable.is_empty() {
                    (routes, unreachable) = attempts.plan(partitions).await;
                }
                if let Some(first) = unreachable.iter().next() {
                    if self.coordinator_routes.is_none() {
                        return Err(attempts.into_error(first));
                    }
                    let mut state = lock(&self.state);
                    state.unreachable = state.unreachable.union(unreachable);
                }
                if let Some(pages) = self.scatter(&queries, routes, &mut attempts).await? {
                    let cache = &mut lock(&self.state).cache;
                    for (query, pages) in queries.into_iter().zip(pages) {
                        if let Some(pages) = pages {
                            cache.insert(query, pages);
                        }
                    }
                    return Ok(());
                }
            }
        })
    }

    /// Calls the replicas at once. Returns for each query the pages of all its replicas, or `None`
    /// if one had no room for it. Returns `None` as a whole if a replica failed.
    async fn scatter(
        &self,
        queries: &[RowQuery],
        routes: Routes,
        attempts: &mut Attempts<'_>,
    ) -> Result<Option<Vec<Option<Vec<RowPage>>>>, ServiceError> {
        let calls = routes.into_iter().map(|(store, partitions)| async move {
            let is_relevant = |(_, query): &(usize, &RowQuery)| {
                !query.partitions().intersection(partitions).is_empty()
            };
            let own = queries.iter().enumerate().filter(is_relevant);
            let (indexes, queries): (Vec<_>, _) =
                own.map(|(index, query)| (index, query.clone())).unzip();
            let call = RowsCall {
                partitions,
                needs: self.needs.within(partitions),
                skips_damaged: lock(&self.state).skips_damaged,
                queries,
            };
            let started = Instant::now();
            let response = self.server.call(store, call).await;
            (store, partitions, indexes, response, started.elapsed())
        });
        let mut all: Vec<_> = queries.iter().map(|_| Some(Vec::new())).collect();
        let mut has_failed = false;
        self.router.read_rounds.inc();
        for (store, partitions, indexes, response, took) in join_all(calls).await {
            let mut pages = match response {
                Ok(RowPages(pages)) => pages.into_iter(),
                Err(ServiceCallError::Failed(error @ ServiceError::Damaged(_))) => {
                    attempts.refused_with(store, partitions, error);
                    has_failed = true;
                    continue;
                }
                Err(ServiceCallError::Failed(error)) if !is_of_one_node(&error) => {
                    return Err(error);
                }
                Err(_) => {
                    attempts.failed(store, partitions, took);
                    has_failed = true;
                    continue;
                }
            };
            for index in indexes {
                match (pages.next(), &mut all[index]) {
                    (Some(page), Some(pages)) => pages.push(page),
                    (_, incomplete) => *incomplete = None,
                }
            }
        }
        Ok((!has_failed).then_some(all))
    }
}

/// Returns true if another replica may not have this error.
const fn is_of_one_node(error: &ServiceError) -> bool {
    matches!(
        error,
        ServiceError::Unavailable(_) | ServiceError::ClockOff(_)
    )
}

fn too_many_rows() -> ServiceError {
    let detail = "this request reads too much data from other nodes; send a smaller one";
    ServiceError::too_large(None, detail)
}

impl Rows for ClusterRows {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let key = (table, Bytes::copy_from_slice(key));
        loop {
            if let Some(row) = lock(&self.state).cache.get(&key) {
                return Ok(row.clone());
            }
            if !self.miss(RowQuery::Get(table, key.1.clone()))? {
                return Ok(None);
            }
        }
    }

    /// Except in the search index, `from` and `to` must be in one partition.
    fn scan(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let from = [range.from, &[0][..usize::from(range.exclusive)]].concat();
        self.walk(&RowSource::Table(range.table), (&from, range.to), visit)
    }

    fn scan_reversed(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let from = [range.from, &[0][..usize::from(range.exclusive)]].concat();
        let source = RowSource::Reversed(range.table, from.into(), range.to.to_vec().into());
        self.walk(&source, (&[], &[]), &mut |key, value| {
            restored(key).map_or(ControlFlow::Continue(()), |key| visit(&key, value))
        })
    }
}

impl std::fmt::Debug for ClusterRows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterRows").finish_non_exhaustive()
    }
}

impl RemoteRows for ClusterRows {
    fn resolve<'a>(&'a self, read: RepeatableRead<'a>) -> Fallible<'a, ()> {
        Box::pin(async move {
            for round in 0..MAX_ROUNDS {
                let ((), misses) = self.speculate(&mut *read);
                if misses.is_empty() {
                    return Ok(());
                }
                if round == 0 {
                    self.trim();
                }
                self.check_size()?;
                self.fetch(misses, MAX_QUERIES).await?;
            }
            Err(too_many_rows())
        })
    }

    fn prefetch<'a>(&'a self, rows: usize, read: RepeatableRead<'a>) -> Fallible<'a, bool> {
        Box::pin(self.read_ahead(rows, read))
    }

    fn prefetch_blocking(&self, rows: usize, read: &mut dyn FnMut()) -> Result<bool, ServiceError> {
        if self.is_speculating() {
            // An outer read fetches the rows.
            return Ok(false);
        }
        self.block_on(self.read_ahead(rows, read))
    }

    fn check(&self) -> Result<(), ServiceError> {
        lock(&self.state).failure.clone().map_or(Ok(()), Err)
    }

    fn skip_damaged(&self) {
        lock(&self.state).skips_damaged = true;
    }

    fn forget(&self, id: &EntityId) {
        let cache = std::mem::take(&mut lock(&self.state).cache);
        let (_, misses) = self.speculate(|| read_entity(self, id));
        let mut state = lock(&self.state);
        state.cache = cache;
        for miss in misses {
            if let RowQuery::Get(table, key) = miss {
                state.cache.remove(table, key);
            }
        }
    }

    fn list_entities(
        &self,
        listing: &Listing<'_>,
        visit: &mut VisitEntity<'_>,
    ) -> Result<(), StoreError> {
        let source = RowSource::Entities {
            collection: listing.collection,
            prefix: listing.prefix.to_owned(),
            listed: listing.listed,
        };
        let from = listing
            .after
            .map_or_else(String::new, |key| format!("{key}\0"));
        let mut result = Ok(());
        self.walk(&source, (from.as_bytes(), &[]), &mut |key, value| {
            let id = EntityId::new(listing.collection, String::from_utf8_lossy(key));
            result = match (id, codec::decode(value)) {
                (Ok(id), Ok(entity)) => return visit(id, entity),
                (Err(_), _) => Err(StoreError::Key(Table::Entities.name())),
                (_, Err(error)) => Err(error.into()),
            };
            ControlFlow::Break(())
        })?;
        result
    }

    fn list_families(
        &self,
        listing: &Listing<'_>,
        visit: &mut dyn FnMut(&str) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let collection = listing.collection;
        let prefix = listing.prefix;
        let after = listing.after;
        let Partitioning::Families { separator, .. } = collection.rules().partitioning else {
            return Ok(());
        };
        let from = after.map_or_else(String::new, |name| format!("{name}{separator}\0"));
        let prefix = prefix.to_owned();
        let source = RowSource::Families { collection, prefix };
        self.walk(&source, (from.as_bytes(), &[]), &mut |key, _| {
            let key = String::from_utf8_lossy(key);
            let name = key.strip_suffix(separator);
            name.map_or(ControlFlow::Continue(()), &mut *visit)
        })
    }
}
