//! The connections of clients, up to a limit.
//!
//! When the limit is reached, a connection that waits for a request, or for the rest of one, is
//! closed: the longest idle one of the address that has the most. So idle clients cannot block new
//! ones, and a flood from one address closes only its own connections.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    net::IpAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use grapevine_util::{mutex::lock, network::client_prefix, warnings::Warnings};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

/// How often a new connection without a slot looks for an idle one.
const RETRY_PERIOD: Duration = Duration::from_millis(100);

/// The open connections. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Connections {
    began: Instant,
    warnings: Arc<Warnings>,
    slots: Arc<Semaphore>,
    registry: Arc<Mutex<BTreeMap<u64, Arc<Idle>>>>,
}

/// Since when a connection waits for its client.
struct Idle {
    address: IpAddr,
    /// Milliseconds since the start of the node, plus one; 0 if the connection is not waiting.
    since_ms: AtomicU64,
    abort_token: CancellationToken,
}

/// The slot of one connection.
pub struct ConnectionPermit {
    connections: Connections,
    number: u64,
    idle: Arc<Idle>,
    _slot: Option<OwnedSemaphorePermit>,
}

impl Connections {
    pub(crate) fn new(max_connections: usize) -> Self {
        Self {
            began: Instant::now(),
            warnings: Arc::default(),
            slots: Arc::new(Semaphore::new(max_connections)),
            registry: Arc::default(),
        }
    }

    /// Returns a slot for a connection that `abort_token` closes. Waits only if all other
    /// connections are busy with a request.
    pub(crate) async fn acquire(
        &self,
        client: IpAddr,
        abort_token: CancellationToken,
    ) -> ConnectionPermit {
        let slot = loop {
            if self.slots.available_permits() == 0 {
                self.abort_idlest();
            }
            if let Ok(slot) = timeout(RETRY_PERIOD, self.slots.clone().acquire_owned()).await {
                break slot.ok();
            }
        };
        let idle = Arc::new(Idle {
            address: client_prefix(client),
            since_ms: AtomicU64::new(self.now_ms()),
            abort_token,
        });
        let mut registry = lock(&self.registry);
        let number = registry.last_key_value().map_or(0, |(last, _)| last + 1);
        registry.insert(number, Arc::clone(&idle));
        ConnectionPermit {
            connections: self.clone(),
            number,
            idle,
            _slot: slot,
        }
    }

    fn abort_idlest(&self) {
        let registry = lock(&self.registry);
        let since = |idle: &Arc<Idle>| idle.since_ms.load(Ordering::Relaxed);
        let waiting = registry
            .values()
            .filter(|idle| since(idle) > 0 && !idle.abort_token.is_cancelled());
        let mut counts = BTreeMap::<IpAddr, usize>::new();
        for idle in waiting.clone() {
            *counts.entry(idle.address).or_default() += 1;
        }
        if let Some(idlest) =
            waiting.min_by_key(|idle| (Reverse(counts.get(&idle.address)), since(idle)))
        {
            if let Some(repeated) = self.warnings.due("full") {
                let client = idlest.address;
                tracing::warn!(%client, repeated, "too many connections; an idle one is closed");
            }
            idlest.abort_token.cancel();
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).map_or(u64::MAX, |ms| ms.saturating_add(1))
    }
}

impl ConnectionPermit {
    /// Returns the token that closes the connection at once.
    #[must_use]
    pub fn abort_token(&self) -> &CancellationToken {
        &self.idle.abort_token
    }

    /// Notes that the client has sent a request and waits for the response.
    pub fn mark_busy(&self) {
        self.idle.since_ms.store(0, Ordering::Relaxed);
    }

    /// Notes that the connection waits for its client: for a request, or for the rest of one.
    pub fn mark_idle(&self) {
        let now_ms = self.connections.now_ms();
        self.idle.since_ms.store(now_ms, Ordering::Relaxed);
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        lock(&self.connections.registry).remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    #[tokio::test]
    async fn a_flood_from_one_address_closes_only_its_own_connections() {
        let connections = Connections::new(3);
        let mut permits = Vec::new();
        for client in [[192, 0, 2, 1].into(), CLIENT, CLIENT] {
            permits.push(connections.acquire(client, CancellationToken::new()).await);
        }
        connections.abort_idlest();
        assert!(!permits[0].abort_token().is_cancelled());
        assert!(permits[1].abort_token().is_cancelled());
    }

    #[tokio::test]
    async fn the_connection_that_is_idle_longest_is_closed() {
        let connections = Connections::new(2);
        let tokens: Vec<_> = (0..3).map(|_| CancellationToken::new()).collect();
        let busy = connections.acquire(CLIENT, tokens[0].clone()).await;
        busy.mark_busy();
        let silent = connections.acquire(CLIENT, tokens[1].clone()).await;
        let ended = async {
            tokens[1].cancelled().await;
            drop(silent);
        };
        let (new, ()) = tokio::join!(connections.acquire(CLIENT, tokens[2].clone()), ended);
        assert!(!tokens[0].is_cancelled() && !tokens[2].is_cancelled());
        drop((busy, new));
        assert!(lock(&connections.registry).is_empty());
    }

    #[tokio::test]
    async fn a_connection_that_becomes_idle_makes_space_for_one_that_waits() {
        let connections = Connections::new(1);
        let busy = connections.acquire(CLIENT, CancellationToken::new()).await;
        busy.mark_busy();
        let ends = async move {
            busy.mark_idle();
            let closed = timeout(Duration::from_secs(30), busy.abort_token().cancelled());
            closed.await.expect("the idle connection is closed");
        };
        tokio::join!(connections.acquire(CLIENT, CancellationToken::new()), ends);
    }
}
