//! Maintains the known cut in the background.
//!
//! Requests refresh the known cut when they need it. So this worker makes no calls while every
//! partition is served by its preferred replica and nobody listens.

use std::{collections::BTreeMap, future::pending, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use grapevine_model::{PartitionId, PartitionSet};
use grapevine_positions::{CutRefresher, LOWER_AFTER};
use grapevine_requests::Routes;
use grapevine_util::backoff::Backoff;
use tokio::time::sleep;
use uuid::Uuid;

use crate::Coordinator;

/// The pause between two attempts doubles from the first value to the second.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(50);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

impl CutRefresher for Coordinator {
    fn is_closing(&self) -> bool {
        self.local.closing.is_cancelled()
    }

    fn refresh_all(&self) -> BoxFuture<'_, bool> {
        Box::pin(async {
            let stale = self.refresh(PartitionSet::USER).await;
            stale.is_empty()
        })
    }
}

impl Coordinator {
    /// Keeps the known cut current. Runs until the driver stops.
    pub async fn maintain_known_cut(&self) {
        let mut shards = self.router.shard_maps();
        if shards.wait_for(Option::is_some).await.is_ok() {
            // The first view seeds the known cut, and must come before this node releases data.
            self.local.checkpoints.positions().view();
            tokio::join!(self.return_to_preferred(), self.follow_sources());
        }
    }

    /// Makes the preferred replica of each partition its source, once it includes the known vector.
    /// Lowers the vectors that no replica includes.
    async fn return_to_preferred(&self) {
        let known = &self.router.known;
        let mut shards = self.router.shard_maps();
        let mut reroutings = known.reroutings();
        let mut backoff = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        loop {
            shards.mark_unchanged();
            reroutings.mark_unchanged();
            let unsettled = self.unsettled();
            if unsettled.is_empty() {
                backoff.reset();
                tokio::select! {
                    Ok(()) = shards.changed() => continue,
                    Ok(()) = reroutings.changed() => continue,
                    else => return,
                }
            }
            let stale = self.refresh_from(unsettled).await;
            let lost = stale.lagging.intersection(known.lagging(LOWER_AFTER));
            if !lost.is_empty()
                && let Err(error) = self.local.checkpoints.lower_known_cut(lost).await
            {
                tracing::warn!(%error, "cannot begin a new incarnation for a lower known cut");
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// Returns the partitions whose source lags or is not the preferred replica, each with its
    /// replicas in the order of preference.
    fn unsettled(&self) -> BTreeMap<PartitionId, Vec<Uuid>> {
        let known = &self.router.known;
        let map = self.router.map();
        let lagging = known.lagging(Duration::ZERO);
        let unsettled = PartitionId::user_partitions().filter_map(|partition| {
            let replicas = map.as_ref()?.replicas(partition);
            let is_displaced = known.source(partition) != replicas.first().copied();
            let is_displaced = is_displaced && !replicas.is_empty();
            (is_displaced || lagging.contains(partition)).then_some((partition, replicas))
        });
        unsettled.collect()
    }

    /// Keeps one waiting call open to each source of a followed partition.
    async fn follow_sources(&self) {
        let mut shards = self.router.shard_maps();
        let mut reroutings = self.router.known.reroutings();
        loop {
            let routes = self.followed_routes();
            let polls = async {
                join_all(routes.iter().map(|(to, ids)| self.poll_source(*to, *ids))).await;
                pending::<()>().await;
            };
            let rerouted = async {
                while self.followed_routes() == routes {
                    tokio::select! {
                        Ok(()) = shards.changed() => {}
                        Ok(()) = reroutings.changed() => {}
                        else => pending().await,
                    }
                }
            };
            tokio::select! {
                () = polls => {}
                () = rerouted => {}
            }
        }
    }

    fn followed_routes(&self) -> Routes {
        self.router.reachable_routes(self.router.known.followed())
    }

    async fn poll_source(&self, source: Uuid, partitions: PartitionSet) {
        let mut backoff = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        loop {
            let stale = self.update_from(source, partitions, true).await;
            if stale.is_empty() {
                backoff.reset();
                continue;
            }
            // Another replica may become the source.
            self.refresh(stale.unreachable).await;
            let delay = if stale.lagging.is_empty() {
                backoff.next_delay()
            } else {
                backoff.delay()
            };
            sleep(delay).await;
        }
    }
}
