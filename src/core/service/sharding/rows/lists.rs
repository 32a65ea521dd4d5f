//! Lists of entities and of families, merged from the replicas of all partitions.

use std::ops::ControlFlow;

use grapevine_crdt::raw::Entity;
use grapevine_model::{EntityId, Partitioning};
use grapevine_store::{Listing, StoreError, Table};
use grapevine_util::codec;

use super::{ClusterRows, query::RowSource};

impl ClusterRows {
    /// Calls `visit` for the entities of `listing` in the order of their keys, until it breaks.
    pub(crate) fn list_entities(
        &self,
        listing: &Listing<'_>,
        only_conflicting: bool,
        visit: &mut dyn FnMut(EntityId, Entity) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let source = RowSource::Entities {
            collection: listing.collection,
            prefix: listing.prefix.to_owned(),
            only_conflicting,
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

    /// Like [`grapevine_store::list_families`].
    pub(crate) fn list_families(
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
