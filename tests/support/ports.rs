//! Ports for servers that restart, or that cannot report a port that the system chose.
//!
//! The system may give a port of its ephemeral range to another test while a node is down. These
//! ports lie below that range, and a test process uses each of them once.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpStream},
    ops::Range,
    process,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

/// The ephemeral range begins at 32,768 on Linux, and later on other systems.
const PORTS: Range<u16> = 11_000..32_000;

/// Test processes that run at the same time begin a multiple of this distance apart.
const PORTS_PER_PROCESS: usize = 1_009;

/// Windows needs two seconds to report a refused connection.
const PROBE_TIMEOUT: Duration = Duration::from_millis(50);

/// Returns a loopback address on which no server listens, and that no other test gets.
pub fn unused_address() -> SocketAddr {
    static TAKEN: AtomicUsize = AtomicUsize::new(0);
    let first = process::id() as usize * PORTS_PER_PROCESS;
    PORTS
        .map(|_| (first + TAKEN.fetch_add(1, Ordering::Relaxed)) % PORTS.len())
        .map(|index| PORTS.start + u16::try_from(index).expect("the index is in the range"))
        .map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
        // A trial bind would not do: a child process can inherit the socket for a moment.
        .find(|address| TcpStream::connect_timeout(address, PROBE_TIMEOUT).is_err())
        .expect("there is a free port")
}
