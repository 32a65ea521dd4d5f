//! The socket of mDNS, over IPv4. It shares its port with other programs, such as Avahi.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddrV4},
};

use grapevine_platform::bind_multicast;
use socket2::SockRef;
use tokio::net::UdpSocket;

const GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(224, 0, 0, 251), 5353);

/// The largest packet (RFC 6762, section 17).
const MAX_PACKET_BYTES: usize = 9_000;

/// The IP TTL of all packets (RFC 6762, section 11). Routers do not forward them anyway.
const IP_TTL: u32 = 255;

/// Returns the addresses of the interfaces that are up. A modem or a tunnel has no neighbours.
pub(super) fn interfaces() -> Vec<Ipv4Addr> {
    let all = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
    all.filter(|interface| interface.is_oper_up() && !interface.is_p2p())
        .filter_map(|interface| match interface.ip() {
            IpAddr::V4(ip) => Some(ip),
            IpAddr::V6(_) => None,
        })
        .collect()
}

/// Sends to the group of mDNS, and receives from it.
pub(super) struct MulticastSocket {
    socket: UdpSocket,
    buffer: Vec<u8>,
}

impl MulticastSocket {
    pub(super) fn open(interfaces: &[Ipv4Addr]) -> io::Result<Self> {
        let socket = bind_multicast(GROUP)?;
        socket.set_nonblocking(true)?;
        socket.set_multicast_ttl_v4(IP_TTL)?;
        for interface in interfaces {
            // This also fails for the second address of an interface, which has joined already.
            if let Err(error) = socket.join_multicast_v4(GROUP.ip(), interface) {
                tracing::debug!(%interface, %error, "cannot join the group of mDNS");
            }
        }
        Ok(Self {
            socket: UdpSocket::from_std(socket)?,
            buffer: vec![0; MAX_PACKET_BYTES],
        })
    }

    /// Sends `packet` on the interface with this address, and does not wait.
    pub(super) fn send(&self, interface: Ipv4Addr, packet: &[u8]) -> io::Result<()> {
        let socket = SockRef::from(&self.socket);
        socket.set_multicast_if_v4(&interface)?;
        socket.send_to(packet, &GROUP.into()).map(drop)
    }

    /// Returns the next packet. Cancel safe.
    pub(super) async fn receive(&mut self) -> io::Result<&[u8]> {
        let (length, _sender) = self.socket.recv_from(&mut self.buffer).await?;
        Ok(&self.buffer[..length])
    }
}
