//! Carries gossip messages that are too large for a datagram over the TCP links of sync.

use std::{net::SocketAddr, sync::Arc};

use bytes::Bytes;
use grapevine_cluster::{Carrier, TcpFallback, driver::Driver};

struct DriverLinks(Driver);

impl Carrier for DriverLinks {
    fn carry(&self, to: SocketAddr, message: Bytes) -> bool {
        self.0.carry(to, message)
    }
}

/// Returns the TCP fallback over the links of `driver`.
pub(super) fn tcp_fallback(driver: &Driver) -> Option<TcpFallback> {
    Some(TcpFallback {
        incoming: driver.carried()?,
        carrier: Arc::new(DriverLinks(driver.clone())),
    })
}
