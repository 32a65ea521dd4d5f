//! Merges two contacts, undoes a merge, and shows its preview.

use grapevine_contacts_model::{Contact, Region, WriteStamp, merge_into, read_contact};
use grapevine_crdt::raw::{Dot, ReplicaId, Seq, Timestamp};
use grapevine_model::{EntityId, Role, merged};
use grapevine_service::{Caller, Preconditions, Reply, ServiceError, Session, Write};

use crate::{
    ContactCommand, Contacts,
    commands::{OtherContact, no_contact, no_other},
};

/// Maximum number of other contacts in a preview.
const MAX_PREVIEWED: usize = 100;

impl Contacts {
    /// Returns the contact `id` as it would be after merging `others` into it. Writes nothing.
    pub async fn preview_merge(
        &self,
        caller: &Caller,
        session: &Session,
        id: EntityId,
        others: Vec<EntityId>,
    ) -> Result<Contact, ServiceError> {
        if others.len() > MAX_PREVIEWED || others.contains(&id) {
            let detail = format!("with must have the ids of 1 to {MAX_PREVIEWED} other contacts");
            return Err(ServiceError::malformed("with", detail));
        }
        let reader = self.reads.read(caller, session).await?;
        let region = self.region.as_deref().and_then(Region::from_name);
        caller
            .long_read(move || {
                let mut entity = reader.entity(&id)?;
                let current = read_contact(id.key(), &entity).ok_or_else(no_contact)?;
                for (seq, other) in (1..).zip(&others) {
                    let other_entity = reader.entity(other)?;
                    if !other_entity.is_visible() {
                        return Err(no_other("with"));
                    }
                    let stamp = WriteStamp {
                        // No node has this replica id.
                        dot: Dot::new(ReplicaId::from_bytes([0; 16]), Seq::new(seq)),
                        time: Timestamp::from_unix_ms(reader.now_ms),
                        collected: None,
                        region,
                    };
                    let cells = merge_into(&entity, other.key(), &other_entity, stamp)?;
                    entity = merged(&entity, &cells);
                }
                let preview = read_contact(id.key(), &entity).ok_or_else(no_contact)?;
                Ok(Contact {
                    version: current.version,
                    ..preview
                })
            })
            .await
    }

    /// Merges the contact `other` into the contact `id`, or undoes that. `command` is
    /// [`ContactCommand::Merge`] or [`ContactCommand::Unmerge`].
    pub async fn write_both(
        &self,
        caller: &Caller,
        session: Session,
        [id, other]: [EntityId; 2],
        preconditions: Preconditions,
        command: fn(OtherContact) -> ContactCommand,
    ) -> Result<(Reply, String), ServiceError> {
        if id == other {
            let detail = "`other` must be the id of a different contact";
            return Err(ServiceError::malformed("other", detail));
        }
        caller.rights().check_for(Role::Write, &other)?;
        // An earlier attempt may have changed the other contact.
        self.confirmations
            .confirm_later(caller, other.partition().into())?;
        let command = command(OtherContact(other.clone()));
        let audited = caller.audit().begin(Role::Write, command.name());
        let audited = audited.with_entity(&other);
        let write = Write {
            id,
            command: command.into(),
            preconditions,
        };
        let result = self.writes.write(caller, session, write).await;
        audited.record(result)
    }
}
