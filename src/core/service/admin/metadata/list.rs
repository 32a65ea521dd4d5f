//! Reads the metadata of a collection.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use grapevine_crdt::raw::{Entity, PnCounterView};
use grapevine_model::{Collection, EntityId, IdempotencyRecord, MessageDraft};
use grapevine_store::Snapshot;

use super::item::{Metadata, MetadataItem, collection};
use crate::{
    Caller, DataView, Page, PageRequest, Reader, Service, ServiceError, Session,
    data::{shared_names::hides_others, to_api},
    fencing::checks::min_epoch,
};

impl Service {
    /// Lists the metadata of the entities of the collection `name` that have some.
    pub async fn list_metadata(
        &self,
        caller: &Caller,
        session: &Session,
        name: &str,
        page: PageRequest,
    ) -> Result<Page, ServiceError> {
        caller.check_sees_cluster()?;
        let collection = collection(name)?;
        self.features.require(collection)?;
        let rules = self.features.collection(collection);
        let mut reader = self.read(caller, session).await?;
        // Every node has the fences.
        let local = self.store.snapshot();
        if collection == Collection::Fences {
            reader.view = DataView::Local(local.clone()).skip_damaged(caller.skips_damaged);
        }
        let show = move |reader: &Reader, id: &EntityId, entity: &Entity| {
            let data = match collection {
                Collection::Kv | Collection::Maps => key_metadata(reader, &local, id, entity)?,
                Collection::Counters => counter_metadata(entity, reader.now_ms),
                Collection::Topics => post_metadata(entity),
                Collection::IdempotencyKeys => request_metadata(entity, reader.now_ms),
                Collection::Fences => entity
                    .binding()
                    .map(|holder| Metadata::Holder(holder.token)),
                _ => rules.filter(|_| entity.is_visible()).map(|rules| {
                    let attributes = rules.metadata(entity).into_iter();
                    Metadata::Attributes(
                        attributes
                            .map(|(name, bytes)| (name, STANDARD.encode(bytes)))
                            .collect(),
                    )
                }),
            };
            let item = data.map(|data| MetadataItem {
                collection: collection.name().to_owned(),
                key: id.key().to_owned(),
                data,
            });
            item.as_ref().map(to_api::json).transpose()
        };
        reader.list(collection, page, show).await
    }
}

fn key_metadata(
    reader: &Reader,
    local: &Snapshot,
    id: &EntityId,
    entity: &Entity,
) -> Result<Option<Metadata>, ServiceError> {
    if let Some(binding) = entity.binding()
        && binding.epoch >= min_epoch(local, id, binding)?
    {
        return Ok(Some(Metadata::Binding {
            lease: binding.lease.clone(),
            token: binding.token,
        }));
    }
    Ok(hides_others(&reader.view, id, reader.now_ms)?.then_some(Metadata::Latest))
}

fn counter_metadata(entity: &Entity, now_ms: u64) -> Option<Metadata> {
    let tallies: Vec<_> = PnCounterView::new(entity, now_ms)
        .tallies()
        .map(to_api::tally)
        .collect();
    let epoch = entity.epoch();
    (epoch > 0 || !tallies.is_empty()).then_some(Metadata::Counter { epoch, tallies })
}

fn post_metadata(entity: &Entity) -> Option<Metadata> {
    let request = MessageDraft::read(entity)?.request;
    let is_transient = MessageDraft::transient_since_ms(entity).is_some();
    (request.is_some() || is_transient).then_some(Metadata::Post {
        request,
        is_transient,
    })
}

fn request_metadata(entity: &Entity, now_ms: u64) -> Option<Metadata> {
    let latest = IdempotencyRecord::requests(entity).pop()?;
    let first = latest.first().filter(|record| record.is_valid_at(now_ms))?;
    Some(Metadata::Request(STANDARD.encode(first.encode())))
}
