//! An edit that a client made offline, as a command.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use grapevine_crdt::{Dot, Rank, Timestamp};
use grapevine_model::{Collection, EntityId, MergeContext, OfflineEdit};

use super::{
    Reply, Writer,
    cards::{assign_groups_at, assign_stale_groups},
};
use crate::ServiceError;

/// The client of an edit that arrives within this time was online, and knew of earlier renames of
/// groups (milliseconds).
const MAX_ONLINE_DELAY_MS: u64 = 10_000;

/// An edit that merges as if a replica had made it at the time `requested_time`. [`MergeContext`]
/// explains the times.
#[derive(Debug)]
pub struct OfflineCommand {
    pub(crate) edit: OfflineEdit,
    pub(crate) requested_time: Timestamp,
    pub(crate) forgotten: Rank,
    pub(crate) until: Timestamp,
    /// The writes of the earlier edits of this request to the same entity. The client had seen
    /// them.
    pub(crate) own: Arc<Mutex<BTreeSet<Dot>>>,
}

impl OfflineCommand {
    pub(super) fn run(
        self,
        id: &EntityId,
        writer: &mut Writer<'_, '_, '_, '_>,
    ) -> Result<Reply, ServiceError> {
        let mut own = self
            .own
            .lock()
            .expect("the store catches a panic of an edit");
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
                region: context.region,
                writer: context.writer,
                until: self.until,
            });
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
