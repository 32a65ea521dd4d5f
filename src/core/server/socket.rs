//! Socket options for client connections. Some work only on Linux.

use std::{io, time::Duration};

#[cfg(target_os = "linux")]
use socket2::SockFilter;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};

/// A BPF program that drops requests for new connections (SYN) and lets everything else through.
#[cfg(target_os = "linux")]
const NO_SYN: [SockFilter; 4] = [
    // Loads the TCP flags, the 14th byte of the header, and tests for SYN.
    SockFilter::new(0x30, 0, 0, 13),
    SockFilter::new(0x45, 0, 1, 0x02),
    SockFilter::new(0x06, 0, 0, 0),
    SockFilter::new(0x06, 0, 0, u32::MAX),
];

/// Refuses new connections. Connections that are already established can still be accepted. Closing
/// `listener` instead would reset them, and requests that they have sent would get no response.
#[cfg_attr(
    not(target_os = "linux"),
    allow(unused_variables, clippy::unnecessary_wraps)
)]
pub(crate) fn refuse_new_connections(listener: &TcpListener) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    SockRef::from(listener).attach_filter(&NO_SYN)?;
    Ok(())
}

/// Lets the system hold only a few bytes that it has not sent yet. By default it takes megabytes,
/// and then nothing for minutes: a client on a slow link would look as if it had stopped reading.
#[cfg_attr(
    not(target_os = "linux"),
    allow(unused_variables, clippy::unnecessary_wraps)
)]
pub(crate) fn limit_unsent_bytes(stream: &TcpStream) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    SockRef::from(stream).set_tcp_notsent_lowat(128 * 1_024)?;
    Ok(())
}

/// Closes `stream` if the client has acknowledged nothing for `silence`, also while there is
/// nothing to send. By default, the system waits for about 15 minutes, or for ever.
pub(crate) fn notice_lost_client(stream: &TcpStream, silence: Duration) -> io::Result<()> {
    let socket = SockRef::from(stream);
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(silence))?;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(silence))
}
