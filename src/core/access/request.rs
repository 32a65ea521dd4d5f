//! Where a request comes from, as far as a protocol knows it.

use core::fmt;
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
};

/// Where a request comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestSource {
    /// The other end of the connection, and the client's IP address if a trusted proxy named one.
    pub client: ClientAddress,
    /// The id of the request, for the log.
    pub id: RequestId,
}

impl RequestSource {
    /// A request that this process makes itself.
    #[must_use]
    pub const fn local() -> Self {
        Self {
            client: ClientAddress::new(SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0), None),
            id: RequestId::Generated(0),
        }
    }
}

/// The id of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestId {
    /// The client sent it.
    Given(Arc<str>),
    /// This node made it. It is turned into text only when needed.
    Generated(u64),
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Given(text) => f.write_str(text),
            Self::Generated(number) => write!(f, "{number:016x}"),
        }
    }
}

/// The address of a client, and of the trusted proxy in front of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientAddress {
    /// The other end of the connection.
    peer: SocketAddr,
    /// The client that the trusted proxy named.
    behind: Option<IpAddr>,
}

impl ClientAddress {
    /// The client at the other end of a connection, or the one that a trusted proxy there named.
    #[must_use]
    pub const fn new(peer: SocketAddr, behind: Option<IpAddr>) -> Self {
        Self { peer, behind }
    }

    /// Returns the IP address of the client.
    #[must_use]
    pub fn ip(self) -> IpAddr {
        self.behind.unwrap_or_else(|| self.peer.ip())
    }

    /// Returns the address of the trusted proxy, if the request came through one.
    #[must_use]
    pub fn proxy(self) -> Option<SocketAddr> {
        self.behind.map(|_| self.peer)
    }
}

impl fmt::Display for ClientAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.behind {
            Some(address) => address.fmt(f),
            None => self.peer.fmt(f),
        }
    }
}
