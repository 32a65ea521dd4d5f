//! The choice of replicas during one request, as some of them refuse it or do not respond.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use grapevine_cluster::ShardMap;
use grapevine_model::{PartitionId, PartitionSet};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{Router, router::Routes};
use crate::ServiceError;

/// The time for which a request tries replicas again that have refused it. While a partition moves,
/// the shard map is out of date for a moment.
const RETRY_FOR: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The time for which requests wait for an owner after the shard map has changed. A node that
/// begins a new incarnation drops its links, and opens them again at once.
const RECONNECT_WITHIN: Duration = Duration::from_secs(2);
/// A node whose call failed only after this time may be cut off.
const SLOW_FAILURE_AFTER: Duration = Duration::from_secs(1);
/// The time for which requests prefer other replicas to such a node. After it, the shard map shows
/// whether the node is down.
const AVOID_FOR: Duration = Duration::from_secs(15);

/// The nodes that did not respond lately, each with the time of its failure.
#[derive(Debug, Default)]
pub(crate) struct Suspects(Mutex<BTreeMap<Uuid, Instant>>);

impl Suspects {
    fn current(&self) -> Vec<Uuid> {
        let mut suspects = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        suspects.retain(|_, since| since.elapsed() < AVOID_FOR);
        suspects.keys().copied().collect()
    }

    fn insert(&self, store: Uuid) {
        let mut suspects = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        suspects.insert(store, Instant::now());
    }
}

/// The newest shard map in which a request found no replica, and the time of the first such
/// request.
#[derive(Debug, Default)]
pub(crate) struct MapChange(Mutex<Option<(Arc<ShardMap>, Instant)>>);

impl MapChange {
    fn is_recent(&self, router: &Router) -> bool {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let map = router.map();
        if last.as_ref().map(|(last, _)| last) != map.as_ref() {
            *last = map.map(|map| (map, Instant::now()));
        }
        last.as_ref()
            .is_some_and(|(_, since)| since.elapsed() < RECONNECT_WITHIN)
    }
}

/// The replicas that one request has tried in vain.
pub(crate) struct Attempts<'a> {
    router: &'a Router,
    /// The replicas that another coordinator has chosen.
    preferred: &'a Routes,
    refusals: BTreeMap<Uuid, PartitionSet>,
    first_refusal: Option<Instant>,
    planned_at: Instant,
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
            && self.router.map_change.is_recent(self.router)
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
        let (mut routes, mut unreachable) = (Routes::new(), PartitionSet::EMPTY);
        for partition in partitions.iter() {
            let is_in = |routes: &Routes, store: &Uuid| {
                routes.get(store).is_some_and(|it| it.contains(partition))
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

    /// Like [`Self::refused`], for a call that ended without a response after `took`.
    pub(crate) fn failed(&mut self, store: Uuid, partitions: PartitionSet, took: Duration) {
        self.refused(store, partitions);
        if took >= SLOW_FAILURE_AFTER {
            self.router.suspects.insert(store);
        }
    }

    /// Returns the error for a partition that has no replica.
    pub(crate) fn no_replica(&self, partition: PartitionId) -> ServiceError {
        self.router.no_replica(partition)
    }
}
