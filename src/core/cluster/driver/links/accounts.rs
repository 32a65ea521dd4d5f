//! Traffic counts of all links, in total and for each peer.
//!
//! Each link has its own counters. A query adds them up. When a link ends, its counts are added to
//! those of its peer.
//!
//! Invariants: no count is lost when a link ends. At most [`MAX_PEERS_COUNTED`] peers are counted
//! by name; all others are counted together.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use crate::{
    mutex::lock,
    transport::{Traffic, TrafficTotals},
};

/// Maximum number of peers that are counted by name.
pub const MAX_PEERS_COUNTED: usize = 256;

/// The name for all other peers, and for links that never passed the handshake.
const OTHERS: &str = "";

/// A link that may still be open.
#[derive(Debug)]
struct LinkTraffic {
    peer: String,
    traffic: Arc<Traffic>,
}

#[derive(Debug, Default)]
struct Inner {
    links: Vec<LinkTraffic>,
    /// The counts of ended links, by peer.
    closed: BTreeMap<String, TrafficTotals>,
}

/// The traffic counts of a driver.
#[derive(Debug, Default)]
pub(crate) struct TrafficStats(Mutex<Inner>);

impl TrafficStats {
    /// Returns the counters for a new link.
    pub(crate) fn open(&self) -> Arc<Traffic> {
        let traffic = Arc::new(Traffic::default());
        let mut inner = lock(&self.0);
        inner.close_ended();
        inner.links.push(LinkTraffic {
            peer: OTHERS.to_owned(),
            traffic: Arc::clone(&traffic),
        });
        traffic
    }

    /// Assigns the link with the counters `traffic` to `peer`.
    pub(crate) fn name(&self, traffic: &Arc<Traffic>, peer: &str) {
        let mut inner = lock(&self.0);
        let known = inner.closed.contains_key(peer);
        if !known && inner.closed.len() >= MAX_PEERS_COUNTED {
            return;
        }
        inner.closed.entry(peer.to_owned()).or_default();
        let mut links = inner.links.iter_mut();
        if let Some(link) = links.find(|link| Arc::ptr_eq(&link.traffic, traffic)) {
            peer.clone_into(&mut link.peer);
        }
    }

    /// Returns the counts by peer. Peers that are not counted by name are under the empty name.
    pub(crate) fn by_peer(&self) -> BTreeMap<String, TrafficTotals> {
        let inner = lock(&self.0);
        let mut sums = inner.closed.clone();
        for link in &inner.links {
            let sum = sums.entry(link.peer.clone()).or_default();
            *sum += link.traffic.totals();
        }
        sums
    }

    /// Returns the counts of all links.
    pub(crate) fn totals(&self) -> TrafficTotals {
        let mut totals = TrafficTotals::default();
        for sum in self.by_peer().into_values() {
            totals += sum;
        }
        totals
    }
}

impl Inner {
    /// Moves the counts of ended links to their peers. An open link holds its counters too, so a
    /// link whose counters have no other holder has ended.
    fn close_ended(&mut self) {
        let closed = &mut self.closed;
        self.links.retain(|link| {
            let counts = Arc::strong_count(&link.traffic) > 1;
            if !counts {
                *closed.entry(link.peer.clone()).or_default() += link.traffic.totals();
            }
            counts
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn received(bytes: usize) -> impl Fn(&Arc<Traffic>) {
        move |traffic| traffic.received(bytes)
    }

    #[test]
    fn counts_outlive_their_links_and_the_number_of_names_is_bounded() {
        let accounts = TrafficStats::default();
        for round in 0..3 {
            let link = accounts.open();
            received(5)(&link);
            accounts.name(&link, "bob");
            received(7)(&link);
            let sum = accounts.by_peer()["bob"].bytes_in;
            assert_eq!(sum, 12 * (round + 1));
        }
        received(1)(&accounts.open());
        for number in 0..2 * MAX_PEERS_COUNTED {
            let link = accounts.open();
            accounts.name(&link, &format!("peer-{number}"));
            received(1)(&link);
        }
        let by_peer = accounts.by_peer();
        assert!(by_peer.len() <= MAX_PEERS_COUNTED + 1);
        assert_eq!(by_peer["bob"].bytes_in, 36);
        let all = 36 + 1 + 2 * MAX_PEERS_COUNTED as u64;
        assert_eq!(accounts.totals().bytes_in, all);
        assert!(
            lock(&accounts.0).links.len() <= 1,
            "ended links are removed"
        );
    }
}
