//! Classifies addresses, and finds the route to one.
//!
//! For limits, all addresses that one network customer can use count as one.
//! One IPv6 customer can use 2⁶⁴ addresses, so a limit on single addresses would not stop anybody.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
};

/// An address of a documentation network (RFC 5737), which stands for the internet in
/// [`source_towards`]. Nothing is sent to it.
pub const ELSEWHERE_V4: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9);
/// The same for IPv6.
pub const ELSEWHERE_V6: SocketAddr = SocketAddr::new(
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
    9,
);

/// Returns true if the address of a peer is a URL, and false if it is `host:port`.
#[must_use]
pub fn is_url(address: &str) -> bool {
    address.starts_with("https://") || address.starts_with("http://")
}

/// Returns true if only this machine can reach the address (`host:port`).
#[must_use]
pub fn is_loopback(address: &str) -> bool {
    let numbered = address.parse::<SocketAddr>();
    address.starts_with("localhost:") || numbered.is_ok_and(|addr| addr.ip().is_loopback())
}

/// Returns the IPv4 address, or the first 64 bits of the IPv6 address.
#[must_use]
pub fn client_prefix(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => IpAddr::V4(address),
        IpAddr::V6(address) => {
            let network = u128::from(address) & !u128::from(u64::MAX);
            IpAddr::V6(Ipv6Addr::from(network))
        }
    }
}

/// Returns the address from which this machine sends to `target`, by its routing table. This sends
/// nothing, and does not block.
pub fn source_towards(target: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr = match target {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
    socket.connect(target)?;
    Ok(socket.local_addr()?.ip().to_canonical())
}
