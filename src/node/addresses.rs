//! The addresses of a node. They are bound once, before anything else is opened.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use grapevine_config::NodeConfig;
use tokio::net::{TcpListener, TcpSocket, UdpSocket};

use super::NodeError;

/// How many ports are tried to find one that is free for both TCP and UDP.
const MAX_PORT_ATTEMPTS: usize = 32;

/// How many connections may wait to be accepted, if the system allows that many
/// (`net.core.somaxconn`). Further clients get no answer and retry, first after a second.
const BACKLOG: u32 = 4_096;

/// Addresses of the documentation networks (RFC 5737, RFC 3849). They are used only to find the
/// outgoing address; nothing is sent to them.
const ELSEWHERE_V4: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9);
const ELSEWHERE_V6: SocketAddr = SocketAddr::new(
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
    9,
);

/// The sockets and addresses for other nodes.
#[derive(Debug)]
pub(super) struct PeerAddresses {
    /// The sync listener.
    pub(super) peer: TcpListener,
    /// The gossip socket, on the same port as `peer`.
    pub(super) gossip: UdpSocket,
    /// The address on which sync and gossip listen.
    pub(super) peer_addr: SocketAddr,
    /// The address at which other nodes reach sync and gossip.
    pub(super) peer_advertised: SocketAddr,
}

impl PeerAddresses {
    pub(super) async fn bind(config: &NodeConfig) -> Result<Self, NodeError> {
        let (peer, gossip) = bind_peer(config.peer)
            .await
            .map_err(|source| failed("peer", config.peer, source))?;
        let peer_addr = peer
            .local_addr()
            .map_err(|source| failed("peer", config.peer, source))?;
        let peer_advertised = match config.advertise_peer {
            Some(configured) => with_port(configured, peer_addr),
            None => advertised(peer_addr, &config.seeds).await?,
        };
        Ok(Self {
            peer,
            gossip,
            peer_addr,
            peer_advertised,
        })
    }
}

/// All sockets and addresses of a node.
#[derive(Debug)]
#[cfg(feature = "servers")]
pub(super) struct Addresses {
    pub(super) peers: PeerAddresses,
    /// The HTTP listener.
    pub(super) http: TcpListener,
    /// The listener for Redis clients, if the node serves them.
    pub(super) redis: Option<TcpListener>,
    /// The address on which HTTP listens.
    pub(super) http_addr: SocketAddr,
    /// The address on which the node listens for Redis clients.
    pub(super) redis_addr: Option<SocketAddr>,
    /// The address at which other nodes reach HTTP.
    pub(super) http_advertised: SocketAddr,
}

#[cfg(feature = "servers")]
impl Addresses {
    /// Binds the addresses of `config`.
    pub(super) async fn bind(config: &NodeConfig) -> Result<Self, NodeError> {
        let http = listen(config.http).map_err(|source| failed("http", config.http, source))?;
        let redis = config.redis.map(|configured| {
            let listener =
                listen(configured).map_err(|source| failed("redis", configured, source))?;
            Ok::<_, NodeError>((listener, configured))
        });
        let redis = redis.transpose()?;
        let peers = PeerAddresses::bind(config).await?;
        let local = |listener: &TcpListener, what, configured| {
            let address = listener.local_addr();
            address.map_err(|source| failed(what, configured, source))
        };
        let http_addr = local(&http, "http", config.http)?;
        let redis_addr = redis
            .as_ref()
            .map(|(bound, configured)| local(bound, "redis", *configured));
        let http_advertised = match config.advertise_http {
            Some(configured) => with_port(configured, http_addr),
            None if http_addr.ip().is_unspecified() => {
                SocketAddr::new(peers.peer_advertised.ip(), http_addr.port())
            }
            None => http_addr,
        };
        Ok(Self {
            http,
            redis_addr: redis_addr.transpose()?,
            redis: redis.map(|(listener, _)| listener),
            peers,
            http_addr,
            http_advertised,
        })
    }
}

/// Returns `configured`, with the port of `bound` if it has none.
const fn with_port(configured: SocketAddr, bound: SocketAddr) -> SocketAddr {
    match configured.port() {
        0 => SocketAddr::new(configured.ip(), bound.port()),
        _ => configured,
    }
}

fn failed(what: &'static str, address: SocketAddr, source: io::Error) -> NodeError {
    if source.kind() == io::ErrorKind::AddrInUse {
        NodeError::AddressInUse { what, address }
    } else {
        NodeError::Listen {
            what,
            address,
            source,
        }
    }
}

/// The same as [`TcpListener::bind`], with a longer queue.
fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // On other systems, this option would let two processes listen on one port.
    if cfg!(unix) {
        socket.set_reuseaddr(true)?;
    }
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Binds TCP and UDP to the same port. For port 0, finds a port that is free for both.
async fn bind_peer(address: SocketAddr) -> io::Result<(TcpListener, UdpSocket)> {
    let mut attempts = 1;
    loop {
        let tcp = listen(address)?;
        match UdpSocket::bind(tcp.local_addr()?).await {
            Ok(udp) => return Ok((tcp, udp)),
            Err(error)
                if address.port() == 0
                    && error.kind() == io::ErrorKind::AddrInUse
                    && attempts < MAX_PORT_ATTEMPTS =>
            {
                attempts += 1;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Returns the address at which other nodes reach `bound`. If `bound` stands for every address of
/// this machine, returns the one from which this machine sends to the first seed that is an IP
/// address, or else to the internet.
async fn advertised(bound: SocketAddr, seeds: &[String]) -> Result<SocketAddr, NodeError> {
    if !bound.ip().is_unspecified() {
        return Ok(bound);
    }
    let elsewhere = if bound.is_ipv4() {
        ELSEWHERE_V4
    } else {
        ELSEWHERE_V6
    };
    let seeds = seeds.iter().filter_map(|seed| seed.parse().ok());
    for target in seeds.chain([elsewhere]) {
        if let Ok(ip) = source_towards(bound, target).await
            && !ip.is_unspecified()
        {
            return Ok(SocketAddr::new(ip, bound.port()));
        }
    }
    Err(NodeError::NoAddress(bound))
}

async fn source_towards(bound: SocketAddr, target: SocketAddr) -> io::Result<IpAddr> {
    let socket = UdpSocket::bind(SocketAddr::new(bound.ip(), 0)).await?;
    socket.connect(target).await?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(feature = "servers")]
#[cfg(test)]
mod tests {
    use super::*;

    fn free() -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, 0))
    }

    fn config(http: SocketAddr, peer: SocketAddr) -> NodeConfig {
        NodeConfig::new("ann", "unused".into(), http, peer)
    }

    #[tokio::test]
    async fn tcp_and_udp_get_the_same_free_port() {
        let bound = Addresses::bind(&config(free(), free())).await;
        let bound = bound.expect("there are free ports");
        let udp = bound
            .peers
            .gossip
            .local_addr()
            .expect("the socket is bound");
        assert_eq!(udp, bound.peers.peer_addr);
        assert_ne!(udp.port(), 0);
        assert_eq!(bound.peers.peer_advertised, bound.peers.peer_addr);
    }

    #[tokio::test]
    async fn many_connections_at_once_are_all_queued() {
        let allowed = std::fs::read_to_string("/proc/sys/net/core/somaxconn");
        let allowed = allowed.ok().and_then(|text| text.trim().parse().ok());
        let count = 600.min(allowed.unwrap_or(usize::MAX));
        let bound = Addresses::bind(&config(free(), free())).await;
        let bound = bound.expect("there are free ports");
        for address in [bound.http_addr, bound.peers.peer_addr] {
            // The connections are never accepted, only queued. Without space in the queue, the
            // system would retry only after a second.
            let soon = std::time::Duration::from_millis(900);
            let connect = |_| std::net::TcpStream::connect_timeout(&address, soon);
            let connected: Result<Vec<_>, _> = (0..count).map(connect).collect();
            assert_eq!(
                connected.expect("all connections fit in the queue").len(),
                count
            );
        }
    }

    #[tokio::test]
    async fn the_error_for_a_port_in_use_names_the_setting_and_the_address() {
        let taken = TcpListener::bind(free()).await.expect("a free port");
        let taken = taken.local_addr().expect("the socket is bound");
        let http = Addresses::bind(&config(taken, free())).await;
        let error = http.expect_err("the port is in use");
        assert!(
            matches!(error, NodeError::AddressInUse { what: "http", address } if address == taken),
            "{error}"
        );
        assert!(error.to_string().contains(&taken.to_string()));
        let error = Addresses::bind(&config(free(), taken)).await;
        let error = error.expect_err("the port is in use");
        assert!(
            matches!(error, NodeError::AddressInUse { what: "peer", .. }),
            "{error}"
        );
    }

    #[tokio::test]
    async fn a_port_that_only_udp_uses_counts_as_in_use() {
        let taken = UdpSocket::bind(free()).await.expect("a free port");
        let taken = taken.local_addr().expect("the socket is bound");
        let error = Addresses::bind(&config(free(), taken)).await;
        let error = error.expect_err("the port is in use");
        assert!(
            matches!(error, NodeError::AddressInUse { what: "peer", .. }),
            "{error}"
        );
    }

    #[tokio::test]
    async fn an_advertised_address_with_port_0_gets_the_bound_port() {
        let everywhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        let mut config = config(everywhere, everywhere);
        config.advertise_peer = Some(SocketAddr::from(([192, 0, 2, 7], 17_901)));
        config.advertise_http = Some(SocketAddr::from(([192, 0, 2, 8], 0)));
        let bound = Addresses::bind(&config)
            .await
            .expect("there are free ports");
        assert_eq!(Some(bound.peers.peer_advertised), config.advertise_peer);
        let http = SocketAddr::from(([192, 0, 2, 8], bound.http_addr.port()));
        assert_eq!(bound.http_advertised, http);
        config.advertise_http = None;
        let bound = Addresses::bind(&config)
            .await
            .expect("there are free ports");
        let http = SocketAddr::from(([192, 0, 2, 7], bound.http_addr.port()));
        assert_eq!(
            bound.http_advertised, http,
            "the host is that of the peer address"
        );
    }

    #[tokio::test]
    async fn a_node_that_listens_everywhere_advertises_its_address_towards_the_seed() {
        let everywhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 7901));
        let seeds = ["a-name:7901".to_owned(), "127.0.0.1:7902".to_owned()];
        let advertised = advertised(everywhere, &seeds).await;
        let advertised = advertised.expect("the loopback address always exists");
        assert_eq!(advertised, SocketAddr::from((Ipv4Addr::LOCALHOST, 7901)));
    }
}
