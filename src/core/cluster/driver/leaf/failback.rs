//! Moves a leaf to a hub that it prefers, for example when that hub is back after a failure.
//!
//! Invariants: a leaf gives up its link only after a handshake with the better hub. A leaf that is
//! at its first choice sends nothing for this.

use std::{sync::Arc, time::Duration};

use grapevine_store::run_blocking;
use grapevine_sync::EndpointId;
use grapevine_util::{backoff::Backoff, network::is_url};
use tokio::time::sleep;

use super::hub_choice::rank;
use crate::{
    Member, MemberList,
    driver::{connect::call_links, shared::Shared},
};

/// While no better hub responds, the time between two searches doubles up to this limit.
const MAX_PERIOD: Duration = Duration::from_secs(3_600);

/// Maximum number of hubs, and of seeds, that one search tries.
const MAX_CANDIDATES: usize = 4;

/// Waits until a better hub responds. Then it ends the uplink, and returns the hub's address.
pub(crate) async fn run(shared: &Shared) -> String {
    let mut backoff = Backoff::new(shared.config.failback_period, MAX_PERIOD);
    loop {
        // The random part lets the leaves come back one by one.
        sleep(backoff.next_delay().mul_f64(rand::random_range(0.2..=1.0))).await;
        let is_up = !shared.up.borrow().is_empty();
        let Some(uplink) = shared.uplink.load_full().filter(|_| is_up) else {
            continue;
        };
        let leaf = shared.store.identity().store_id;
        let mut hubs = members(shared).await;
        hubs.retain(|member| member.is_voting_hub() && member.store_id != leaf);
        hubs.sort_by_cached_key(|hub| rank(leaf, &hub.peer));
        let position = hubs.iter().position(|hub| hub.store_id == uplink.store);
        let better = &hubs[..position.unwrap_or(hubs.len())];
        if better.is_empty() {
            backoff.reset();
        } else if let Some(address) = search(shared, better, &uplink.address).await {
            tracing::info!(address, "this leaf moves to a hub that it prefers");
            uplink.sender.finish();
            return address;
        }
    }
}

/// Returns an address at which one of `hubs` responds.
async fn search(shared: &Shared, hubs: &[Member], current: &str) -> Option<String> {
    let mut candidates = Vec::new();
    for hub in hubs.iter().take(MAX_CANDIDATES) {
        candidates.extend(call_links::addresses(shared, hub.store_id, &hub.peer));
    }
    // Behind a firewall, a hub may be reachable only at a seed that it does not advertise.
    let known = Arc::clone(&shared.addresses.borrow());
    let mut seeds = known.seeds.clone();
    seeds.retain(|seed| !is_url(seed) && seed != current && !candidates.contains(seed));
    seeds.sort_by_cached_key(|_| rand::random::<u32>());
    candidates.extend(seeds.into_iter().take(MAX_CANDIDATES));
    for address in candidates {
        if let Ok(Some(handshake)) = call_links::dial(shared, &address, EndpointId::Replicas).await
        {
            handshake.link.sender.finish();
            if hubs
                .iter()
                .any(|hub| hub.store_id == handshake.theirs.store)
            {
                return Some(address);
            }
        }
    }
    None
}

/// Returns the newest entry of each member; none if the list cannot be read.
pub(crate) async fn members(shared: &Shared) -> Vec<Member> {
    let list = MemberList::new(shared.store.clone());
    match run_blocking(move || list.read()).await {
        Ok(Ok(list)) => list.into_stores().into_values().collect(),
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}
