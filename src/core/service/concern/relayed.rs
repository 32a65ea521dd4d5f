//! The call `ConfirmOnHubs`: a hub collects the confirmations for the write of a leaf, which may
//! reach no other hub.

use std::time::Duration;

use grapevine_api::WriteConcern;
use grapevine_cluster::driver::Driver;
use grapevine_model::PartitionSet;
use grapevine_positions::RequiredWrites;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};

use super::{replicas::RETRY_AFTER, tracker::TrackedWrites};
use crate::{Call, Handler, Service, ServiceCall, ServiceError};

/// The longest time that a hub waits in one call.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// Waits until `required` hubs have `needs`, or all live ones. Returns their number.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ConfirmOnHubsCall {
    needs: RequiredWrites,
    required: usize,
    within: Duration,
}

/// The response to [`ConfirmOnHubsCall`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HubConfirmations {
    hubs: usize,
    /// True if the other hubs are down, or not needed.
    is_final: bool,
}

impl Call for ConfirmOnHubsCall {
    const NAME: &'static str = "confirm-on-hubs";
    type Response = HubConfirmations;
    type Error = ServiceError;
}

impl ServiceCall for ConfirmOnHubsCall {
    fn required_writes(&mut self) -> Vec<&mut RequiredWrites> {
        vec![&mut self.needs]
    }
}

impl Handler<ConfirmOnHubsCall> for Service {
    async fn handle(&self, call: ConfirmOnHubsCall) -> Result<HubConfirmations, ServiceError> {
        let mut writes = TrackedWrites {
            needs: call.needs,
            unread: PartitionSet::EMPTY,
        };
        let replicas = self.confirming_replicas()?;
        let own = self.extra_copies();
        let required = call.required.saturating_add(own);
        let live = self.live_stores(&replicas, &writes);
        let awaited = live.map_or(required, |live| required.min(live.max(1)));
        let deadline = Instant::now() + call.within.min(MAX_WAIT);
        let stores = self.count_stores(&mut writes, awaited, deadline).await;
        Ok(HubConfirmations {
            hubs: stores.saturating_sub(own),
            is_final: stores >= awaited,
        })
    }
}

impl Service {
    pub(super) fn is_leaf(&self) -> bool {
        self.cluster
            .driver()
            .is_some_and(|driver| driver.local().metered)
    }

    /// Returns 1 on a leaf or an ephemeral node, whose copy is no part of a majority.
    fn extra_copies(&self) -> usize {
        let local = self
            .cluster
            .driver()
            .filter(|_| !self.is_sharded())
            .map(Driver::local);
        usize::from(local.is_some_and(|local| local.metered || local.ephemeral))
    }

    /// Returns how many of `copies` must confirm a write. Both numbers include this node.
    pub(super) fn required_copies(&self, concern: WriteConcern, copies: usize) -> usize {
        if !matches!(concern, WriteConcern::Majority | WriteConcern::All) {
            return concern.required(copies);
        }
        let extra = self.extra_copies();
        extra + concern.required((copies - extra).max(1))
    }

    /// Asks the hub of this leaf until `required` hubs have `needs`, or all live ones. Returns the
    /// number of hubs that have them then, or at `deadline`.
    pub(super) async fn count_hubs(
        &self,
        needs: &RequiredWrites,
        required: usize,
        deadline: Instant,
    ) -> usize {
        let ours = self.store.identity().store_id;
        let mut confirmed = 0;
        while confirmed < required && Instant::now() < deadline {
            let within = deadline.saturating_duration_since(Instant::now());
            let call = ConfirmOnHubsCall {
                needs: needs.clone(),
                required,
                // The response needs time too, even if it has too few confirmations.
                within: within / 4 * 3,
            };
            let hub = self.cluster.driver().and_then(|driver| {
                driver
                    .conditions()
                    .keys()
                    .copied()
                    .find(|store| *store != ours)
            });
            if let Some(hub) = hub
                && let Ok(response) = self.call(hub, call, within).await
            {
                confirmed = confirmed.max(response.hubs);
                if response.is_final {
                    break;
                }
            }
            sleep_until(deadline.min(Instant::now() + RETRY_AFTER)).await;
        }
        confirmed
    }
}
