//! An edit that a client made offline, as a command.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use grapevine_contacts::SCHEMA;
use grapevine_crdt::{Dot, Rank, Timestamp};
use grapevine_model::{
    Collection, EditOutcome, EntityId, EntityVersion, MergeContext, OfflineEdit,
    set::{self, SetKey},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    Command, Reply, Writer,
    cards::{assign_groups_at, assign_stale_groups},
    sets,
    writer::Context,
};
use crate::{ServiceError, hints::HintEdit};

/// The client of an edit that arrives within this time was online, and knew of earlier renames of
/// groups (milliseconds).
const MAX_ONLINE_DELAY_MS: u64 = 10_000;

/// An edit that merges as if a replica had made it at the time `requested_time`. [`MergeContext`]
/// explains the times.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(into = "EncodedCommand", try_from = "EncodedCommand")]
pub struct OfflineCommand {
    pub(crate) edit: OfflineEdit,
    pub(crate) source: EditSource,
    pub(crate) requested_time: Timestamp,
    pub(crate) forgotten: Rank,
    pub(crate) until: Timestamp,
    /// The writes of the earlier edits of this request to the same entity. The client had seen
    /// them.
    pub(crate) own: Arc<Mutex<BTreeSet<Dot>>>,
}

/// The form of an edit that can be sent to a replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum EditSource {
    /// The JSON that a client has sent.
    Client(Value),
    /// A write that a coordinator has stored as a hint.
    Hint(HintEdit),
}

impl EditSource {
    pub(crate) fn read(&self) -> Result<OfflineEdit, String> {
        match self {
            Self::Client(json) => OfflineEdit::from_json(json, SCHEMA),
            Self::Hint(hint) => hint.to_offline_edit(),
        }
    }
}

/// A command as it is sent to a replica.
#[derive(Serialize, Deserialize)]
struct EncodedCommand {
    source: EditSource,
    requested_time: Timestamp,
    forgotten: Rank,
    until: Timestamp,
    own: BTreeSet<Dot>,
}

impl From<OfflineCommand> for EncodedCommand {
    fn from(command: OfflineCommand) -> Self {
        let own = command.own().clone();
        Self {
            source: command.source,
            requested_time: command.requested_time,
            forgotten: command.forgotten,
            until: command.until,
            own,
        }
    }
}

impl TryFrom<EncodedCommand> for OfflineCommand {
    type Error = String;

    fn try_from(command: EncodedCommand) -> Result<Self, String> {
        Ok(Self {
            edit: command.source.read()?,
            source: command.source,
            requested_time: command.requested_time,
            forgotten: command.forgotten,
            until: command.until,
            own: Arc::new(Mutex::new(command.own)),
        })
    }
}

/// The writes of the earlier edits of a request, as they were before one more edit.
pub(super) struct EditDots(Arc<Mutex<BTreeSet<Dot>>>, BTreeSet<Dot>);

impl EditDots {
    /// Forgets the write of an edit that is undone. Its dot will name another write.
    pub(super) fn restore(self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = self.1;
    }
}

impl Command {
    /// Returns what must be restored if this command runs again; `None` if it never does.
    pub(super) fn edit_dots(&self, context: &Context) -> Option<EditDots> {
        let (Self::Offline(command), Some(_)) = (self, &context.others) else {
            return None;
        };
        Some(EditDots(Arc::clone(&command.own), command.own().clone()))
    }
}

impl OfflineCommand {
    pub(super) fn own(&self) -> MutexGuard<'_, BTreeSet<Dot>> {
        self.own.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn run(
        self,
        id: &EntityId,
        writer: &mut Writer<'_, '_, '_, '_>,
    ) -> Result<Reply, ServiceError> {
        if Rank::at(self.requested_time) <= self.forgotten {
            let (outcome, version) = (EditOutcome::TooOld, EntityVersion::default());
            return Ok(Reply::Merged { outcome, version });
        }
        let set = SetKey::from_id(id).map(|set| sets::state(&set, writer));
        let generation = set.transpose()?.and_then(|state| state.generation());
        let mut own = self.own();
        let context = writer.context;
        let (reply, written) = writer.write(id, |edit| {
            let (mut cells, outcome) = self.edit.bring(MergeContext {
                entity: edit.entity,
                frontier: edit.frontier,
                vector: edit.vector,
                dot: edit.dot,
                time: edit.time,
                own: &own,
                forgotten: self.forgotten,
                edit_time: self.requested_time,
                region: context
                    .region
                    .as_ref()
                    .map(grapevine_contacts::Region::code),
                writer: context.writer,
                until: self.until,
            });
            if let Some(generation) = generation {
                set::join(&mut cells, generation);
            }
            let age_ms = context.now_ms.saturating_sub(self.requested_time.unix_ms());
            if id.collection() == Collection::Contacts {
                if age_ms > MAX_ONLINE_DELAY_MS {
                    assign_stale_groups(edit, &mut cells)?;
                } else {
                    assign_groups_at(edit, &mut cells, self.requested_time)?;
                }
            }
            let mut after = edit.entity.clone();
            after.merge_under(None, cells.iter().cloned());
            let written = (!cells.is_empty()).then_some(edit.dot);
            let seen = own.iter().copied().chain(written).collect();
            let version = self.edit.version_after(&after, &seen, edit.vector);
            Ok((cells, (Reply::Merged { outcome, version }, written)))
        })?;
        own.extend(written);
        Ok(reply)
    }
}
