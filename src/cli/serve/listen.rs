//! Checks that the listen addresses are free, and names the flag that changes them if not.
//!
//! The node itself binds the addresses later. This check runs before any file is opened, so that
//! the most common mistake, a second start on the same ports, gets a clear error message.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
};

use anyhow::Context as _;
use grapevine_platform::NEEDS_REUSE_ADDRESS;
use tokio::net::TcpSocket;

/// Returns an error if `address` cannot be used now, for TCP and, if `udp`, for UDP. Port 0 is
/// always free. The error names `what` the address is for, and the `flag` that changes it.
pub(crate) fn check(address: SocketAddr, udp: bool, what: &str, flag: &str) -> anyhow::Result<()> {
    let (protocol, error) = if let Err(error) = bind_without_listening(address) {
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

/// A client that waits for the node retries a refused connection. A listener would accept it and
/// then reset it, and clients such as `curl --retry-connrefused` give up on that.
fn bind_without_listening(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(NEEDS_REUSE_ADDRESS)?;
    socket.bind(address)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::{
        net::{Ipv4Addr, TcpStream},
        time::Duration,
    };

    use super::*;

    #[test]
    fn the_check_accepts_no_connection() -> io::Result<()> {
        let socket = bind_without_listening((Ipv4Addr::LOCALHOST, 0).into())?;
        let connection = TcpStream::connect_timeout(&socket.local_addr()?, Duration::from_secs(1));
        assert!(connection.is_err());
        Ok(())
    }
}
