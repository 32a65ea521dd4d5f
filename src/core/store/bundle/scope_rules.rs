//! Decides how user data passes between a hub and a leaf with a scope, by the rules of their link.
//!
//! A bundle cannot wait for a poll of the other hubs. So a leaf takes the writes that a newer
//! bundle lacks for lost, and resets the partition. If another hub has them, they come back later.

use std::sync::Arc;

use grapevine_crdt::raw::{Seq, Timestamp, VersionVector};
use grapevine_model::{
    EntityCells, Frontier, LeafId, LeafScope, PartitionId, PartitionSet, PartitionState,
};

use super::format::PartitionHead;
use crate::{Snapshot, State, StoreError};

/// Returns the partitions that pass between a hub and a scoped leaf. Each has its own checkpoints.
pub(super) fn shared_partitions() -> PartitionSet {
    PartitionSet::ALL.difference(PartitionId::checkpoints().into())
}

/// Returns a partition of a hub with the vector and the GC frontier that a leaf sees.
pub(super) fn project(state: &State, partition: PartitionId, scope: &LeafScope) -> PartitionState {
    let scopes = state.scopes().into_iter().flat_map(|scopes| scopes.iter());
    let writers: Vec<&Arc<LeafScope>> = scopes.filter(|other| scope.sees(other)).collect();
    let visible = |vector: &VersionVector| {
        let entries = vector.iter().filter(|(replica, _)| {
            !LeafId::is_scoped(*replica) || writers.iter().any(|writer| writer.owns(*replica))
        });
        entries
            .collect::<VersionVector>()
            .with([(LeafScope::MARK, scope.version())])
    };
    let whole = state.partition(partition);
    let mut projected = PartitionState::default();
    projected.join(&visible(&whole.vector));
    projected.raise_frontier(&Frontier {
        vector: visible(&whole.frontier.vector),
        rank: whole.frontier.rank,
    });
    projected.unclaimed = whole.unclaimed;
    projected.damaged = Arc::clone(&whole.damaged);
    projected
}

/// Returns `vector` as a hub would store it.
pub(super) fn without_mark(vector: &VersionVector) -> VersionVector {
    vector.with([(LeafScope::MARK, Seq::ZERO)])
}

/// Returns true if a hub with the vector `ours` may claim the writes of a leaf, as far as these
/// `entities` of its bundle show. It must have all foreign writes that have replaced them.
pub(super) fn is_clean(
    scope: &LeafScope,
    ours: &VersionVector,
    head: &PartitionHead,
    entities: &[EntityCells],
) -> bool {
    let writable = entities.iter().filter(|entity| scope.may_write(&entity.id));
    let mut dots = writable
        .flat_map(|entity| &entity.cells)
        .map(|new| new.cell.dot);
    ours.includes(&without_mark(&head.frontier.vector))
        && dots.all(|dot| scope.owns(dot.replica) || ours.covers(dot) || !head.vector.covers(dot))
}

/// At a leaf: returns the time at which an admin has set its scope.
pub(super) fn scope_time(snapshot: &Snapshot) -> Result<Timestamp, StoreError> {
    let mut time = Timestamp::ZERO;
    for scope in snapshot
        .state()
        .scopes()
        .into_iter()
        .flat_map(|scopes| scopes.iter())
    {
        let entity = snapshot.entity(&LeafScope::entity_id(scope.name()))?;
        let entity = entity.unwrap_or_default();
        time = entity
            .cells()
            .map(|(_, cell)| cell.rank.time())
            .fold(time, Ord::max);
    }
    Ok(time)
}
