//! Decides which hubs a leaf prefers, and at which addresses it looks for one of them.
//!
//! Each leaf has its own order of the hubs (rendezvous hashing; Thaler and Ravishankar, 1998). So
//! the leaves spread evenly without any message, and a new hub moves only its own share of them.

use std::collections::BTreeMap;

use grapevine_util::network::is_url;
use uuid::Uuid;

use crate::driver::connect::addresses::Addresses;

/// Returns the position of an address in the order of the leaf with this store. Lower is better.
pub(crate) fn rank(leaf: Uuid, address: &str) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(leaf.as_bytes()).update(address.as_bytes());
    hasher.finalize().into()
}

/// The addresses that a leaf dials, each list in its own order.
pub(crate) struct RankedAddresses {
    pub(crate) seeds: Vec<String>,
    /// Empty if all seeds are URLs, because such a network allows nothing else.
    pub(crate) members: Vec<String>,
}

impl RankedAddresses {
    pub(crate) fn new(leaf: Uuid, addresses: &Addresses) -> Self {
        let mut seeds = addresses.seeds.clone();
        let mut members = Vec::new();
        if !are_urls(&seeds) {
            members.extend(addresses.members.iter().cloned());
        }
        seeds.sort_by_cached_key(|seed| rank(leaf, seed));
        members.sort_by_cached_key(|member| rank(leaf, member));
        Self { seeds, members }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &String> {
        self.seeds.iter().chain(&self.members)
    }
}

/// Returns the addresses at which the node with this store may reach any hub, always in the same
/// order. `hubs` has the peer address of each hub, by its store.
#[must_use]
pub fn addresses_of_all_hubs(
    store: Uuid,
    seeds: &[String],
    hubs: &BTreeMap<Uuid, String>,
) -> Vec<String> {
    let members = hubs.values().filter(|peer| !seeds.contains(peer));
    let addresses = Addresses {
        seeds: seeds.to_vec(),
        members: members.cloned().collect(),
    };
    let mut all: Vec<String> = RankedAddresses::new(store, &addresses)
        .iter()
        .cloned()
        .collect();
    for url in seeds.iter().filter(|seed| is_url(seed)) {
        all.extend(hubs.keys().map(|hub| url_of_hub(url, *hub)));
    }
    all
}

fn url_of_hub(url: &str, store: Uuid) -> String {
    format!("{url}?store={store}")
}

fn are_urls(seeds: &[String]) -> bool {
    !seeds.is_empty() && seeds.iter().all(|seed| is_url(seed))
}

/// Returns the addresses at which a leaf may reach the hub with this store and peer address.
/// `uplink` has the store and the address of its last connection, which show what its network
/// allows. A URL can lead to several hubs, so its query names the store.
pub(crate) fn addresses_of_hub(
    store: Uuid,
    peer: &str,
    seeds: &[String],
    uplink: Option<(Uuid, &str)>,
) -> Vec<String> {
    match uplink {
        Some((hub, address)) if !is_url(address) => {
            let mut addresses = vec![peer.to_owned()];
            // The hub may be behind a forwarded port.
            if hub == store && address != peer {
                addresses.insert(0, address.to_owned());
            }
            addresses
        }
        None if !are_urls(seeds) => vec![peer.to_owned()],
        Some(_) | None => {
            let mut urls: Vec<&String> = seeds.iter().filter(|seed| is_url(seed)).collect();
            urls.sort_by_key(|url| uplink.is_none_or(|(_, address)| address != url.as_str()));
            urls.iter().map(|url| url_of_hub(url, store)).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_of_three_seeds_is_the_first_for_a_third_of_the_leaves() {
        let addresses = Addresses {
            seeds: ["a:1", "b:1", "c:1"].map(String::from).into(),
            ..Addresses::default()
        };
        for seed in &addresses.seeds {
            let leaves = (0..900).map(Uuid::from_u128);
            let ranked = leaves.map(|leaf| RankedAddresses::new(leaf, &addresses));
            let count = ranked.filter(|ranked| ranked.seeds[0] == *seed).count();
            assert!((250..350).contains(&count), "{seed}: {count}");
        }
    }

    #[test]
    fn a_call_takes_the_way_of_the_uplink() {
        let [hub, other] = [1, 2].map(Uuid::from_u128);
        let seeds = ["https://a", "https://b", "public:1"].map(String::from);
        let addresses = |uplink| addresses_of_hub(hub, "private:1", &seeds, uplink);
        assert_eq!(addresses(None), ["private:1"]);
        assert_eq!(addresses(Some((other, "public:1"))), ["private:1"]);
        assert_eq!(
            addresses(Some((hub, "public:1"))),
            ["public:1", "private:1"]
        );
        let urls = ["b", "a"].map(|host| format!("https://{host}?store={hub}"));
        assert_eq!(addresses(Some((other, "https://b"))), urls);
    }
}
