//! The choice of replicas during one request, as some of them refuse it or do not respond.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use grapevine_data::ServiceError;
use grapevine_model::{PartitionId, PartitionSet};
use grapevine_requests::{PartitionCall, Routes, ServiceCallError};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::{Router, suspects::RECONNECT_WITHIN};

/// The time for which a request tries replicas again that have refused it. While a partition moves,
/// the shard map is out of date for a moment.
const RETRY_FOR: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// A node whose call failed only after this time may be cut off.
const SLOW_FAILURE_AFTER: Duration = Duration::from_secs(1);

/// The replicas that one request has tried in vain.
pub(crate) struct Attempts<'a> {
    router: &'a Router,
    /// The replicas that another coordinator has chosen.
    preferred: &'a Routes,
    refusals: BTreeMap<Uuid, PartitionSet>,
    first_refusal: Option<Instant>,
    planned_at: Instant,
    /// The last error that was specific to its replica, such as damaged data.
    last_error: Option<ServiceError>,
}

impl<'a> Attempts<'a> {
    pub(crate) fn new(router: &'a Router) -> Self {
        static NONE: Routes = Routes::new();
        Self::preferring(router, &NONE)
    }

    /// Like [`Self::new`], but tries the replicas in `preferred` first.
    pub(crate) fn preferring(router: &'a Router, preferred: &'a Routes) -> Self {
        Self {
            router,
            preferred,
            refusals: BTreeMap::new(),
            first_refusal: None,
            last_error: None,
            planned_at: Instant::now(),
        }
    }

    /// Chooses a replica for each partition. Also returns the partitions that have none.
    pub(crate) async fn plan(&mut self, partitions: PartitionSet) -> (Routes, PartitionSet) {
        let mut plan = self.choose(partitions);
        let was_refused = |refused: &PartitionSet| !refused.intersection(plan.1).is_empty();
        if self.refusals.values().any(was_refused)
            && self
                .first_refusal
                .is_some_and(|at| at.elapsed() < RETRY_FOR)
        {
            sleep(RETRY_PAUSE).await;
            self.refusals.clear();
            plan = self.choose(partitions);
        }
        let deadline = Instant::now() + RECONNECT_WITHIN;
        while !plan.1.is_empty()
            && self.router.map_change.is_recent(|| self.router.map())
            && Instant::now() < deadline
        {
            sleep(RETRY_PAUSE).await;
            plan = self.choose(partitions);
        }
        self.planned_at = Instant::now();
        plan
    }

    /// Like [`Self::plan`], without another attempt on replicas that have refused.
    pub(crate) fn choose(&self, partitions: PartitionSet) -> (Routes, PartitionSet) {
        let suspects = self.router.suspects.current();
        let mut routes = Routes::new();
        let mut unreachable = PartitionSet::EMPTY;
        for partition in partitions.iter() {
            let is_in = |routes: &Routes, store: &Uuid| {
                routes
                    .get(store)
                    .is_some_and(|partitions| partitions.contains(partition))
            };
            let candidates = self.router.candidates(partition).into_iter();
            let best = candidates
                .filter(|store| !is_in(&self.refusals, store))
                .min_by_key(|store| (suspects.contains(store), !is_in(self.preferred, store)));
            match best {
                Some(store) => routes.entry(store).or_default().insert(partition),
                None => unreachable.insert(partition),
            }
        }
        (routes, unreachable)
    }

    /// Notes that `store` does not serve `partitions` for this request.
    pub(crate) fn refused(&mut self, store: Uuid, partitions: PartitionSet) {
        let refused = self.refusals.entry(store).or_default();
        *refused = refused.union(partitions);
        self.first_refusal.get_or_insert(self.planned_at);
    }

    /// Like [`Self::refused`], with the error for the client if no other replica can help.
    pub(crate) fn refused_with(
        &mut self,
        store: Uuid,
        partitions: PartitionSet,
        error: ServiceError,
    ) {
        self.refused(store, partitions);
        self.last_error = Some(error);
    }

    /// Returns the error for a partition whose replicas were all tried.
    pub(crate) fn into_error(self, partition: PartitionId) -> ServiceError {
        self.last_error
            .unwrap_or_else(|| self.router.no_replica(partition))
    }

    /// Like [`Self::refused`], for a call that ended without a response after `took`.
    pub(crate) fn failed(&mut self, store: Uuid, partitions: PartitionSet, took: Duration) {
        self.refused(store, partitions);
        if took >= SLOW_FAILURE_AFTER {
            self.router.suspects.insert(store);
        }
    }
}

impl Router {
    /// Runs `call` until it has succeeded for each partition in `left` on one replica.
    pub(crate) async fn call_replicas(
        &self,
        mut left: PartitionSet,
        call: PartitionCall<'_>,
    ) -> Result<(), ServiceError> {
        let mut attempts = Attempts::new(self);
        while !left.is_empty() {
            let (routes, unreachable) = attempts.plan(left).await;
            if let Some(partition) = unreachable.iter().next() {
                return Err(attempts.into_error(partition));
            }
            let began = Instant::now();
            let mut calls = Vec::new();
            for (store, partitions) in routes {
                let call = call(store, partitions);
                calls.push(async move { (store, partitions, call.await, began.elapsed()) });
            }
            for (store, partitions, result, duration) in join_all(calls).await {
                match result {
                    Ok(()) => left = left.difference(partitions),
                    // Another replica may have intact data, or an index that is ready.
                    Err(ServiceCallError::Failed(
                        error @ (ServiceError::Damaged(_) | ServiceError::Overloaded(_)),
                    )) => {
                        attempts.refused_with(store, partitions, error);
                    }
                    Err(ServiceCallError::Failed(error)) => return Err(error),
                    Err(ServiceCallError::NotRun(_) | ServiceCallError::NoResponse(_)) => {
                        attempts.failed(store, partitions, duration);
                    }
                }
            }
        }
        Ok(())
    }
}
