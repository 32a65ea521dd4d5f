//! The call `Events`: a page of changes for a follower.
//!
//! A follower reads the changes of all users. A small write must not make it fetch a large entity,
//! so the replica renders the event of such an entity itself.

use std::fmt::Debug;

use bytes::Bytes;
use grapevine_cluster::calls::{Call, Handler};
use grapevine_crdt::raw::{Dot, Entity, ReplicaId};
use grapevine_data::ServiceError;
use grapevine_model::{Collection, EntityId};
use grapevine_requests::{ServiceCall, is_changed_by};
use grapevine_store::RequiredWrites;
use serde::{Deserialize, Serialize};

use crate::{
    ReadServer,
    changes::{ChangesCall, ChangesResponse, change_read},
};

/// A smaller entity is sent as it is, and rendered only if it has a listener.
const MIN_RENDERED_BYTES: usize = 128 * 1_024;

/// Asks for one page of changes, with the large entities as events.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct EventsCall {
    pub(super) changes: ChangesCall,
    /// The id under which the node of the follower writes.
    pub(super) writer: Option<ReplicaId>,
}

/// The event of a large entity.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LargeEvent {
    pub(super) id: EntityId,
    /// The writes to the entity that the base of the call lacks.
    pub(super) dots: Vec<Dot>,
    pub(super) json: Bytes,
}

impl Call for EventsCall {
    const NAME: &'static str = "events";
    type Response = (ChangesResponse, Vec<LargeEvent>);
    type Error = ServiceError;
}

impl ServiceCall for EventsCall {
    fn required_writes(&mut self) -> Vec<&mut RequiredWrites> {
        self.changes.required_writes()
    }
}

impl Handler<EventsCall> for ReadServer {
    async fn handle(
        &self,
        call: EventsCall,
    ) -> Result<(ChangesResponse, Vec<LargeEvent>), ServiceError> {
        let EventsCall { changes, writer } = call;
        let base = changes.base.clone().unwrap_or_default();
        let mut page = Handler::<ChangesCall>::handle(self, changes).await?;
        let large: Vec<_> = page
            .entities
            .extract_if(.., |(id, entity)| is_rendered(id, entity))
            .collect();
        if large.is_empty() {
            return Ok((page, Vec::new()));
        }
        let renderer = self.renderer.clone();
        let now_ms = self.local.now_ms();
        change_read(&self.change_reads, move || {
            let base = base.to_cut();
            let events = large.into_iter().filter_map(|(id, entity)| {
                let vector = base.vector(id.partition());
                let is_local = is_changed_by(writer, &entity, vector);
                let json = renderer.event(&id, &entity, is_local, now_ms)?;
                let dots = entity.uncovered_dots(vector);
                Some(LargeEvent { id, dots, json })
            });
            Ok((page, events.collect()))
        })
        .await
    }
}

/// A replica may lack the feature for contacts, and messages must stay in their order.
fn is_rendered(id: &EntityId, entity: &Entity) -> bool {
    !matches!(id.collection(), Collection::Contacts | Collection::Topics)
        && entity.encoded_bytes() >= MIN_RENDERED_BYTES
}
