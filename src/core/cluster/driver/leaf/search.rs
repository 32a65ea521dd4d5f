//! Asks other hubs for their fitness, while the leaf keeps its link.

use std::sync::Arc;

use grapevine_store::{Store, run_blocking};
use grapevine_sync::{EndpointId, HubFitness, Message};
use grapevine_util::network::is_url;
use tokio::time::timeout;
use uuid::Uuid;

use super::hub_choice::rank;
use crate::{Member, MemberList, driver::connect::call_links::CallDialer};

/// Maximum number of hubs, and of seeds, that one search tries.
const MAX_CANDIDATES: usize = 4;

/// Tries the first of `hubs`, and some seeds other than `current`. Returns the first address at
/// which a hub responds whose store and fitness pass `accepts`.
pub(super) async fn find_hub(
    calls: &CallDialer,
    hubs: &[Member],
    current: &str,
    accepts: impl Fn(Uuid, HubFitness) -> bool,
) -> Option<String> {
    let mut candidates = Vec::new();
    for hub in hubs.iter().take(MAX_CANDIDATES) {
        candidates.extend(calls.addresses(hub.store_id, &hub.peer));
    }
    // Behind a firewall, a hub may be reachable only at a seed that it does not advertise.
    let known = Arc::clone(&calls.addresses.borrow());
    let mut seeds = known.seeds.clone();
    // The candidates of a leaf that uses a URL already lead through all its URLs.
    seeds.retain(|seed| !(is_url(seed) && is_url(current)));
    seeds.retain(|seed| seed != current && !candidates.contains(seed));
    seeds.sort_by_cached_key(|_| rand::random::<u32>());
    candidates.extend(seeds.into_iter().take(MAX_CANDIDATES));
    for address in candidates {
        if let Some((store, fitness)) = request_fitness(calls, &address).await
            && accepts(store, fitness)
        {
            return Some(address);
        }
    }
    None
}

/// Returns the store and the fitness of the hub at `address`; `None` if it does not respond.
async fn request_fitness(calls: &CallDialer, address: &str) -> Option<(Uuid, HubFitness)> {
    let handshake = calls.dial(address, EndpointId::Leaves).await;
    let (hub, mut link) = handshake.ok()??.into_link(EndpointId::Leaves);
    let max_wait = calls.shared.config.handshake_timeout;
    let response = timeout(max_wait, link.receiver.receive()).await;
    link.sender.finish();
    let Message::Fitness(fitness) = response.ok()?.ok()??.message else {
        return None;
    };
    Some((hub.store, fitness))
}

/// Returns the hubs in the order of this leaf, the ephemeral ones last.
pub(super) async fn ranked_hubs(store: &Store) -> Vec<Member> {
    let leaf = store.identity().store_id;
    let mut hubs = members(store).await;
    hubs.retain(|member| !member.is_leaf && member.store_id != leaf);
    hubs.sort_by_cached_key(|hub| (hub.ephemeral, rank(leaf, &hub.peer)));
    hubs
}

/// Returns the newest entry of each member; none if the list cannot be read.
pub(super) async fn members(store: &Store) -> Vec<Member> {
    let list = MemberList::new(store.clone());
    match run_blocking(move || list.read()).await {
        Ok(Ok(list)) => list.into_stores().into_values().collect(),
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}
