//! The addresses of a node. They are bound once, before anything else is opened.

use std::{io, net::SocketAddr};

use grapevine_cluster::transport::NetworkSwitch;
use grapevine_config::NodeConfig;
use grapevine_platform::NEEDS_REUSE_ADDRESS;
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, UdpSocket};

use crate::NodeError;

/// How many ports are tried to find one that is free for both TCP and UDP.
const MAX_PORT_ATTEMPTS: usize = 32;

/// How many connections may wait to be accepted, if the system allows that many
/// (`net.core.somaxconn`). Further clients get no answer and retry, first after a second.
const BACKLOG: i32 = 4_096;

/// The send buffer must hold the largest datagram. On macOS, it has only 9 KiB by default.
const MIN_SEND_BUFFER_BYTES: usize = 128 * 1_024;

/// The sockets for other nodes.
#[derive(Debug)]
pub(crate) struct PeerAddresses {
    /// The sync listener and the gossip socket, on the same port. A leaf has neither.
    pub(crate) sockets: Option<(TcpListener, UdpSocket)>,
    /// The address on which sync and gossip listen, or would.
    pub(crate) peer_addr: SocketAddr,
    pub(crate) switch: NetworkSwitch,
}

impl PeerAddresses {
    pub(crate) fn bind(config: &NodeConfig) -> Result<Self, NodeError> {
        if config.is_leaf() {
            return Ok(Self {
                sockets: None,
                switch: NetworkSwitch::default(),
                peer_addr: config.peer,
            });
        }
        let failed = |source| listen_error("peer", config.peer, source);
        let sockets = bind_peer(config.peer).map_err(failed)?;
        Ok(Self {
            peer_addr: sockets.0.local_addr().map_err(failed)?,
            sockets: Some(sockets),
            switch: NetworkSwitch::default(),
        })
    }
}

/// All sockets and addresses of a node.
#[derive(Debug)]
pub(crate) struct Addresses {
    pub(crate) peers: PeerAddresses,
    /// The HTTP listener.
    pub(crate) http: TcpListener,
    /// The listener for Redis clients, if the node serves them.
    pub(crate) redis: Option<TcpListener>,
    /// The address on which HTTP listens.
    pub(crate) http_addr: SocketAddr,
    /// The address on which the node listens for Redis clients.
    pub(crate) redis_addr: Option<SocketAddr>,
}

impl Addresses {
    /// Binds the addresses of `config`.
    pub(crate) fn bind(config: &NodeConfig) -> Result<Self, NodeError> {
        let bind = |what, address| {
            let bound = listen(address).and_then(|listener| Ok((listener.local_addr()?, listener)));
            bound.map_err(|source| listen_error(what, address, source))
        };
        let (http_addr, http) = bind("http", config.http)?;
        let redis = config.redis.map(|address| bind("redis", address));
        let (redis_addr, redis) = redis.transpose()?.unzip();
        Ok(Self {
            peers: PeerAddresses::bind(config)?,
            http,
            redis,
            http_addr,
            redis_addr,
        })
    }
}

fn listen_error(what: &'static str, address: SocketAddr, source: io::Error) -> NodeError {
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

fn new_socket(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    socket.set_nonblocking(true)?;
    // `[::]` includes IPv4. That is not the default on Windows.
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    Ok(socket)
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = new_socket(address, Type::STREAM)?;
    socket.set_reuse_address(NEEDS_REUSE_ADDRESS)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

fn bind_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = new_socket(address, Type::DGRAM)?;
    if socket.send_buffer_size()? < MIN_SEND_BUFFER_BYTES {
        socket.set_send_buffer_size(MIN_SEND_BUFFER_BYTES)?;
    }
    socket.bind(&address.into())?;
    UdpSocket::from_std(socket.into())
}

/// Binds TCP and UDP to the same port. For port 0, finds a port that is free for both.
fn bind_peer(address: SocketAddr) -> io::Result<(TcpListener, UdpSocket)> {
    let mut attempts = 1;
    loop {
        let tcp = listen(address)?;
        match bind_udp(tcp.local_addr()?) {
            Ok(udp) => return Ok((tcp, udp)),
            // The port may be in use, or Windows may have reserved it.
            Err(_) if address.port() == 0 && attempts < MAX_PORT_ATTEMPTS => {
                attempts += 1;
            }
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn free() -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], 0))
    }

    fn config(http: SocketAddr, peer: SocketAddr) -> NodeConfig {
        NodeConfig::new("ann", "unused".into(), http, peer)
    }

    #[tokio::test]
    async fn tcp_and_udp_get_the_same_free_port() {
        let bound = Addresses::bind(&config(free(), free()));
        let bound = bound.expect("there are free ports");
        let (_, udp) = bound.peers.sockets.expect("the node is a hub");
        let udp = udp.local_addr().expect("the socket is bound");
        assert_eq!(udp, bound.peers.peer_addr);
        assert_ne!(udp.port(), 0);
    }

    #[tokio::test]
    async fn many_connections_at_once_are_all_queued() {
        let allowed = std::fs::read_to_string("/proc/sys/net/core/somaxconn");
        let allowed = allowed.ok().and_then(|text| text.trim().parse().ok());
        // macOS allows 128.
        let count = 600.min(allowed.unwrap_or(100));
        let bound = Addresses::bind(&config(free(), free()));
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
        let http = Addresses::bind(&config(taken, free()));
        let error = http.expect_err("the port is in use");
        assert!(
            matches!(error, NodeError::AddressInUse { what: "http", address } if address == taken),
            "{error}"
        );
        assert!(error.to_string().contains(&taken.to_string()));
        let error = Addresses::bind(&config(free(), taken));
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
        let error = Addresses::bind(&config(free(), taken));
        let error = error.expect_err("the port is in use");
        assert!(
            matches!(error, NodeError::AddressInUse { what: "peer", .. }),
            "{error}"
        );
    }
}
