//! Write concern on a leaf. A leaf may reach only one hub, so it cannot ask each hub whether it has
//! a write. Its own hub does that for it.
//!
//! For example, a cluster has three hubs, and a client writes on a leaf with the concern
//! `majority`. Two hubs must then have the write. The copy on the leaf is an extra one, because a
//! leaf may go offline for weeks. The leaf sends [`ConfirmOnHubsCall`] with `required_hubs: 2`. Its
//! hub waits until two hubs have confirmed the write, and responds with that number.

use std::{fmt::Debug, time::Duration};

use grapevine_api::WriteConcern;
use grapevine_cluster::calls::{Call, Handler, PeerInfo};
use grapevine_data::{ServiceError, TrackedWrites};
use grapevine_model::{LeafScope, PartitionId, PartitionSet};
use grapevine_store::RequiredWrites;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};

use super::RETRY_AFTER;
use crate::{Confirmations, ServiceCall};

/// The longest time that a hub waits in one call.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// Asks a hub to wait until enough hubs have the writes `needs`. It waits only for live hubs.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ConfirmOnHubsCall {
    needs: RequiredWrites,
    required_hubs: usize,
    /// After this time, the hub responds with the confirmations that it has.
    within: Duration,
}

/// The response to [`ConfirmOnHubsCall`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HubConfirmations {
    /// The number of hubs that have the writes.
    hubs: usize,
    /// True if another call would not help: enough hubs have confirmed, or the others are down.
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

impl Handler<ConfirmOnHubsCall> for Confirmations {
    async fn admit_leaf(&self, _: &PeerInfo, call: ConfirmOnHubsCall) -> Option<ConfirmOnHubsCall> {
        Some(call)
    }

    async fn handle(&self, call: ConfirmOnHubsCall) -> Result<HubConfirmations, ServiceError> {
        let mut writes = TrackedWrites {
            needs: call.needs,
            unread: PartitionSet::EMPTY,
        };
        // `count_stores` includes this node, but an ephemeral hub does not count for the leaf.
        let extra = self.replicas.current().extra_copies();
        let required = call.required_hubs.saturating_add(extra);
        let awaited = match self.live_stores(&writes) {
            Some(live) => required.min(live.max(1)),
            None => required,
        };
        let deadline = Instant::now() + call.within.min(MAX_WAIT);
        let stores = self.count_stores(&mut writes, awaited, deadline).await;
        Ok(HubConfirmations {
            hubs: stores.saturating_sub(extra),
            is_final: stores >= awaited,
        })
    }
}

impl Confirmations {
    /// On a leaf: waits until `required_hubs` have the writes `needs`, or all live hubs have them.
    /// Returns the number of hubs that have them then, or at `deadline`.
    pub(super) async fn count_hubs(
        &self,
        needs: &RequiredWrites,
        required_hubs: usize,
        deadline: Instant,
    ) -> usize {
        let mut confirmed = 0;
        while confirmed < required_hubs && Instant::now() < deadline {
            if let Some(response) = self.call_hub(needs, required_hubs, deadline).await {
                confirmed = confirmed.max(response.hubs);
                if response.is_final {
                    break;
                }
            }
            sleep_until(deadline.min(Instant::now() + RETRY_AFTER)).await;
        }
        confirmed
    }

    /// Makes one call. Returns `None` if this leaf has no hub now, or if the call fails.
    async fn call_hub(
        &self,
        needs: &RequiredWrites,
        required_hubs: usize,
        deadline: Instant,
    ) -> Option<HubConfirmations> {
        let hub = self.local.connected_hub()?;
        let time_left = deadline.saturating_duration_since(Instant::now());
        let mut needs = needs.clone();
        // No hub stores the checkpoints or the scope mark of a scoped leaf.
        if self.local.store.identity().is_scoped() {
            needs.0.remove(&PartitionId::checkpoints());
            for vector in needs.0.values_mut() {
                *vector = vector
                    .iter()
                    .filter(|(id, _)| *id != LeafScope::MARK)
                    .collect();
            }
        }
        let call = ConfirmOnHubsCall {
            needs,
            required_hubs,
            // The hub stops waiting early, so that its response arrives before the deadline.
            within: time_left / 4 * 3,
        };
        self.calls.call_member(hub, call, time_left).await.ok()
    }

    /// Returns how many of `copies` must confirm a write. Both numbers include this node. In the
    /// example above, that is 3 of 4: the leaf, and two of the three hubs.
    pub(super) fn required_copies(&self, concern: WriteConcern, copies: usize) -> usize {
        if !matches!(concern, WriteConcern::Majority | WriteConcern::All) {
            return concern.required(copies);
        }
        let extra = self.replicas.current().extra_copies();
        let hubs = (copies - extra).max(1);
        extra + concern.required(hubs)
    }
}
