//! Lists and counts maps. Each replica searches its own partitions, so only the matches cross the
//! network.

use std::sync::Arc;

use derive_more::Constructor;
use grapevine_crdt::raw::Entity;
use grapevine_data::{
    Caller, MapQuery, MapSearch, Matches, Page, PageRequest, QueryCursor, QueryStats, SchemaCache,
    ServiceError, SortKey, VersionSigner, encode_cursor, listed_entry,
};
use grapevine_model::{Collection, Limit, PartitionSet, SharedFolders, map::Map};
use grapevine_store::Store;

use crate::{Fallible, LocalNode, Reads, Session};

/// Searches the maps that this node stores.
pub struct LocalSearch {
    store: Store,
    schemas: Arc<SchemaCache>,
    signer: VersionSigner,
    folders: Arc<SharedFolders>,
    /// The work of the searches so far.
    pub stats: QueryStats,
}

impl LocalSearch {
    /// Begins with all statistics at zero.
    #[must_use]
    pub fn new(
        store: Store,
        schemas: Arc<SchemaCache>,
        signer: VersionSigner,
        folders: Arc<SharedFolders>,
    ) -> Self {
        Self {
            stats: QueryStats::default(),
            store,
            schemas,
            signer,
            folders,
        }
    }

    /// Runs `search` as a long read of `caller`.
    pub fn run(self: &Arc<Self>, caller: &Caller, search: MapSearch) -> Fallible<'static, Matches> {
        let this = Arc::clone(self);
        caller.long_read(move || {
            let snapshot = this.store.snapshot();
            search.run(
                &snapshot,
                &*this.schemas.get(&snapshot)?,
                &this.signer,
                &this.folders,
                &this.stats,
            )
        })
    }
}

/// Lists and counts maps.
#[derive(Constructor)]
pub struct MapQueries {
    local: Arc<LocalNode>,
    reads: Arc<Reads>,
    schemas: Arc<SchemaCache>,
    signer: VersionSigner,
}

impl MapQueries {
    /// Lists at most `limit` maps. `cursor` is the `next` of the previous page.
    pub async fn list(
        &self,
        caller: &Caller,
        session: &Session,
        query: MapQuery,
        cursor: Option<&[u8]>,
        limit: usize,
    ) -> Result<Page<Vec<u8>>, ServiceError> {
        if !query.is_plain() {
            return Box::pin(self.search_maps(caller, session, query, cursor, Some(limit))).await;
        }
        let after = self.decode_cursor(caller, session, &query, cursor).await?;
        let request = PageRequest {
            prefix: query.prefix,
            after: after.map(|after| after.key),
            limit,
        };
        let reader = self.reads.read(caller, session).await?;
        let signer = self.signer.clone();
        let schemas = self.schemas.get(&self.local.store.snapshot())?;
        let is_user = caller.scope().is_limited();
        let page = reader.list(Collection::Maps, request, move |reader, id, entity| {
            let map = Map::read(entity, reader.now_ms);
            map.map(|map| listed_entry(&signer, &schemas, id, entity, &map, is_user))
                .transpose()
        });
        let Page { items, next } = page.await?;
        let next = next.map(String::into_bytes);
        Ok(Page { items, next })
    }

    /// Like [`Self::list`] for a plain query, but returns only the keys, and the next cursor.
    pub async fn keys(
        &self,
        caller: &Caller,
        session: &Session,
        query: MapQuery,
        cursor: Option<&[u8]>,
        limit: usize,
    ) -> Result<(Vec<String>, Option<String>), ServiceError> {
        let after = self.decode_cursor(caller, session, &query, cursor).await?;
        let request = PageRequest {
            prefix: query.prefix,
            after: after.map(|after| after.key),
            limit,
        };
        let reader = self.reads.read(caller, session).await?;
        let page = reader.list(Collection::Maps, request, |reader, id, entity| {
            Ok(Map::read(entity, reader.now_ms).map(|_| id.key().into()))
        });
        let Page { items, next } = page.await?;
        let keys: Result<_, _> = items.into_iter().map(String::from_utf8).collect();
        Ok((keys.map_err(ServiceError::internal)?, next))
    }

    /// Counts the matches in one large page. Also returns the cursor of the next page.
    pub async fn count(
        &self,
        caller: &Caller,
        session: &Session,
        mut query: MapQuery,
        cursor: Option<&[u8]>,
    ) -> Result<(usize, Option<Vec<u8>>), ServiceError> {
        // In the order of a field, a map that changes between two pages could count twice.
        query.order = None;
        let page = Box::pin(self.search_maps(caller, session, query, cursor, None)).await?;
        Ok((page.items.len(), page.next))
    }

    /// Without a `limit`, the items are empty, and only good for a count.
    async fn search_maps(
        &self,
        caller: &Caller,
        session: &Session,
        query: MapQuery,
        cursor: Option<&[u8]>,
        limit: Option<usize>,
    ) -> Result<Page<Vec<u8>>, ServiceError> {
        let after = self.decode_cursor(caller, session, &query, cursor).await?;
        let needs = self
            .reads
            .begin_reading(caller, session, PartitionSet::USER)
            .await?;
        let ranges = caller
            .rights()
            .narrow_list(Collection::Maps, &query.prefix)?;
        if let Some(field) = &query.order {
            self.require_index(&ranges, field)?;
        }
        let search = MapSearch {
            partitions: PartitionSet::USER,
            query: query.clone(),
            ranges,
            rights: caller.rights().readable_ranges(),
            page: Matches::new(limit.unwrap_or(usize::MAX), query.is_descending, after),
            is_count: limit.is_none(),
            skips_damaged: caller.skips_damaged,
            now_ms: self.local.now_ms(),
        };
        let matches = self
            .reads
            .replicas
            .current()
            .search(caller, needs, search)
            .await?;
        let next = matches.last.clone().map(|last| encode_cursor(&query, last));
        caller
            .audit()
            .begin_read(if limit.is_some() { "search" } else { "count" })
            .with_prefix(Some(Collection::Maps), &query.prefix)
            .record_page(Ok(Page {
                next: next.transpose()?,
                items: matches.into_items(),
            }))
    }

    async fn decode_cursor(
        &self,
        caller: &Caller,
        session: &Session,
        query: &MapQuery,
        cursor: Option<&[u8]>,
    ) -> Result<Option<SortKey>, ServiceError> {
        let Some(bytes) = cursor else {
            return Ok(None);
        };
        let cursor = QueryCursor::decode(query, bytes)?;
        let mut entity = Entity::default();
        if let Some(id) = cursor.required_map()? {
            entity = self
                .reads
                .read_entity(caller, session, &id)
                .await?
                .unaudited_entity(&id)?;
        }
        let map = Map::read(&entity, self.local.now_ms());
        Ok(Some(cursor.into_position(query, map.as_ref())))
    }

    /// Refuses an order by a field that no schema indexes for all keys of a range.
    fn require_index(&self, ranges: &[Limit], field: &str) -> Result<(), ServiceError> {
        let schemas = self.schemas.get(&self.local.store.snapshot())?;
        for Limit { prefix, .. } in ranges.iter().filter(|range| !range.is_exact) {
            let matching = schemas.matching(prefix)?;
            let mut indexes = matching
                .iter()
                .flat_map(|schema| &schema.definition.indexes);
            if !indexes.any(|indexed| indexed == field) {
                let detail = format!(
                    "{field} has no index for all keys that begin with {prefix:?}; give the prefix \
                     of a schema that has {field} in its x-indexes"
                );
                return Err(ServiceError::malformed("order", detail));
            }
        }
        Ok(())
    }
}
