//! Checks that the listen addresses are free, and names the flag that changes them if not.
//!
//! The node itself binds the addresses later. This check runs before any file is opened, so that
//! the most common mistake, a second start on the same ports, gets a clear error message.

use std::{
    io,
    net::{SocketAddr, TcpListener, UdpSocket},
};

use anyhow::Context as _;

/// Returns an error if `address` cannot be used now, for TCP and, if `udp`, for UDP. Port 0 is
/// always free. The error names `what` the address is for, and the `flag` that changes it.
pub(crate) fn check(address: SocketAddr, udp: bool, what: &str, flag: &str) -> anyhow::Result<()> {
    let (protocol, error) = if let Err(error) = TcpListener::bind(address) {
        ("TCP", error)
    } else if udp && let Err(error) = UdpSocket::bind(address) {
        ("UDP", error)
    } else {
        return Ok(());
    };
    if error.kind() == io::ErrorKind::AddrInUse {
        let port = address.port();
        let ip = address.ip();
        anyhow::bail!(
            "{protocol} port {port} on {ip} is already in use (needed for {what}); stop the program that uses it, or choose another port with {flag}"
        );
    }
    Err(error).context(format!(
        "cannot listen on {address} ({protocol}) for {what}; choose another address with {flag}"
    ))
}
