//! Accepts an item of metadata from an admin.

use grapevine_model::{Collection, EntityId, Role};

use super::item::{Metadata, MetadataItem, collection};
use crate::{
    Caller, Command, Service, ServiceError, Session, Write, Writes,
    admin::metadata::command::{fence, invalid},
    fencing::holders::record_holder,
    write::concern::confirm_system_writes,
};

impl Service {
    /// Writes one item of [`Self::list_metadata`]. Returns the new session token.
    pub async fn load_metadata(
        &self,
        caller: &Caller,
        session: Session,
        item: MetadataItem,
    ) -> Result<String, ServiceError> {
        caller.require(Role::Admin)?;
        caller.require_everything()?;
        let id = EntityId::new(collection(&item.collection)?, item.key)?;
        if id.collection() != Collection::Fences {
            let write = Write::new(id, Command::LoadMetadata(Box::new(item.data)));
            return Ok(self.write(caller, session, write).await?.1);
        }
        self.local.require_hub_admin(caller)?;
        // Every node has the fences, so this write goes to no replica.
        let Metadata::Holder(token) = item.data else {
            return Err(invalid());
        };
        let holder = fence(id.key(), token)?;
        let _writing = self.local.begin_writing()?;
        self.confirmations.check_concern(caller)?;
        let audited = caller.begin(Role::Admin, "load metadata").with_entity(&id);
        audited.record(
            self.store
                .write_batch(move |batch| record_holder(&holder, batch))
                .await?,
        )?;
        confirm_system_writes(&self.local, caller, id.partition());
        self.sessions
            .token_after(caller, session, Writes::default())
            .await
    }
}
