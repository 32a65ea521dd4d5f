//! Discovery: finds the hubs of a cluster on the local network, by multicast DNS (mDNS).
//!
//! Each node asks for the service `_grapevine._tcp.local`, and each hub responds with its peer
//! address. The result is only a list of addresses to dial. The handshake still decides who is a
//! member, so a false address costs one connection and nothing else.
//!
//! Invariant: memory does not depend on what other machines send. Libraries with an mDNS daemon
//! cache each record that they hear, without a limit. So this module uses a library only for the
//! packets, and keeps nothing but the [`MAX_FOUND`] addresses that have passed the check.
//!
//! `packets` has the query and the announcement, and `socket` sends them on each interface.
//!
//! Sources: RFC 6762 (mDNS), RFC 6763 (DNS-Based Service Discovery).

mod packets;
mod socket;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    time::Duration,
};

use grapevine_secret::PublicKey;
use grapevine_util::backoff::Backoff;
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval},
};

use packets::{ClusterKey, Received};
use socket::MulticastSocket;

/// Maximum number of found addresses. Further ones wait until one has expired.
const MAX_FOUND: usize = 128;

/// The time between two looks at the interfaces. A hub also responds at most this often.
const ROUND_PERIOD: Duration = Duration::from_secs(1);

/// The time between two queries doubles up to this limit (RFC 6762, section 5.2).
const MAX_QUERY_PERIOD: Duration = Duration::from_secs(60);

/// How long an announcement counts. Two of three can get lost.
const TTL: Duration = Duration::from_secs(200);

/// The peer addresses of the hubs that discovery has found.
pub type FoundHubs = BTreeSet<SocketAddr>;

/// The settings of discovery.
pub struct Discovery {
    /// The name of the cluster.
    pub cluster: String,
    /// Returns the public half of the hubs' key; two while a hub gets an unrelated secret.
    pub hub_keys: Box<dyn Fn() -> Vec<PublicKey> + Send + Sync>,
    /// The address on which a hub listens for peers. Without it, the node only searches.
    pub listening: Option<SocketAddr>,
}

impl Discovery {
    /// Searches, announces this hub, and keeps `found` up to date. It never returns.
    pub async fn run(self, found: watch::Sender<FoundHubs>) {
        let mut network = Network::open(Vec::new());
        let mut has_warned = false;
        let mut rounds = interval(ROUND_PERIOD);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = rounds.tick() => {
                    let interfaces = socket::interfaces();
                    if interfaces != network.interfaces {
                        network = Network::open(interfaces);
                    }
                    if let Err(cause) = self.round(&mut network) && !has_warned {
                        has_warned = true;
                        tracing::warn!(
                            cause,
                            "discovery cannot use multicast, so this node dials only its seeds \
                             and the members that it knows; it tries again when its network changes"
                        );
                    }
                }
                received = network.receive() => self.handle(&mut network, received),
            }
            found.send_if_modified(|found| {
                let is_changed = !found.iter().eq(network.expiries.keys());
                if is_changed {
                    *found = network.expiries.keys().copied().collect();
                }
                is_changed
            });
        }
    }

    /// Sends the query and the announcement, if they are due. Fails if they reach no network.
    fn round(&self, network: &mut Network) -> Result<(), String> {
        let now = Instant::now();
        network.expiries.retain(|_, expiry| *expiry > now);
        let socket = network.socket.as_ref().map_err(Clone::clone)?;
        let is_query_due = now >= network.next_query;
        // Nodes that ran before this hub came may not ask for a minute, so it announces itself
        // with its own queries too.
        if std::mem::take(&mut network.is_queried) || is_query_due {
            for address in self.own_addresses(&network.interfaces) {
                for key in self.keys() {
                    let _reported_for_query = socket.send(*address.ip(), &key.announce(address));
                }
            }
        }
        if !is_query_due {
            return Ok(());
        }
        network.next_query = now + network.query_backoff.next_delay();
        let mut result = Err("this machine has no network with IPv4".to_owned());
        for interface in &network.interfaces {
            let sent = socket.send(*interface, &packets::query());
            if result.is_err() && !interface.is_loopback() {
                result = sent.map_err(|error| format!("cannot send from {interface}: {error}"));
            }
        }
        result
    }

    fn handle(&self, network: &mut Network, received: Received) {
        match received {
            Received::Query => network.is_queried = true,
            Received::Announcement(announcement) => {
                let address = announcement.address;
                // A socket also receives what it has sent.
                let is_own = self.own_addresses(&network.interfaces).contains(&address);
                let has_room = network.expiries.len() < MAX_FOUND
                    || network.expiries.contains_key(&address.into());
                if has_room && !is_own && self.keys().any(|key| key.verify(&announcement)) {
                    let earlier = network
                        .expiries
                        .insert(address.into(), Instant::now() + TTL);
                    if earlier.is_none() {
                        tracing::info!(%address, "discovery has found a hub");
                    }
                }
            }
        }
    }

    fn keys(&self) -> impl Iterator<Item = ClusterKey> {
        let hub_keys = (self.hub_keys)().into_iter();
        hub_keys.map(|hub_key| ClusterKey::new(&hub_key, &self.cluster))
    }

    /// Returns the peer address of this hub on each interface on which it listens.
    fn own_addresses(&self, interfaces: &[Ipv4Addr]) -> Vec<SocketAddrV4> {
        let Some(listening) = self.listening else {
            return Vec::new();
        };
        let is_listening = |ip: &&Ipv4Addr| {
            listening.ip() == **ip || (listening.ip().is_unspecified() && !ip.is_loopback())
        };
        let ips = interfaces.iter().filter(is_listening);
        ips.map(|ip| SocketAddrV4::new(*ip, listening.port()))
            .collect()
    }
}

impl std::fmt::Debug for Discovery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Discovery").finish_non_exhaustive()
    }
}

/// The state for one set of interfaces. In another network, the search begins again.
struct Network {
    interfaces: Vec<Ipv4Addr>,
    socket: Result<MulticastSocket, String>,
    query_backoff: Backoff,
    next_query: Instant,
    /// True if a query has arrived since the last round.
    is_queried: bool,
    /// The found addresses, each with the time at which it expires.
    expiries: BTreeMap<SocketAddr, Instant>,
}

impl Network {
    fn open(interfaces: Vec<Ipv4Addr>) -> Self {
        let socket = MulticastSocket::open(&interfaces);
        Self {
            interfaces,
            socket: socket.map_err(|error| format!("cannot use the port of mDNS: {error}")),
            query_backoff: Backoff::new(ROUND_PERIOD, MAX_QUERY_PERIOD),
            next_query: Instant::now(),
            is_queried: false,
            expiries: BTreeMap::new(),
        }
    }

    /// Returns the next packet about our service. Cancel safe.
    async fn receive(&mut self) -> Received {
        while let Ok(socket) = &mut self.socket {
            if let Some(received) = socket.receive().await.ok().and_then(packets::parse) {
                return received;
            }
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use grapevine_secret::KeyPair;

    use super::*;

    fn discovery(hub_key: PublicKey, cluster: &str) -> Discovery {
        Discovery {
            cluster: cluster.to_owned(),
            hub_keys: Box::new(move || vec![hub_key]),
            listening: "0.0.0.0:7901".parse().ok(),
        }
    }

    /// Returns a network without a socket, in which this machine has 192.0.2.1.
    fn network() -> Network {
        Network {
            interfaces: vec![Ipv4Addr::LOCALHOST, Ipv4Addr::new(192, 0, 2, 1)],
            socket: Err(String::new()),
            query_backoff: Backoff::new(ROUND_PERIOD, MAX_QUERY_PERIOD),
            next_query: Instant::now(),
            is_queried: false,
            expiries: BTreeMap::new(),
        }
    }

    fn announcement(hub: &Discovery, host: u8, port: u16) -> Received {
        let key = hub.keys().next().expect("it has a key");
        let bytes = key.announce(SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, host), port));
        packets::parse(&bytes).expect("it is about our service")
    }

    #[test]
    fn only_the_other_hubs_of_the_same_cluster_are_found() {
        let hub_key = KeyPair::random().public();
        let ours = discovery(hub_key, "shops");
        let stranger = discovery(KeyPair::random().public(), "shops");
        let copy = discovery(hub_key, "copy");
        let mut network = network();
        for (hub, host) in [(&ours, 1), (&ours, 2), (&stranger, 3), (&copy, 4)] {
            ours.handle(&mut network, announcement(hub, host, 7901));
        }
        // A stranger repeats a true announcement, with an address of its own.
        let Received::Announcement(mut forged) = announcement(&ours, 2, 7901) else {
            panic!("it is an announcement");
        };
        forged.address.set_port(22);
        ours.handle(&mut network, Received::Announcement(forged));
        let found: Vec<_> = network.expiries.keys().map(ToString::to_string).collect();
        assert_eq!(found, ["192.0.2.2:7901"]);
    }

    #[test]
    fn a_flood_from_a_stolen_leaf_is_bounded_and_displaces_no_hub() {
        let ours = discovery(KeyPair::random().public(), "shops");
        let mut network = network();
        ours.handle(&mut network, announcement(&ours, 200, 7901));
        for port in 1..1_000 {
            ours.handle(&mut network, announcement(&ours, 3, port));
        }
        assert_eq!(network.expiries.len(), MAX_FOUND);
        let hub = SocketAddr::from(([192, 0, 2, 200], 7901));
        assert!(network.expiries.contains_key(&hub));
    }
}
