//! Checks that the listen addresses are free, and names the flag that changes them if not.
//!
//! The node itself binds the addresses later. This check runs before any file is opened, so that
//! the most common mistake, a second start on the same ports, gets a clear error message.

use std::{
    io,
    net::{SocketAddr, TcpListener, UdpSocket},
};

use anyhow::Context as _;

/// An address to listen on.
#[derive(Clone, Copy, Debug)]
pub(super) struct ListenAddress<'a> {
    /// The address. Port 0 is always free.
    pub(super) address: SocketAddr,
    /// True if the node needs UDP as well as TCP.
    pub(super) udp: bool,
    /// The purpose of the address, for the error message.
    pub(super) what: &'a str,
    /// The flag that changes the address.
    pub(super) flag: &'a str,
}

impl ListenAddress<'_> {
    /// Returns an error if the address cannot be used now.
    pub(super) fn check(self) -> anyhow::Result<()> {
        let Self {
            address,
            udp,
            what,
            flag,
        } = self;
        let bind = || -> Result<(), (&str, io::Error)> {
            TcpListener::bind(address).map_err(|error| ("TCP", error))?;
            if udp {
                UdpSocket::bind(address).map_err(|error| ("UDP", error))?;
            }
            Ok(())
        };
        match bind() {
            Ok(()) => Ok(()),
            Err((protocol, error)) if error.kind() == io::ErrorKind::AddrInUse => {
                anyhow::bail!(
                    "{protocol} port {} on {} is already in use (needed for {what}); stop the program that uses it, or choose another port with {flag}",
                    address.port(),
                    address.ip(),
                )
            }
            Err((protocol, error)) => Err(error).with_context(|| {
                format!("cannot listen on {address} ({protocol}) for {what}; choose another address with {flag}")
            }),
        }
    }
}
