//! The call `Changes`, and the pages that a coordinator makes of its responses.
//!
//! Invariant 24: a replica reads a page only from a snapshot that includes the known vector.
//! Invariant 25: it refuses a base that lacks deletions which it may have collected.
//! Invariant 26: an entity is skipped as sent only if the same replica read the earlier pages of
//! its partition from the same base.
//!
//! Without these rules, a new position could cover a write that was never sent, an old value could
//! replace a newer one, or the client could miss a deletion.

use std::{collections::BTreeMap, fmt::Debug, sync::Arc};

use futures_util::future::join_all;
use grapevine_cluster::calls::{Call, Handler};
use grapevine_crdt::raw::Entity;
use grapevine_data::ServiceError;
use grapevine_model::{
    Cut, EntityId, Horizon, KeyRanges, LogCursor, PartitionId, PartitionSet, map::FieldFilter,
};
use grapevine_positions::{base_hash, retains_deletions_in};
use grapevine_requests::{ServiceCall, ServiceCallError};
use grapevine_store::{
    ChangesCursor, DeltaBudget, PositionError, RequiredWrites, Selection, Snapshot, State,
    read_changes, run_blocking,
};
use serde::{Deserialize, Serialize};
use tokio::{sync::Semaphore, time::Instant};
use uuid::Uuid;

use crate::{Coordinator, ReadServer, attempts::Attempts, sessions::require_writes};

/// Each further round of calls for one page covers this many times more writes.
const ROUND_GROWTH: u64 = 4;

/// The start of a page: the part of a `PageCursor` that concerns the log.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct PageStart {
    pub(super) partition: PartitionId,
    pub(super) after: Option<LogCursor>,
    pub(super) base_hash: Option<[u8; 8]>,
}

/// Asks for one page of the changes in some partitions.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ChangesCall {
    partitions: PartitionSet,
    /// The writes that the client has; `None` in a first reading.
    pub(super) base: Option<RequiredWrites>,
    /// The known vectors.
    needs: RequiredWrites,
    start: PageStart,
    selection: KeyRanges,
    filters: Vec<(String, FieldFilter)>,
    max_entities: usize,
    max_bytes: usize,
}

/// One page of changes.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ChangesResponse {
    /// The current entities, in the order of their partitions.
    pub(super) entities: Vec<(EntityId, Entity)>,
    /// `None` after the last page.
    pub(super) next: Option<PageStart>,
    /// The entries in which the vectors of the replica are above `needs`.
    pub(super) ahead: RequiredWrites,
}

/// The changes that a reading covers.
#[derive(Clone, Copy)]
pub(super) struct ChangeRange<'a> {
    /// The writes that the client has; `None` in a first reading.
    pub(super) base: Option<&'a Cut>,
    /// The known cut. It includes `base`, unless the client accepts a node that is behind.
    pub(super) known: &'a State,
    pub(super) selection: &'a KeyRanges,
    /// Prefixes with their field filters, if a page may lack the maps that do not match.
    pub(super) filters: &'a [(String, FieldFilter)],
}

impl PageStart {
    pub(super) const fn at(partition: PartitionId) -> Self {
        Self {
            partition,
            after: None,
            base_hash: None,
        }
    }
}

impl ChangeRange<'_> {
    /// Counts the known writes to a partition that the base lacks.
    pub(super) fn lag(&self, partition: PartitionId) -> u64 {
        let known = &self.known.partition(partition).vector;
        match self.base {
            Some(base) => base.vector(partition).lag_behind(known),
            None => known.writes(),
        }
    }

    /// Returns the partitions whose base lacks known writes.
    pub(super) fn changed(&self) -> PartitionSet {
        let partitions = PartitionId::user_partitions();
        partitions
            .filter(|partition| self.lag(*partition) > 0)
            .collect()
    }

    pub(super) fn call(
        &self,
        partitions: PartitionSet,
        start: PageStart,
        budget: DeltaBudget,
    ) -> ChangesCall {
        ChangesCall {
            partitions,
            base: (self.base)
                .map(|base| RequiredWrites::from_vectors(partitions, |id| base.vector(id))),
            needs: RequiredWrites::from_vectors(partitions, |id| &self.known.partition(id).vector),
            start,
            selection: self.selection.clone(),
            filters: self.filters.to_vec(),
            max_entities: budget.entities,
            max_bytes: budget.bytes,
        }
    }
}

impl Call for ChangesCall {
    const NAME: &'static str = "changes";
    type Response = ChangesResponse;
    type Error = ServiceError;
}

impl ServiceCall for ChangesCall {
    fn required_writes(&mut self) -> Vec<&mut RequiredWrites> {
        self.base.iter_mut().chain([&mut self.needs]).collect()
    }
}

impl Handler<ChangesCall> for ReadServer {
    async fn handle(&self, call: ChangesCall) -> Result<ChangesResponse, ServiceError> {
        let owner = self.clients.admit_owner();
        self.wait_for_required(&owner, call.partitions, &call.needs)
            .await?;
        let snapshot = self.local.store.snapshot();
        let positions = Arc::clone(self.local.checkpoints.positions());
        let store = self.local.store.identity().store_id;
        change_read(&self.change_reads, move || {
            call.read(&snapshot, &*positions.horizon(&snapshot)?, store)
        })
        .await
    }
}

impl ChangesCall {
    fn read(
        &self,
        snapshot: &Snapshot,
        horizon: &Horizon,
        store: Uuid,
    ) -> Result<ChangesResponse, ServiceError> {
        require_writes(snapshot, self.partitions, &self.needs)?;
        let base = self.base.as_ref().map(RequiredWrites::to_cut);
        let base = base.as_ref();
        // `read_changes` skips the other partitions, because they are empty here.
        let mut state = State::default();
        let mut ahead = RequiredWrites::default();
        for id in self.partitions.iter() {
            let stored = snapshot.state().partition(id);
            if base.is_some_and(|base| !retains_deletions_in(id, stored, horizon, base)) {
                return Err(PositionError::Gone.into());
            }
            let needed = self.needs.0.get(&id).cloned().unwrap_or_default();
            ahead.insert(id, &stored.vector.raised_above(&needed).collect());
            state.set(id, (**stored).clone());
        }
        // Replicas collect garbage at different times, so an entity may have other dots elsewhere.
        let hash = |id| {
            let hash = u64::from_be_bytes(base_hash(base, id)) ^ store.as_u64_pair().1;
            hash.to_be_bytes()
        };
        let start = self.start;
        let replicas = state.partition(start.partition).vector.iter();
        let cursor = ChangesCursor {
            partition: start.partition,
            after: start
                .after
                .and_then(|cursor| cursor.dot(replicas.map(|(id, _)| id))),
            has_same_base: start.base_hash == Some(hash(start.partition)),
        };
        let budget = DeltaBudget {
            entities: self.max_entities,
            bytes: self.max_bytes,
        };
        let selection = Selection::filtered(snapshot, &self.selection, &self.filters, budget)?;
        let page = read_changes(snapshot, &state, base, cursor, budget, &selection)?;
        Ok(ChangesResponse {
            entities: page.entities,
            next: page.next.map(|next| PageStart {
                partition: next.partition,
                after: next.after.map(LogCursor::behind),
                base_hash: next.has_same_base.then(|| hash(next.partition)),
            }),
            ahead,
        })
    }
}

/// Runs `read`, which may block, on a replica.
pub(super) async fn change_read<T: Send + 'static>(
    permits: &Arc<Semaphore>,
    read: impl FnOnce() -> Result<T, ServiceError> + Send + 'static,
) -> Result<T, ServiceError> {
    let permit = Arc::clone(permits).acquire_owned().await;
    let permit = permit.map_err(ServiceError::internal)?;
    let read = run_blocking(move || (read(), permit).0);
    read.await.map_err(ServiceError::internal)?
}

/// The entities of one partition, and the start of its next page if they are not all.
type PartitionPage = (Vec<(EntityId, Entity)>, Option<PageStart>);

impl Coordinator {
    /// Returns the page of `range` that begins at `start`. Each round calls the replicas of as
    /// many partitions as may fill the page.
    pub(super) async fn gather_changes(
        &self,
        range: ChangeRange<'_>,
        mut start: PageStart,
        mut budget: DeltaBudget,
    ) -> Result<ChangesResponse, ServiceError> {
        let changed = range.changed().iter();
        let mut pending: PartitionSet = changed.filter(|id| *id >= start.partition).collect();
        let mut writes = budget.entities as u64;
        // An old position must be refused with the first page, whichever partition makes it old.
        let horizon = self.local.checkpoints.horizon()?;
        if range.base.is_some_and(|base| {
            pending
                .iter()
                .any(|id| !base.vector(id).includes(horizon.cut.vector(id)))
        }) {
            writes = u64::MAX;
        }
        let mut page = ChangesResponse::default();
        while let Some(first) = pending.iter().next() {
            if first != start.partition {
                start = PageStart::at(first);
            }
            if budget.entities == 0 || budget.bytes == 0 {
                page.next = Some(start);
                break;
            }
            let round = first_partitions(range, pending, writes);
            writes = writes.saturating_mul(ROUND_GROWTH);
            let mut pages = self.read_round(range, round, start, budget).await?;
            for partition in round.iter() {
                let (mut entities, next) = pages.remove(&partition).unwrap_or_default();
                entities.retain(|(id, _)| range.selection.contains(id));
                if entities.len() > budget.entities {
                    // The next round reads only as many of them as fit.
                    writes = 1;
                    break;
                }
                budget.entities -= entities.len();
                budget.bytes = budget.bytes.saturating_sub(encoded_bytes(&entities));
                page.entities.extend(entities);
                if next.is_some() {
                    return Ok(ChangesResponse { next, ..page });
                }
                pending.remove(partition);
                if budget.bytes == 0 {
                    break;
                }
            }
        }
        Ok(page)
    }

    /// Reads `partitions` in parallel, each from one replica. Another replica takes the partitions
    /// of one that fails.
    async fn read_round(
        &self,
        range: ChangeRange<'_>,
        mut partitions: PartitionSet,
        start: PageStart,
        budget: DeltaBudget,
    ) -> Result<BTreeMap<PartitionId, PartitionPage>, ServiceError> {
        let mut pages = BTreeMap::<_, PartitionPage>::new();
        let mut attempts = Attempts::new(&self.router);
        let mut last_error = None;
        while !partitions.is_empty() {
            let (routes, unreachable) = attempts.plan(partitions).await;
            if let Some(partition) = unreachable.iter().next() {
                return Err(last_error.unwrap_or_else(|| self.router.no_replica(partition)));
            }
            let read = |(replica, ids): (&Uuid, &PartitionSet)| {
                let replica = *replica;
                let call = range.call(*ids, start, budget);
                let began = Instant::now();
                async move {
                    let response = self.server.call(replica, call).await;
                    (response, began.elapsed())
                }
            };
            let responses = join_all(routes.iter().map(read)).await;
            for ((replica, ids), (response, took)) in routes.into_iter().zip(responses) {
                match response {
                    Ok(response) => {
                        partitions = partitions.difference(ids);
                        for (id, entity) in response.entities {
                            pages
                                .entry(id.partition())
                                .or_default()
                                .0
                                .push((id, entity));
                        }
                        if let Some(next) = response.next {
                            pages.entry(next.partition).or_default().1 = Some(next);
                        }
                    }
                    Err(ServiceCallError::Failed(error @ ServiceError::Gone(_))) => {
                        return Err(error);
                    }
                    Err(ServiceCallError::Failed(error)) => {
                        attempts.refused(replica, ids);
                        last_error = Some(error);
                    }
                    Err(ServiceCallError::NotRun(_) | ServiceCallError::NoResponse(_)) => {
                        attempts.failed(replica, ids, took);
                    }
                }
            }
        }
        Ok(pages)
    }
}

/// Returns the first of `partitions` that together have at least `writes` new writes, or all.
fn first_partitions(range: ChangeRange<'_>, partitions: PartitionSet, writes: u64) -> PartitionSet {
    let mut covered = 0_u64;
    let is_needed = |partition: &PartitionId| {
        let before = covered;
        covered = covered.saturating_add(range.lag(*partition));
        before <= writes
    };
    partitions.iter().take_while(is_needed).collect()
}

fn encoded_bytes(entities: &[(EntityId, Entity)]) -> usize {
    entities
        .iter()
        .map(|(_, entity)| entity.encoded_bytes())
        .sum()
}

#[cfg(test)]
mod tests;
