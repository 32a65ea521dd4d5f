//! The creation of a contact, with most of its work done before its turn on the writer.

use std::sync::Arc;

use grapevine_contacts_model::NewContact;
use grapevine_model::{EntityId, FeatureName};
use grapevine_service::{
    CommandWriter, FeatureCommand, Preconditions, Reply, RequestContext, ServiceError,
};
use grapevine_store::{Rows, read_entity};
use serde::Serialize;

use super::{
    ContactCommand, ContactWriter,
    common::{check_contact, region, reply, stamp},
};

/// A command whose contact did not exist in a recent snapshot.
#[derive(Clone, Debug, Serialize)]
pub(super) struct PreparedCreation {
    #[serde(skip)]
    command: Arc<ContactCommand>,
    #[serde(skip)]
    contact: NewContact,
}

impl PreparedCreation {
    /// Returns `None` unless `command` would create a contact in `rows`.
    pub(super) fn new(
        command: Arc<ContactCommand>,
        id: &EntityId,
        rows: &dyn Rows,
        context: &RequestContext,
    ) -> Option<Self> {
        let (draft, request) = match &*command {
            ContactCommand::Create { draft, request } => (draft, *request),
            ContactCommand::Put(draft) => (draft, None),
            _ => return None,
        };
        if read_entity(rows, id).ok()?.is_some() {
            return None;
        }
        let contact = NewContact::new(id, draft, request, region(context))?;
        Some(Self { command, contact })
    }
}

impl FeatureCommand for PreparedCreation {
    fn feature(&self) -> FeatureName {
        self.command.feature()
    }

    fn changes(&self, id: &EntityId) -> Vec<(EntityId, &'static str)> {
        self.command.changes(id)
    }

    fn run(
        self: Arc<Self>,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let Self {
            command,
            mut contact,
        } = Arc::unwrap_or_clone(self);
        if !writer.batch.entity(id)?.is_empty() {
            return command.run(id, preconditions, writer);
        }
        // A random id was never used, and no other entity can refer to it.
        let has_random_id = matches!(*command, ContactCommand::Create { request: None, .. });
        ContactWriter::scope(writer, |writer| {
            writer.batch.set_index_rows(id, contact.index_rows.take());
            let result = writer.write(id, |edit| {
                check_contact(id, edit, preconditions)?;
                let mut stamp = stamp(edit, None);
                stamp.collected = stamp.collected.filter(|_| !has_random_id);
                let (cells, contact) = contact.finish(stamp);
                Ok((cells, reply(contact, true)))
            });
            writer.batch.set_index_rows(id, None);
            if has_random_id {
                writer.arrivals.clear();
            }
            result
        })
    }
}
