//! The notice about a commit that watchers of this node receive: the changed entities, from local
//! and remote writes.

use std::sync::Arc;

use grapevine_model::EntityId;

use crate::{Changes, Snapshot, Table, layout};

/// One group commit.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The entities that gained or lost a cell, each once.
    pub ids: Arc<[EntityId]>,
    /// The snapshot after this group and before the next.
    pub snapshot: Arc<Snapshot>,
}

/// Returns the entities whose rows change, each once.
pub(crate) fn changed_ids(changes: &Changes) -> Vec<EntityId> {
    let rows = changes.rows.iter();
    rows.filter(|((table, _), _)| *table == Table::Entities)
        .filter_map(|((_, key), _)| layout::parse_entity_key(key).ok())
        .collect()
}
