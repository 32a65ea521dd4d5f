//! Places for requests that wait. A client gets at most as many as it leaves free, so no client takes them all.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_model::GrantId;

use super::Caller;
use crate::access::Admitted;

const NOT_POISONED: &str = "no holder of the lock panics";

/// Returns the least time between two wake-ups of so many `clients` that wait for changes: a millisecond for every 32 of
/// them. If each commit woke thousands, they would take the processors from the clients that write.
pub(super) const fn pause_for(clients: usize) -> Duration {
    Duration::from_millis(clients as u64 / 32)
}

/// A client is known by its access token, or by its address if it needs no token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Client {
    Token(GrantId),
    Address(IpAddr),
}

/// A limited number of places. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct Places {
    limit: usize,
    taken: Arc<Mutex<BTreeMap<Client, usize>>>,
}

/// A place, which is free again when this is dropped.
pub(super) struct Place(Places, Client);

impl Places {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            taken: Arc::default(),
        }
    }

    /// Takes a place, unless the client has its share already.
    pub(super) fn take(&self, caller: &Caller) -> Option<Place> {
        self.take_for(match &caller.admitted {
            Admitted::By(grant) => Client::Token(grant.id()),
            Admitted::Open | Admitted::Owner => Client::Address(caller.source.client.ip()),
        })
    }

    fn take_for(&self, client: Client) -> Option<Place> {
        let mut taken = self.taken.lock().expect(NOT_POISONED);
        let own = taken.get(&client).copied().unwrap_or(0);
        let free = self.limit - taken.values().sum::<usize>();
        (own < free).then(|| {
            taken.insert(client, own + 1);
            Place(self.clone(), client)
        })
    }
}

impl Place {
    /// Waits for a moment if many places are taken: see [`pause_for`].
    pub(super) async fn pause(&self) {
        let pause = pause_for(self.0.taken.lock().expect(NOT_POISONED).values().sum());
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut taken = self.0.taken.lock().expect(NOT_POISONED);
        if let Some(own @ 2..) = taken.remove(&self.1) {
            taken.insert(self.1, own - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_leaves_as_many_places_as_it_takes() {
        let places = Places::new(8);
        let take_all = |host: u8| -> Vec<_> {
            let client = Client::Address([192, 0, 2, host].into());
            std::iter::from_fn(|| places.take_for(client)).collect()
        };
        for _ in 0..2 {
            let taken = [1, 2, 3, 4, 5].map(take_all);
            assert_eq!(taken.each_ref().map(Vec::len), [4, 2, 1, 1, 0]);
        }
    }
}
