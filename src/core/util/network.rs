//! Classifies addresses. For limits, all addresses that one network customer can use count as one.
//!
//! One IPv6 customer can use 2⁶⁴ addresses, so a limit on single addresses would not stop anybody.

use std::net::{IpAddr, Ipv6Addr};

/// Returns true if the address of a peer is a URL, and false if it is `host:port`.
#[must_use]
pub fn is_url(address: &str) -> bool {
    address.starts_with("https://") || address.starts_with("http://")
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
