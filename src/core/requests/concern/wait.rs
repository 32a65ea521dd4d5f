//! Checks a write concern before the write, and waits for the confirmations after it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, try_join_all},
    stream::FuturesUnordered,
};
use grapevine_api::WriteConcern;
use grapevine_cluster::calls::Handler;
use grapevine_crdt::raw::VersionVector;
use grapevine_data::{Caller, ServiceError, TrackedWrites, WriteList, WriteTracker};
use grapevine_model::{PartitionId, PartitionSet};
use grapevine_store::RequiredWrites;
use tokio::time::{Instant, sleep_until, timeout_at};
use uuid::Uuid;

use super::{RETRY_AFTER, confirm::ConfirmCall};
use crate::{Confirmations, writes_to_confirm};

impl Confirmations {
    /// Returns the write concern of requests that name none.
    #[must_use]
    pub const fn default_write_concern(&self) -> WriteConcern {
        self.default
    }

    /// Returns the tracker for one request; `None` if the concern is 1, which needs none. Give it
    /// to the caller, and call [`Self::confirm`] before the response.
    #[must_use]
    pub fn write_tracker(&self, concern: Option<WriteConcern>) -> Option<WriteTracker> {
        let is_explicit = concern.is_some();
        let concern = concern.unwrap_or(self.default);
        let mut tracker = (concern != WriteConcern::ONE).then(|| WriteTracker::new(concern))?;
        tracker.is_explicit = is_explicit;
        Some(tracker)
    }

    /// Refuses a write whose concern the cluster cannot meet, even with all members up.
    pub fn check_concern(&self, caller: &Caller) -> Result<(), ServiceError> {
        let Some(tracker) = caller
            .tracker()
            .filter(|tracker| tracker.needs_confirmation())
        else {
            return Ok(());
        };
        if let Some(reason) = self.local.cluster.unmet() {
            return Err(ServiceError::NoReplica(reason));
        }
        let copies = self.replicas.current().copies()?;
        // A node that has run alone, and now has seeds, would be its own majority.
        if let Some(reason) = self.local.cluster.catching_up().filter(|_| copies == 1) {
            let detail = format!("this node does not know the other replicas yet: {reason}");
            return Err(ServiceError::NoReplica(detail));
        }
        let required = self.required_copies(tracker.concern(), copies);
        if required > copies {
            self.refused.inc();
            return Err(ServiceError::TooFewReplicas { required, copies });
        }
        Ok(())
    }

    /// Refuses the writes whose live replicas are too few for the concern that their request names.
    pub(crate) fn refuse_unconfirmable(&self, caller: &Caller, writes: &mut WriteList) {
        let Some(tracker) = caller
            .tracker()
            .filter(|tracker| tracker.is_explicit && tracker.needs_confirmation())
        else {
            return;
        };
        let replicas = self.replicas.current();
        for entry in writes {
            if let Ok(write) = entry
                && let Err(refusal) =
                    replicas.check_concern(tracker.concern(), write.partitions().collect())
            {
                self.refused.inc();
                *entry = Err(refusal);
            }
        }
    }

    /// Returns the number of stores that can confirm `writes` now; `None` while this node has just
    /// started, and does not know that yet.
    pub(super) fn live_stores(&self, writes: &TrackedWrites) -> Option<usize> {
        if self.local.cluster.catching_up().is_some() {
            return None;
        }
        let partitions = writes.needs.partitions().union(writes.unread);
        self.replicas.current().live_copies(partitions)
    }

    /// Checks the concern of a request whose result depends on what it reads in `partitions`. The
    /// response then waits for that data, even if the request writes nothing.
    pub fn confirm_later(
        &self,
        caller: &Caller,
        partitions: PartitionSet,
    ) -> Result<(), ServiceError> {
        self.check_concern(caller)?;
        if let Some(tracker) = caller.tracker() {
            tracker.add_partitions(partitions);
        }
        Ok(())
    }

    /// Waits until the writes of `caller` since the last call meet its write concern.
    pub async fn confirm(&self, caller: &Caller) -> Result<(), ServiceError> {
        match caller
            .tracker()
            .filter(|tracker| tracker.needs_confirmation())
        {
            Some(tracker) => Box::pin(self.confirm_recent(tracker)).await,
            None => Ok(()),
        }
    }

    async fn confirm_recent(&self, tracker: &WriteTracker) -> Result<(), ServiceError> {
        let mut writes = tracker.take_recent();
        if writes.is_empty() {
            return Ok(());
        }
        let began = Instant::now();
        let required = self.required_copies(tracker.concern(), self.replicas.current().copies()?);
        // The response does not wait for replicas that are known to be down.
        let awaited = self
            .live_stores(&writes)
            .map_or(required, |live| required.min(live.max(1)));
        let counted = self.count_stores(&mut writes, awaited, began + self.timeout);
        let confirmed = counted.await;
        tracker.put_back(&writes, confirmed);
        self.seconds.observe(began.elapsed().as_secs_f64());
        if confirmed < required {
            self.unconfirmed.inc();
            return Err(ServiceError::Unconfirmed {
                required,
                confirmed,
            });
        }
        Ok(())
    }

    /// Waits at most `within` until `required` stores have all writes of `tracker`, or all replicas
    /// have them. Returns the number of stores. Without writes, it counts the replicas that
    /// respond.
    pub async fn wait_for_stores(
        &self,
        tracker: &WriteTracker,
        required: usize,
        within: Duration,
    ) -> Result<usize, ServiceError> {
        let required = required.min(self.replicas.current().copies()?);
        let mut writes = tracker.take_below(required);
        let deadline = Instant::now() + within;
        let has_writes = !writes.is_empty();
        if !has_writes {
            if let Some(stores) = tracker.confirmed() {
                return Ok(stores);
            }
            let nothing = PartitionId::user_partitions()
                .map(|partition| (partition, VersionVector::default()));
            writes.needs = RequiredWrites(nothing.collect());
        }
        let counted = Box::pin(self.count_stores(&mut writes, required, deadline));
        let stores = self.local.unless_closing(counted).await;
        if has_writes {
            tracker.put_back(&writes, stores.as_ref().map_or(0, |stores| *stores));
        }
        stores.map(|stores| tracker.confirmed().unwrap_or(stores))
    }

    /// Asks the replicas until `required` stores have confirmed each partition of `writes`. Returns
    /// the lowest number of stores that a partition has then, or at `deadline`.
    pub(super) fn count_stores<'a>(
        &'a self,
        writes: &'a mut TrackedWrites,
        required: usize,
        deadline: Instant,
    ) -> BoxFuture<'a, usize> {
        Box::pin(async move {
            while self.read_vectors(writes, deadline).await.is_err() {
                sleep_until(deadline.min(Instant::now() + RETRY_AFTER)).await;
                if Instant::now() >= deadline {
                    return 0;
                }
            }
            if self.local.is_leaf() {
                let hubs = self.count_hubs(&writes.needs, required.saturating_sub(1), deadline);
                return hubs.await.saturating_add(1);
            }
            let mut count = ConfirmationCount::new(writes.needs.partitions());
            let mut calls = FuturesUnordered::new();
            let mut called = BTreeSet::new();
            loop {
                let lacking = count.below(required);
                if lacking.is_empty() {
                    return count.fewest();
                }
                for (store, partitions) in
                    self.replicas.current().stores(lacking).unwrap_or_default()
                {
                    let partitions = partitions.difference(count.confirmed_by(store));
                    let is_paused = || self.is_paused(store);
                    if !partitions.is_empty() && !is_paused() && called.insert(store) {
                        let needs = writes.needs.within(partitions);
                        calls.push(self.confirm_on(store, needs, deadline));
                    }
                }
                tokio::select! {
                    biased;
                    Some((store, confirmed)) = calls.next() => {
                        called.remove(&store);
                        count.add(store, confirmed);
                    }
                    () = sleep_until(deadline.min(Instant::now() + RETRY_AFTER)) => {}
                }
                if Instant::now() >= deadline {
                    // On a busy node, confirmations may be ready and not counted yet.
                    while let Some(Some((store, confirmed))) = calls.next().now_or_never() {
                        count.add(store, confirmed);
                    }
                    return count.fewest();
                }
            }
        })
    }

    /// Replaces the unread partitions of `writes` by their version vectors: those of this node, and
    /// those of the replicas to which it routes.
    async fn read_vectors(
        &self,
        writes: &mut TrackedWrites,
        deadline: Instant,
    ) -> Result<(), ServiceError> {
        let snapshot = self.local.store.snapshot();
        let local = writes.unread.intersection(snapshot.state().present());
        writes
            .needs
            .join(&writes_to_confirm(&self.local, &snapshot, local));
        drop(snapshot);
        let routes = self.replicas.current().sources(writes.unread)?;
        let calls = routes.into_iter().map(|(store, read)| async move {
            let needs = RequiredWrites::default();
            let within = deadline.saturating_duration_since(Instant::now());
            self.calls
                .call(self, store, ConfirmCall { needs, read }, within)
                .await
        });
        for vectors in try_join_all(calls).await? {
            writes.needs.join(&vectors);
        }
        writes.unread = PartitionSet::EMPTY;
        Ok(())
    }

    /// Returns `store`, and the partitions that it has confirmed.
    async fn confirm_on(
        &self,
        store: Uuid,
        needs: RequiredWrites,
        deadline: Instant,
    ) -> (Uuid, PartitionSet) {
        let partitions = needs.partitions();
        let read = PartitionSet::EMPTY;
        let call = ConfirmCall { needs, read };
        let is_confirmed = if store == self.local.store_id() {
            matches!(timeout_at(deadline, self.handle(call)).await, Ok(Ok(_)))
        } else {
            let within = deadline.saturating_duration_since(Instant::now());
            self.calls.call(self, store, call, within).await.is_ok()
        };
        if is_confirmed {
            return (store, partitions);
        }
        if Instant::now() < deadline {
            self.pause(store);
        }
        (store, PartitionSet::EMPTY)
    }
}

/// The confirmations so far. A store counts once, however often it restarts or responds.
struct ConfirmationCount {
    partitions: PartitionSet,
    confirmed: BTreeMap<Uuid, PartitionSet>,
}

impl ConfirmationCount {
    const fn new(partitions: PartitionSet) -> Self {
        Self {
            partitions,
            confirmed: BTreeMap::new(),
        }
    }

    fn add(&mut self, store: Uuid, partitions: PartitionSet) {
        let all = self.confirmed_by(store).union(partitions);
        self.confirmed.insert(store, all);
    }

    fn confirmed_by(&self, store: Uuid) -> PartitionSet {
        self.confirmed.get(&store).copied().unwrap_or_default()
    }

    fn stores(&self, partition: PartitionId) -> usize {
        let confirmed = self.confirmed.values();
        confirmed
            .filter(|partitions| partitions.contains(partition))
            .count()
    }

    /// Returns the partitions that fewer than `required` stores have confirmed.
    fn below(&self, required: usize) -> PartitionSet {
        let partitions = self.partitions.iter();
        partitions
            .filter(|partition| self.stores(*partition) < required)
            .collect()
    }

    fn fewest(&self) -> usize {
        let stores = self
            .partitions
            .iter()
            .map(|partition| self.stores(partition));
        stores.min().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_counts_once_and_only_for_the_partitions_that_it_has_confirmed() {
        let [one, two] = [1, 2].map(|number| PartitionSet::from(PartitionId::new(number)));
        let [ann, bob] = [1, 2].map(Uuid::from_u128);
        let mut count = ConfirmationCount::new(one.union(two));
        count.add(ann, one.union(two));
        count.add(ann, two);
        count.add(bob, one);
        assert_eq!((count.fewest(), count.below(2)), (1, two));
        count.add(bob, two);
        assert_eq!((count.fewest(), count.below(2)), (2, PartitionSet::EMPTY));
    }
}
