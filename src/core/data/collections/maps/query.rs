//! Lists of maps with a filter, an order or a count.
//!
//! A `search` reads one snapshot for the `request`, and fills a page of `matches`. The pages of
//! several replicas merge.
//!
//! Invariant: a cursor names a position in the order of the result, and nothing of the way in which
//! it was found. So it is valid on every node, with or without an index.

pub(crate) mod cursor;
pub(crate) mod matches;
pub(crate) mod request;
pub(crate) mod search;
pub(crate) mod stats;

use std::fmt::Debug;

use bytes::Bytes;
use grapevine_crdt::raw::Entity;
use grapevine_model::{EntityId, Limit, PartitionSet, SharedFolders, map::Map};
use grapevine_store::Snapshot;
use serde::{Deserialize, Serialize};

use super::query::search::Search;
use crate::{
    MapQuery, Matches, QueryStats, RecordSchemas, ServiceError, VersionSigner, listed_entry,
};

/// The search for one page of a query, as a replica gets it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MapSearch {
    /// The partitions to search.
    pub partitions: PartitionSet,
    /// The filter and the order.
    pub query: MapQuery,
    /// The keys under the prefix that the client may read.
    pub ranges: Vec<Limit>,
    /// All keys that the client may read; `None` without a limit.
    pub rights: Option<Vec<Limit>>,
    /// The page to fill.
    pub page: Matches,
    /// True if the items stay empty, because the client only counts them.
    pub is_count: bool,
    /// True if damaged maps are left out. Otherwise they fail the search.
    pub skips_damaged: bool,
    /// A map whose deadline is earlier does not match (milliseconds since 1970).
    pub now_ms: u64,
}

impl MapSearch {
    /// Fills the page from `snapshot`. Blocks.
    pub fn run(
        self,
        snapshot: &Snapshot,
        schemas: &RecordSchemas,
        signer: &VersionSigner,
        folders: &SharedFolders,
        stats: &QueryStats,
    ) -> Result<Matches, ServiceError> {
        snapshot.require(self.partitions)?;
        let intact = self.skips_damaged.then(|| snapshot.without_damaged());
        let render = |id: &EntityId, entity: &Entity, map: &Map<'_>| {
            if self.query.only_invalid
                && (!schemas.applies_to(id.key())
                    || schemas.errors(id.key(), &map.to_json().into())?.is_empty())
            {
                return Ok(None);
            }
            if self.is_count {
                return Ok(Some(Bytes::new()));
            }
            listed_entry(signer, schemas, id, entity, map, self.rights.is_some())
                .map(|json| Some(Bytes::from(json)))
        };
        let search = Search {
            counts_all: self.is_count && self.query.is_plain(),
            snapshot: intact.as_ref().unwrap_or(snapshot),
            partitions: self.partitions,
            query: &self.query,
            rights: self.rights.as_deref(),
            now_ms: self.now_ms,
            render: &render,
            folders,
            stats,
            matches: self.page,
            cost: 0,
        };
        search.run(&self.ranges)
    }
}
