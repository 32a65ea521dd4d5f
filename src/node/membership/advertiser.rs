//! Finds the addresses at which other nodes reach this one.
//!
//! A node that listens on every address of its machine may have no network, or move to another one.
//! So its addresses are looked up again while it runs. No name is resolved here.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
};

use grapevine_cluster::FoundHubs;
use grapevine_config::NodeConfig;
use grapevine_util::network::{ELSEWHERE_V4, ELSEWHERE_V6, source_towards};

/// Maximum number of members to which a route is looked up.
const MAX_ROUTED_MEMBERS: usize = 8;

/// The addresses that a node tells the others (`host:port`). An unknown address is empty.
#[derive(Debug, PartialEq, Eq)]
pub struct AdvertisedAddresses {
    /// For clients.
    pub http: String,
    /// For other nodes.
    pub peer: String,
}

/// Returns the addresses that a hub with these settings would advertise now. `members` are the peer
/// addresses in its member list.
pub fn advertised_addresses<'a>(
    config: &NodeConfig,
    members: impl Iterator<Item = &'a str>,
) -> AdvertisedAddresses {
    Advertiser::new(config, config.peer, Some(config.http)).find(members)
}

/// Finds the addresses of one node.
#[derive(Debug)]
pub(crate) struct Advertiser {
    /// The address on which it listens for peers.
    bound: SocketAddr,
    /// The host and the port of the setting `advertise_peer`.
    configured: Option<(String, u16)>,
    /// The address for HTTP; `None` if the node is embedded.
    http: Option<SocketAddr>,
    /// The seeds that are IP addresses.
    seeds: Vec<SocketAddr>,
    /// True if other nodes come to this one: it has no seed at all, or announces itself.
    is_first: bool,
    /// The hubs that discovery has found.
    pub(crate) found_hubs: FoundHubs,
}

impl Advertiser {
    /// `peer` and `http` are the addresses on which the node listens.
    pub(crate) fn new(config: &NodeConfig, peer: SocketAddr, http: Option<SocketAddr>) -> Self {
        let or_bound = |port, bound: SocketAddr| if port == 0 { bound.port() } else { port };
        let configured = config.advertise_peer.as_ref().and_then(|address| {
            let (host, port) = address.rsplit_once(':')?;
            Some((host.to_owned(), or_bound(port.parse().ok()?, peer)))
        });
        let http = http.map(|bound| match config.advertise_http {
            Some(address) => SocketAddr::new(address.ip(), or_bound(address.port(), bound)),
            None => bound,
        });
        let seeds = config.seeds.iter().filter_map(|seed| seed.parse().ok());
        Self {
            bound: peer,
            configured,
            http,
            seeds: seeds.collect(),
            is_first: config.seeds.is_empty() || config.discover,
            found_hubs: FoundHubs::new(),
        }
    }

    /// Returns the present addresses. `members` are the addresses of other members.
    pub(crate) fn find<'a>(&self, members: impl Iterator<Item = &'a str>) -> AdvertisedAddresses {
        let found = self.configured.clone().or_else(|| {
            let address = self.routed(members)?.to_string();
            let (host, _port) = address.rsplit_once(':')?;
            Some((host.to_owned(), self.bound.port()))
        });
        let http = match (self.http, &found) {
            (Some(http), _) if !http.ip().is_unspecified() => http.to_string(),
            (Some(http), Some((host, _))) => format!("{host}:{}", http.port()),
            (Some(_), None) | (None, _) => String::new(),
        };
        let peer = found.map_or_else(String::new, |(host, port)| format!("{host}:{port}"));
        AdvertisedAddresses { http, peer }
    }

    /// Returns the bound address. If that stands for every address of this machine, returns the one
    /// from which this machine sends to a seed, or else to the internet, or else to a member. The
    /// first hub of a network without a gateway has none of them, and takes any of its networks.
    fn routed<'a>(&self, members: impl Iterator<Item = &'a str>) -> Option<SocketAddr> {
        if !self.bound.ip().is_unspecified() {
            return Some(self.bound);
        }
        let elsewhere = match self.bound {
            SocketAddr::V4(_) => ELSEWHERE_V4,
            SocketAddr::V6(_) => ELSEWHERE_V6,
        };
        let members = members.filter_map(|member| member.parse::<SocketAddr>().ok());
        let members = members.filter(|member| !member.ip().is_loopback());
        // A found hub comes first, because the seeds may be addresses of another network.
        let found = self.found_hubs.iter().filter(|hub| !hub.ip().is_loopback());
        let targets = found.chain(&self.seeds).copied().chain([elsewhere]);
        targets
            .chain(members.take(MAX_ROUTED_MEMBERS))
            .chain(
                self.is_first
                    .then_some(())
                    .into_iter()
                    .flat_map(|()| route_targets()),
            )
            .filter(|target| target.is_ipv4() || self.bound.is_ipv6())
            .filter_map(|target| source_towards(target).ok())
            .find(|ip| !ip.is_unspecified())
            .map(|ip| SocketAddr::new(ip, self.bound.port()))
    }
}

/// Returns an address in each IPv4 network to which Linux has a route.
fn route_targets() -> Vec<SocketAddr> {
    let table = fs::read_to_string("/proc/net/route").unwrap_or_default();
    let targets = table.lines().filter_map(|line| {
        let network = u32::from_str_radix(line.split_whitespace().nth(1)?, 16).ok()?;
        let first_host = Ipv4Addr::from(u32::from_be(network) | 1);
        Some(SocketAddr::new(first_host.into(), ELSEWHERE_V4.port()))
    });
    targets.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the addresses of a node that listens on ports 80 and 7901 of `ip`.
    fn advertised(ip: &str, change: impl FnOnce(&mut NodeConfig)) -> [String; 2] {
        let ip = ip.parse().expect("an IP address");
        let mut config = NodeConfig::default();
        change(&mut config);
        let advertiser = Advertiser::new(
            &config,
            SocketAddr::new(ip, 7901),
            Some(SocketAddr::new(ip, 80)),
        );
        let AdvertisedAddresses { http, peer } = advertiser.find(std::iter::empty());
        [http, peer]
    }

    #[test]
    fn a_node_that_listens_on_one_address_advertises_it() {
        assert_eq!(advertised("::1", |_| {}), ["[::1]:80", "[::1]:7901"]);
    }

    #[test]
    fn an_advertised_address_with_port_0_gets_the_bound_port() {
        let addresses = advertised("0.0.0.0", |config| {
            config.advertise_peer = Some("192.0.2.7:17901".to_owned());
            config.advertise_http = "192.0.2.8:0".parse().ok();
        });
        assert_eq!(addresses, ["192.0.2.8:80", "192.0.2.7:17901"]);
    }

    #[test]
    fn the_advertised_name_is_the_host_for_http_too() {
        let addresses = advertised("0.0.0.0", |config| {
            config.advertise_peer = Some("ann.example:0".to_owned());
        });
        assert_eq!(addresses, ["ann.example:80", "ann.example:7901"]);
    }

    #[test]
    fn a_node_that_listens_everywhere_advertises_its_address_towards_the_seed() {
        let addresses = advertised("0.0.0.0", |config| {
            config.seeds = vec!["a-name:7901".to_owned(), "127.0.0.1:7902".to_owned()];
        });
        assert_eq!(addresses, ["127.0.0.1:80", "127.0.0.1:7901"]);
    }
}
