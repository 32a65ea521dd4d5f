//! Moves a leaf to a hub that it prefers, for example when that hub is back after a failure.
//!
//! Invariants: a leaf gives up its link only for a hub that has just responded, and that is at
//! least as fit. A leaf that is at its first choice sends nothing for this.

use std::time::Duration;

use grapevine_util::backoff::Backoff;
use tokio::time::sleep;

use super::search::{find_hub, ranked_hubs};
use crate::{
    Member,
    driver::{connect::call_links::CallDialer, shared::Shared},
    mutex::lock,
};

/// Until the leaf stays at its first choice, the time between searches doubles up to this limit.
pub(super) const MAX_PERIOD: Duration = Duration::from_secs(3_600);

/// Waits until a better hub responds. Then it ends the uplink, and returns the hub's address.
pub(super) async fn run(shared: &Shared, calls: &CallDialer, backoff: &mut Backoff) -> String {
    loop {
        // The random part lets the leaves come back one by one.
        sleep(backoff.delay().mul_f64(rand::random_range(0.2..=1.0))).await;
        backoff.next_delay();
        let Some(uplink) = calls.uplink.open() else {
            continue;
        };
        let mut hubs = ranked_hubs(&shared.store).await;
        hubs.retain(Member::is_voting_hub);
        let position = hubs.iter().position(|hub| hub.store_id == uplink.store);
        let better = &hubs[..position.unwrap_or(hubs.len())];
        let accepts = |store, fitness| {
            better.iter().any(|hub| hub.store_id == store) && *lock(&uplink.fitness) <= fitness
        };
        if better.is_empty() {
            backoff.reset();
        } else if let Some(address) = find_hub(calls, better, &uplink.address, accepts).await {
            tracing::info!(address, "this leaf moves to a hub that it prefers");
            uplink.sender.finish();
            return address;
        }
    }
}
