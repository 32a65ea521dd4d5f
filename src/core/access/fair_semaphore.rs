//! Permits for requests that wait. A client gets at most as many as it leaves free, so no client
//! takes them all.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_model::GrantId;
use grapevine_util::mutex::lock;

use crate::{Principal, RequestSource};

/// Returns the least time between two wake-ups of so many `clients` that wait for changes: a
/// millisecond for every 32 of them. If each commit woke thousands, they would take the cores from
/// the clients that write.
#[must_use]
pub const fn pause_for(clients: usize) -> Duration {
    Duration::from_millis(clients as u64 / 32)
}

/// A client is known by its access token, or by its address if it needs no token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Client {
    Token(GrantId),
    Address(IpAddr),
}

/// A limited number of permits. Clones share them.
#[derive(Clone, Debug)]
pub struct FairSemaphore {
    limit: usize,
    permits: Arc<Mutex<BTreeMap<Client, usize>>>,
}

/// A permit, which is free again when this is dropped.
pub struct FairPermit(FairSemaphore, Client);

impl FairSemaphore {
    /// Creates a semaphore with `limit` permits for all clients together.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self {
            limit,
            permits: Arc::default(),
        }
    }

    /// Takes a permit, unless the client has its share already.
    #[must_use]
    pub fn try_acquire(&self, principal: &Principal, source: &RequestSource) -> Option<FairPermit> {
        self.try_acquire_for(match principal.grant() {
            Some(grant) => Client::Token(grant.id()),
            None => Client::Address(source.client.ip()),
        })
    }

    fn try_acquire_for(&self, client: Client) -> Option<FairPermit> {
        let mut permits = lock(&self.permits);
        let own = permits.get(&client).copied().unwrap_or(0);
        let free = self.limit - permits.values().sum::<usize>();
        (own < free).then(|| {
            permits.insert(client, own + 1);
            FairPermit(self.clone(), client)
        })
    }
}

impl FairPermit {
    /// Returns the number of other permits that the same client has.
    #[must_use]
    pub fn siblings(&self) -> u32 {
        let own = lock(&self.0.permits)[&self.1];
        u32::try_from(own - 1).unwrap_or(u32::MAX)
    }

    /// Waits for a moment if many permits are taken: see [`pause_for`].
    pub async fn pause(&self) {
        let pause = pause_for(lock(&self.0.permits).values().sum());
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
}

impl Drop for FairPermit {
    fn drop(&mut self) {
        let mut permits = lock(&self.0.permits);
        if let Some(own @ 2..) = permits.remove(&self.1) {
            permits.insert(self.1, own - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_leaves_as_many_permits_as_it_takes() {
        let semaphore = FairSemaphore::new(8);
        let acquire_all = |host: u8| -> Vec<_> {
            let client = Client::Address([192, 0, 2, host].into());
            std::iter::from_fn(|| semaphore.try_acquire_for(client)).collect()
        };
        for _ in 0..2 {
            let permits = [1, 2, 3, 4, 5].map(acquire_all);
            assert_eq!(permits.each_ref().map(Vec::len), [4, 2, 1, 1, 0]);
        }
    }
}
