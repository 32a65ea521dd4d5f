//! Decides how user data passes between a hub and a leaf with a scope, by the rules of their link.
//!
//! A bundle cannot wait for a poll of the other hubs. So a leaf takes the writes that a newer
//! bundle lacks for lost, and resets the partition. If another hub has them, they come back later.

use std::sync::Arc;

use grapevine_crdt::raw::{Seq, Timestamp, VersionVector};
use grapevine_model::{LeafScope, PartitionId, PartitionState, ScopeFilter};

use crate::{Snapshot, State, StoreError};

/// Returns a partition of a hub with the vector and the GC frontier that a leaf sees.
pub(super) fn project(
    state: &State,
    partition: PartitionId,
    scope: &Arc<LeafScope>,
) -> Arc<PartitionState> {
    let whole = state.partition(partition);
    let all = state.scopes().cloned().unwrap_or_default();
    ScopeFilter::new(scope, &all, &whole.vector).project(whole)
}

/// Returns `vector` as a hub would store it.
pub(super) fn without_mark(vector: &VersionVector) -> VersionVector {
    vector.with([(LeafScope::MARK, Seq::ZERO)])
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
