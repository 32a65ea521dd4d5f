//! Lists and loads the [`Metadata`] of a dump.

use std::{fmt::Debug, sync::Arc};

use derive_more::Constructor;
use grapevine_crdt::raw::{Entity, Fence};
use grapevine_data::{
    Caller, Command, DataView, Metadata, Page, PageRequest, Reader, ServiceError, TopicCommand,
    Write, dumped_fence, invalid_metadata, record_holder, to_api,
};
use grapevine_model::{Collection, EntityId, Role, Topic};
use grapevine_requests::{Confirmations, Posts, Session, confirm_system_writes};
use grapevine_store::{Listed, WriteMode};
use serde::{Deserialize, Serialize};

use crate::Jobs;

/// The metadata of one entity.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MetadataItem {
    collection: String,
    key: String,
    data: Metadata,
}

/// The change that an item asks for.
enum Change {
    Write(Box<Write>),
    /// Every node has the fences, so this change goes to no replica.
    Holder(EntityId, Fence),
}

/// The result of each item, in the order of the request.
type Results = Vec<Result<(), ServiceError>>;

/// Returns the collection `name`, if its entities can have metadata.
fn collection(name: &str) -> Result<Collection, ServiceError> {
    let mut system = [Collection::Fences, Collection::IdempotencyKeys].into_iter();
    Collection::from_user_name(name)
        .or_else(|| system.find(|collection| collection.name() == name))
        .ok_or_else(|| ServiceError::NotFound(format!("no collection {name:?} has metadata")))
}

/// Reads and writes what a dump needs beside the values.
#[derive(Constructor)]
pub struct DumpMetadata {
    jobs: Jobs,
    confirmations: Arc<Confirmations>,
    posts: Arc<Posts>,
}

impl DumpMetadata {
    /// Lists the metadata of the entities of the collection `name` that have some.
    pub async fn list(
        &self,
        caller: &Caller,
        session: &Session,
        name: &str,
        page: PageRequest,
    ) -> Result<Page, ServiceError> {
        caller.rights().check_sees_cluster()?;
        let collection = collection(name)?;
        let features = self.jobs.local.features.clone();
        features.require(collection)?;
        let mut reader = self.jobs.reads.read(caller, session).await?;
        // Every node has the fences.
        let local = self.jobs.local.store.snapshot();
        if collection == Collection::Fences {
            reader.view = DataView::Local(local.clone()).skip_damaged(caller.skips_damaged);
        }
        let show = move |reader: &Reader, id: &EntityId, entity: &Entity| {
            let item =
                Metadata::read(id, entity, &features, reader, &local)?.map(|data| MetadataItem {
                    collection: collection.name().to_owned(),
                    key: id.key().to_owned(),
                    data,
                });
            item.as_ref().map(to_api::json).transpose()
        };
        // A deleted entity can have metadata too.
        reader
            .list_only(Listed::Stored, collection, page, show)
            .await
    }

    /// Writes items of [`Self::list`], in as many commits as they need. An item that is refused
    /// does not stop the others. Also returns the new session token.
    pub async fn load(
        &self,
        caller: &Caller,
        session: Session,
        items: Vec<MetadataItem>,
    ) -> Result<(Results, String), ServiceError> {
        caller.rights().require(Role::Admin)?;
        caller.rights().require_everything()?;
        let mut results = vec![Ok(()); items.len()];
        let mut holders = Vec::new();
        let mut writes = Vec::new();
        for (index, item) in items.into_iter().enumerate() {
            match self.read_item(caller, item) {
                Ok(Change::Holder(id, holder)) => holders.push((index, id, holder)),
                Ok(Change::Write(write)) => writes.push((index, *write)),
                Err(error) => results[index] = Err(error),
            }
        }
        if !holders.is_empty() {
            self.load_holders(caller, holders, &mut results).await?;
        }
        let mut job = self.jobs.begin(caller, session);
        if !writes.is_empty() {
            let (indexes, writes): (Vec<_>, _) = writes.into_iter().unzip();
            for (index, reply) in indexes.into_iter().zip(job.write_each(writes).await?) {
                results[index] = reply.map(drop);
            }
        }
        Ok((results, job.finish().await?))
    }

    fn read_item(&self, caller: &Caller, item: MetadataItem) -> Result<Change, ServiceError> {
        let write = match (collection(&item.collection)?, item.data) {
            (Collection::Fences, Metadata::Holder(token)) => {
                self.jobs.local.require_hub_admin(caller)?;
                let holder = dumped_fence(&item.key, token)?;
                let id = EntityId::new(Collection::Fences, item.key)?;
                return Ok(Change::Holder(id, holder));
            }
            (Collection::Fences, _) => return Err(invalid_metadata()),
            (Collection::Topics, Metadata::Retention(body)) => {
                let command = TopicCommand::SetRetention {
                    retention: self.posts.check_retention(body)?,
                    keeps_count: false,
                    keeps_seconds: false,
                };
                Write::new(Topic::new(item.key)?.settings_id(), Command::Topic(command))
            }
            (collection, data) => {
                let id = EntityId::new(collection, item.key)?;
                Write::new(id, Command::LoadMetadata(Box::new(data)))
            }
        };
        Ok(Change::Write(Box::new(write)))
    }

    /// Records holders in one commit. Each has the index of its result.
    async fn load_holders(
        &self,
        caller: &Caller,
        holders: Vec<(usize, EntityId, Fence)>,
        results: &mut Results,
    ) -> Result<(), ServiceError> {
        let local = &self.jobs.local;
        let _writing = local.begin_writing()?;
        self.confirmations.check_concern(caller)?;
        let mut entries = Vec::new();
        let mut fences = Vec::new();
        for (index, id, holder) in holders {
            let audited = caller.audit().begin(Role::Admin, "load metadata");
            entries.push((index, id.partition(), audited.with_entity(&id)));
            fences.push(holder);
        }
        let recorded = local.store.write_batch(WriteMode::Queued, move |batch| {
            let recorded = fences.iter().map(|holder| record_holder(holder, batch));
            recorded.collect::<Vec<_>>()
        });
        for ((index, partition, audited), result) in entries.into_iter().zip(recorded.await?) {
            results[index] = audited.record(result).map(drop);
            confirm_system_writes(local, caller, partition);
        }
        Ok(())
    }
}
