//! The notice about a commit that watchers of this node receive: the changed entities, from local
//! and remote writes.

use std::sync::Arc;

use grapevine_model::{EntityId, PartitionId};

use crate::{Changes, Snapshot, Table, layout};

/// One group commit.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The entities that gained or lost a cell, each once.
    pub ids: Arc<[EntityId]>,
    /// The snapshot after this group and before the next.
    pub snapshot: Arc<Snapshot>,
}

/// Returns the entities of present partitions whose rows change, each once.
pub(crate) fn changed_ids(changes: &Changes) -> Vec<EntityId> {
    let present = changes.state.present();
    let is_present = |number: &u8| present.contains(PartitionId::new(*number));
    let rows = changes.rows.iter();
    rows.filter(|((table, key), _)| {
        *table == Table::Entities && key.first().is_some_and(is_present)
    })
    .filter_map(|((_, key), _)| layout::parse_entity_key(key).ok())
    .collect()
}
