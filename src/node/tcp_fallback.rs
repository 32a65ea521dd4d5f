//! Carries gossip messages that are too large for a datagram over the TCP links of sync.

use std::{net::SocketAddr, sync::Arc};

use bytes::Bytes;
use grapevine_cluster::{FallbackSender, TcpFallback, driver::Driver};

struct DriverLinks(Driver);

impl FallbackSender for DriverLinks {
    fn send_gossip(&self, to: SocketAddr, message: Bytes) -> bool {
        self.0.send_gossip(to, message)
    }
}

/// Returns the TCP fallback over the links of `driver`.
pub(super) fn tcp_fallback(driver: &Driver) -> Option<TcpFallback> {
    Some(TcpFallback {
        incoming: driver.take_gossip_receiver()?,
        outgoing: Arc::new(DriverLinks(driver.clone())),
    })
}
