//! Lists and counts maps. With a layout, each replica searches its partitions, so only the matches
//! cross the network.

use bytes::Bytes;
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId, Limit, PartitionSet, map::Map};
use serde::{Deserialize, Serialize};

use super::{cursor::encode_cursor, matches::Matches, request::MapQuery, search::Search};
use crate::{
    Call, Caller, Handler, Page, PageRequest, RequiredWrites, Service, ServiceCall, ServiceError,
    Session, data::maps::reads::listed_entry, read::long_read::replica_read,
    sharding::wait_for_required,
};

/// Asks for the matches that some partitions have for one page.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SearchCall {
    partitions: PartitionSet,
    needs: RequiredWrites,
    query: MapQuery,
    /// The keys under the prefix that the client may read.
    ranges: Vec<Limit>,
    /// All keys that the client may read; `None` without a limit.
    rights: Option<Vec<Limit>>,
    /// The page to fill.
    page: Matches,
    is_count: bool,
    skips_damaged: bool,
    now_ms: u64,
}

impl Call for SearchCall {
    const NAME: &'static str = "search-maps";
    type Response = Matches;
    type Error = ServiceError;
}

impl ServiceCall for SearchCall {
    fn required_writes(&mut self) -> Vec<&mut RequiredWrites> {
        vec![&mut self.needs]
    }
}

impl Handler<SearchCall> for Service {
    async fn handle(&self, call: SearchCall) -> Result<Matches, ServiceError> {
        let owner = self.admit_owner();
        wait_for_required(self, &owner, call.partitions, &call.needs).await?;
        self.search_here(&owner, call).await
    }
}

impl Service {
    /// Lists at most `limit` maps. `cursor` is the `next` of the previous page.
    pub async fn maps(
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
        let reader = self.read(caller, session).await?;
        let signer = self.signer.clone();
        let schemas = self.schemas.get(&self.store.snapshot())?;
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

    /// Counts the matches in one large page. Also returns the cursor of the next page.
    pub async fn count_maps(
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
            .begin_reading(caller, session, PartitionSet::USER)
            .await?;
        let ranges = caller.narrow_list(Collection::Maps, &query.prefix)?;
        if let Some(field) = &query.order {
            self.require_index(&ranges, field)?;
        }
        let call = SearchCall {
            partitions: PartitionSet::USER,
            needs: needs.unwrap_or_default(),
            query: query.clone(),
            ranges,
            rights: caller.limits(),
            page: Matches::new(limit.unwrap_or(usize::MAX), query.is_descending, after),
            is_count: limit.is_none(),
            skips_damaged: caller.skips_damaged,
            now_ms: self.now_ms(),
        };
        let matches = if self.is_sharded() {
            let service = self.shared().ok_or_else(ServiceError::closing)?;
            let search = async move { service.search_replicas(call).await };
            replica_read(caller.account(), Box::pin(search)).await?
        } else {
            self.search_here(caller, call).await?
        };
        let next = matches.last.clone().map(|last| encode_cursor(&query, last));
        Ok(Page {
            next: next.transpose()?,
            items: matches.into_items(),
        })
    }

    /// Refuses an order by a field that no schema indexes for all keys of a range.
    fn require_index(&self, ranges: &[Limit], field: &str) -> Result<(), ServiceError> {
        let schemas = self.schemas.get(&self.store.snapshot())?;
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

    async fn search_replicas(&self, call: SearchCall) -> Result<Matches, ServiceError> {
        let for_partitions = |partitions| SearchCall {
            partitions,
            needs: call.needs.within(partitions),
            ..call.clone()
        };
        let pages = self
            .calls
            .call_replicas(self, call.partitions, for_partitions)
            .await?;
        let mut matches = call.page;
        for page in pages {
            matches.merge(page);
        }
        Ok(matches)
    }

    async fn search_here(
        &self,
        caller: &Caller,
        call: SearchCall,
    ) -> Result<Matches, ServiceError> {
        let store = self.store.clone();
        let schemas = self.schemas.clone();
        let signer = self.signer.clone();
        let stats = self.query_stats.clone();
        caller
            .long_read(move || {
                let snapshot = store.snapshot();
                snapshot.require(call.partitions)?;
                let schemas = schemas.get(&snapshot)?;
                let intact = call.skips_damaged.then(|| snapshot.without_damaged());
                let render = |id: &EntityId, entity: &Entity, map: &Map<'_>| {
                    if call.query.only_invalid
                        && (!schemas.applies_to(id.key())
                            || schemas.errors(id.key(), &map.to_json().into())?.is_empty())
                    {
                        return Ok(None);
                    }
                    if call.is_count {
                        return Ok(Some(Bytes::new()));
                    }
                    listed_entry(&signer, &schemas, id, entity, map, call.rights.is_some())
                        .map(|json| Some(Bytes::from(json)))
                };
                let search = Search {
                    snapshot: intact.as_ref().unwrap_or(&*snapshot),
                    partitions: call.partitions,
                    query: &call.query,
                    rights: call.rights.as_deref(),
                    now_ms: call.now_ms,
                    render: &render,
                    stats: &stats,
                    matches: call.page,
                    cost: 0,
                };
                search.run(&call.ranges)
            })
            .await
    }
}
