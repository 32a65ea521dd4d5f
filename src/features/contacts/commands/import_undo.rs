//! Undoes the change that an import made to one contact.

use grapevine_contacts_model::{ContactVersion, import_undo::ImportChange};
use grapevine_crdt::raw::Timestamp;
use grapevine_model::EntityId;
use grapevine_service::{Reply, ServiceError};
use grapevine_store::read_history;
use serde::{Deserialize, Serialize};

use super::{ContactReply, ContactWriter, assign_stale_groups, stamp};

/// The undo of an import, for one contact.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ImportUndo {
    pub(crate) change: ImportChange,
    /// Older versions have expired, even if the store still has them.
    pub(crate) history_since: Timestamp,
}

impl ImportUndo {
    pub(super) fn run(
        &self,
        id: &EntityId,
        writer: &mut ContactWriter<'_, '_, '_>,
    ) -> Result<Reply, ServiceError> {
        let history: Vec<ContactVersion> = read_history(writer.batch.rows(), id)?
            .into_iter()
            // A version of this commit has no time yet.
            .filter(|(at, _)| *at == Timestamp::ZERO || *at >= self.history_since)
            .map(|(_, version)| version)
            .collect();
        let change = &self.change;
        writer.write(id, |edit| {
            Ok((
                change.restore_trash_values(edit.entity, &history, stamp(edit, None)),
                (),
            ))
        })?;
        writer.write(id, |edit| {
            let (mut cells, outcome) = change.undo(edit.entity, &history, stamp(edit, None));
            assign_stale_groups(edit, &mut cells)?;
            Ok((cells, ContactReply::ImportUndone(outcome).into()))
        })
    }
}
