//! A hint, and the writes that can become one.

use grapevine_contacts::{ContactDraft, offline_creation, offline_patch};
use grapevine_model::{
    EntityId, OfflineEdit,
    kv::{EncodedValue, offline_operation},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::id::HintId;
use crate::{Command, ContactCommand, KvCommand, Preconditions, Write, commands::Origin};

/// A write that is safe as an offline edit without a version.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HintedWrite {
    pub(super) target: EntityId,
    change: Change,
    /// The client, which is the author of a change of a contact.
    pub(super) origin: Origin,
}

/// A hint as it is sent to a replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HintEdit {
    id: HintId,
    target: EntityId,
    change: Change,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Change {
    Put(EncodedValue),
    Delete,
    /// With the hash of the request, if it has an idempotency key.
    Create(Box<ContactDraft>, Option<[u8; 32]>),
    Patch(Value),
}

impl HintedWrite {
    /// Returns `None` if the write needs the stored data, or has a condition, a lease or a
    /// lifetime.
    pub(crate) fn from_write(write: &Write, origin: &Origin) -> Option<Self> {
        if write.preconditions != Preconditions::default() {
            return None;
        }
        let change = match &write.command {
            Command::Kv(KvCommand::Put(value)) if value.expires_ms.is_none() => {
                Change::Put(value.clone())
            }
            Command::Kv(KvCommand::Delete) => Change::Delete,
            Command::Contact(ContactCommand::Create { draft, request }) => {
                Change::Create(draft.clone(), *request)
            }
            Command::Contact(ContactCommand::Patch(patch)) if offline_patch(patch).is_some() => {
                Change::Patch(patch.clone())
            }
            _ => return None,
        };
        Some(Self {
            target: write.id.clone(),
            change,
            origin: origin.clone(),
        })
    }

    /// Returns the name of the operation, as in an offline edit.
    pub(super) const fn operation(&self) -> &'static str {
        match self.change {
            Change::Put(_) => "put",
            Change::Delete => "delete",
            Change::Create(..) => "create",
            Change::Patch(_) => "patch",
        }
    }

    pub(super) fn into_edit(self, id: HintId) -> HintEdit {
        let Self { target, change, .. } = self;
        HintEdit { id, target, change }
    }
}

impl HintEdit {
    /// Returns the offline edit. Fails if this version cannot read its patch.
    pub(crate) fn to_offline_edit(&self) -> Result<OfflineEdit, String> {
        let Self { id, target, change } = self.clone();
        let operation = match change {
            Change::Put(value) => offline_operation(Some(value)),
            Change::Delete => offline_operation(None),
            Change::Create(draft, request) => {
                let own = || blake3::hash(id.0.as_bytes()).into();
                offline_creation(draft, request.unwrap_or_else(own))
            }
            Change::Patch(patch) => offline_patch(&patch).ok_or("the patch cannot be read")?,
        };
        let at_ms = i64::try_from(id.unix_ms()).unwrap_or(i64::MAX);
        Ok(OfflineEdit::without_version(id.0, target, at_ms, operation))
    }
}
