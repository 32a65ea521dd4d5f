//! Divides a budget between clients. A client gets at most as much as it leaves free, and all users
//! together leave a tenth to the other clients.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_util::mutex::lock;

use super::client_id::ClientId;
use crate::{Principal, RequestSource};

/// Users cannot take one of so many units.
const RESERVED_RATIO: usize = 10;

/// Returns the least time between two wake-ups of so many `clients` that wait for changes: a
/// millisecond for every 32 of them. If each commit woke thousands, they would take the cores from
/// the clients that write.
#[must_use]
pub const fn pause_for(clients: usize) -> Duration {
    Duration::from_millis(clients as u64 / 32)
}

/// A limited number of units, such as requests or bytes. Clones share them.
#[derive(Clone, Debug)]
pub struct FairSemaphore {
    limit: usize,
    stranger_limit: usize,
    usage: Arc<Mutex<Usage>>,
}

#[derive(Debug, Default)]
struct Usage {
    total: usize,
    by_client: BTreeMap<ClientId, usize>,
}

/// Some units, which are free again when this is dropped.
#[derive(Debug)]
pub struct FairPermit {
    semaphore: FairSemaphore,
    client: ClientId,
    units: usize,
}

impl FairSemaphore {
    /// Creates a semaphore with `limit` units for all clients together.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self::with_stranger_limit(limit, limit)
    }

    /// Also limits each stranger. Otherwise ten accounts could take nearly everything.
    pub(crate) fn with_stranger_limit(limit: usize, stranger_limit: usize) -> Self {
        Self {
            limit,
            stranger_limit,
            usage: Arc::default(),
        }
    }

    /// Takes one unit, unless the client has its share already.
    #[must_use]
    pub fn try_acquire(&self, principal: &Principal, source: &RequestSource) -> Option<FairPermit> {
        let mut permit = self.empty_permit(ClientId::new(principal, source));
        permit.try_resize(1).then_some(permit)
    }

    pub(crate) fn empty_permit(&self, client: ClientId) -> FairPermit {
        FairPermit {
            semaphore: self.clone(),
            client,
            units: 0,
        }
    }

    /// Returns the units that `client` may have while the others have `others`.
    fn share(&self, client: ClientId, others: usize) -> usize {
        let reserved = usize::from(client.is_user()) * (self.limit / RESERVED_RATIO);
        let half = self.limit.saturating_sub(reserved + others).div_ceil(2);
        if client.is_stranger() {
            half.min(self.stranger_limit)
        } else {
            half
        }
    }
}

impl FairPermit {
    /// Sets the number of units. Returns false if it would grow beyond the client's share.
    pub(crate) fn try_resize(&mut self, units: usize) -> bool {
        let mut usage = lock(&self.semaphore.usage);
        let before = usage.by_client.get(&self.client).copied().unwrap_or(0);
        let others = usage.total - before;
        let after = (before - self.units).saturating_add(units);
        if after > before && after > self.semaphore.share(self.client, others) {
            return false;
        }
        if after == 0 {
            usage.by_client.remove(&self.client);
        } else {
            usage.by_client.insert(self.client, after);
        }
        usage.total = others + after;
        self.units = units;
        true
    }

    /// Returns the units of the other permits of the same client.
    #[must_use]
    pub fn siblings(&self) -> u32 {
        let own = lock(&self.semaphore.usage).by_client[&self.client];
        u32::try_from(own - self.units).unwrap_or(u32::MAX)
    }

    /// Waits for a moment if many permits are taken: see [`pause_for`].
    pub async fn pause(&self) {
        let pause = pause_for(lock(&self.semaphore.usage).total);
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
}

impl Drop for FairPermit {
    fn drop(&mut self) {
        self.try_resize(0);
    }
}

#[cfg(test)]
mod tests {
    use grapevine_model::GrantId;

    use super::*;

    fn acquire_all(semaphore: &FairSemaphore, client: ClientId) -> FairPermit {
        let mut permit = semaphore.empty_permit(client);
        while permit.try_resize(permit.units + 1) {}
        permit
    }

    #[test]
    fn a_client_leaves_as_many_permits_as_it_takes() {
        let semaphore = FairSemaphore::new(8);
        let clients = [1, 2, 3, 4, 5].map(|host| ClientId::Address([192, 0, 2, host].into()));
        for _ in 0..2 {
            let permits = clients.map(|client| acquire_all(&semaphore, client));
            assert_eq!(permits.map(|permit| permit.units), [4, 2, 1, 1, 0]);
        }
    }

    #[test]
    fn all_users_together_leave_a_share_to_admins() {
        let semaphore = FairSemaphore::with_stranger_limit(100, 7);
        let id = GrantId::default();
        let permits: Vec<_> = (0..100)
            .map(|host| acquire_all(&semaphore, ClientId::Visitor(id, [192, 0, 2, host].into())))
            .collect();
        assert_eq!((permits[0].units, permits[99].units), (7, 0));
        assert_eq!(
            acquire_all(&semaphore, ClientId::UnlimitedToken(id)).units,
            5
        );
    }
}
