//! Lists and loads the [`Metadata`] of a dump.

use std::{fmt::Debug, sync::Arc};

use derive_more::Constructor;
use grapevine_crdt::raw::Entity;
use grapevine_data::{
    Caller, Command, DataView, Metadata, Page, PageRequest, Reader, ServiceError, Write,
    dumped_fence, invalid_metadata, record_holder, to_api,
};
use grapevine_model::{Collection, EntityId, Role};
use grapevine_requests::{Confirmations, Session, confirm_system_writes};
use grapevine_store::WriteMode;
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
        reader.list(collection, page, show).await
    }

    /// Writes one item of [`Self::list`]. Returns the new session token.
    pub async fn load(
        &self,
        caller: &Caller,
        session: Session,
        item: MetadataItem,
    ) -> Result<String, ServiceError> {
        caller.rights().require(Role::Admin)?;
        caller.rights().require_everything()?;
        let id = EntityId::new(collection(&item.collection)?, item.key)?;
        if id.collection() != Collection::Fences {
            let write = Write::new(id, Command::LoadMetadata(Box::new(item.data)));
            return Ok(self.jobs.writes.write(caller, session, write).await?.1);
        }
        self.jobs.local.require_hub_admin(caller)?;
        // Every node has the fences, so this write goes to no replica.
        let Metadata::Holder(token) = item.data else {
            return Err(invalid_metadata());
        };
        let holder = dumped_fence(id.key(), token)?;
        let _writing = self.jobs.local.begin_writing()?;
        self.confirmations.check_concern(caller)?;
        let audited = caller.audit().begin(Role::Admin, "load metadata");
        let audited = audited.with_entity(&id);
        audited.record(
            self.jobs
                .local
                .store
                .write_batch(WriteMode::Queued, move |batch| {
                    record_holder(&holder, batch)
                })
                .await?,
        )?;
        confirm_system_writes(&self.jobs.local, caller, id.partition());
        self.jobs.begin(caller, session).finish().await
    }
}
