//! A coordinator's record of recent failures, beyond the request that had them.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_cluster::ShardMap;
use grapevine_util::mutex::lock;
use tokio::time::Instant;
use uuid::Uuid;

/// The time for which requests wait for an owner after the shard map has changed. A node that
/// begins a new incarnation drops its links, and opens them again at once.
pub(crate) const RECONNECT_WITHIN: Duration = Duration::from_secs(2);
/// The time for which requests prefer other replicas to a node that may be cut off. After it, the
/// shard map shows whether the node is down.
const AVOID_FOR: Duration = Duration::from_secs(15);

/// The nodes that did not respond lately, each with the time of its failure.
#[derive(Debug, Default)]
pub(crate) struct Suspects(Mutex<BTreeMap<Uuid, Instant>>);

impl Suspects {
    pub(crate) fn current(&self) -> Vec<Uuid> {
        let mut suspects = lock(&self.0);
        suspects.retain(|_, since| since.elapsed() < AVOID_FOR);
        suspects.keys().copied().collect()
    }

    pub(crate) fn insert(&self, store: Uuid) {
        lock(&self.0).insert(store, Instant::now());
    }
}

/// The newest shard map in which a request found no replica, and the time of the first such
/// request.
#[derive(Debug, Default)]
pub(crate) struct MapChange(Mutex<Option<(Arc<ShardMap>, Instant)>>);

impl MapChange {
    pub(crate) fn is_recent(&self, current: impl FnOnce() -> Option<Arc<ShardMap>>) -> bool {
        let mut last = lock(&self.0);
        let map = current();
        if last.as_ref().map(|(last, _)| last) != map.as_ref() {
            *last = map.map(|map| (map, Instant::now()));
        }
        last.as_ref()
            .is_some_and(|(_, since)| since.elapsed() < RECONNECT_WITHIN)
    }
}
