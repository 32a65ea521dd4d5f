//! The handshakes that this node or the other side has refused in the last minutes.
//!
//! Invariant: a list has at most [`MAX_REFUSED`] entries. Peers that have introduced themselves
//! have their own list, so strangers cannot push them out.

use std::{collections::BTreeMap, sync::Mutex};

use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::{PeerInfo, engine::Now};

use crate::mutex::lock;

/// Maximum number of refused peers that are remembered, and the same number of strangers.
pub const MAX_REFUSED: usize = 64;

/// How long a refusal is reported: 3 minutes.
const REPORTED_FOR_MS: u64 = 3 * 60 * 1_000;

/// A peer that this node refuses, or that refuses this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedStatus {
    /// The name of the node; empty if the connection ended before it sent its name.
    pub name: String,
    /// The replica id that it sent.
    pub replica: Option<ReplicaId>,
    /// The address that this node dialled, or the host from which the peer connected.
    pub address: String,
    /// The reason for the refusal.
    pub reason: String,
    /// How far its clock was ahead of ours (negative: behind), in milliseconds.
    pub offset_ms: Option<i64>,
    /// The time of the first refusal (milliseconds since 1970-01-01T00:00:00Z).
    pub since_unix_ms: u64,
}

#[derive(Debug)]
struct Entry {
    status: RefusedStatus,
    heard_ms: u64,
}

impl Entry {
    const fn is_recent(&self, now: Now) -> bool {
        now.monotonic_ms.saturating_sub(self.heard_ms) <= REPORTED_FOR_MS
    }
}

/// The refused connections.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    peers: Mutex<BTreeMap<String, Entry>>,
    /// By their address.
    strangers: Mutex<BTreeMap<String, Entry>>,
}

impl Refusals {
    /// Records a refusal. `peer` is the introduction of the other side, if it got that far.
    pub(crate) fn record(&self, peer: Option<&PeerInfo>, address: &str, reason: String, now: Now) {
        let (mut entries, key) = match peer {
            Some(peer) => (lock(&self.peers), key(peer)),
            None => (lock(&self.strangers), address.to_owned()),
        };
        let before = entries.remove(&key).filter(|entry| entry.is_recent(now));
        if entries.len() >= MAX_REFUSED {
            let oldest = entries.iter().min_by_key(|(_, entry)| entry.heard_ms);
            if let Some(oldest) = oldest.map(|(key, _)| key.clone()) {
                entries.remove(&oldest);
            }
        }
        let status = RefusedStatus {
            name: peer.map_or_default(|peer| peer.name.clone()),
            replica: peer.map(|peer| peer.replica),
            address: address.to_owned(),
            reason,
            offset_ms: peer.map(|peer| now.offset_ms(peer.unix_ms)),
            since_unix_ms: before.map_or(now.unix_ms, |entry| entry.status.since_unix_ms),
        };
        let heard_ms = now.monotonic_ms;
        entries.insert(key, Entry { status, heard_ms });
    }

    /// Removes a peer after both sides have accepted a connection with `remote`. The entry of a
    /// whole host stays, because the host may have other peers.
    pub(crate) fn forget(&self, peer: &PeerInfo, remote: &str) {
        lock(&self.peers).remove(&key(peer));
        self.forget_stranger(remote);
    }

    /// Removes the entry of `address`. Another node there that is still refused adds it again.
    pub(crate) fn forget_stranger(&self, address: &str) {
        lock(&self.strangers).remove(address);
    }

    /// Returns the refusals of the last minutes, those with a name first.
    pub(crate) fn recent(&self, now: Now) -> Vec<RefusedStatus> {
        let lists = [lock(&self.peers), lock(&self.strangers)];
        let entries = lists.iter().flat_map(|entries| entries.values());
        let recent = entries.filter(|entry| entry.is_recent(now));
        recent.map(|entry| entry.status.clone()).collect()
    }
}

/// Identifies a peer across its restarts.
fn key(peer: &PeerInfo) -> String {
    format!("{} {}", peer.name, peer.peer)
}

/// Returns the host of `host:port`. An incoming connection has another port each time.
pub(crate) fn host(remote: &str) -> &str {
    remote.rsplit_once(':').map_or(remote, |(host, _)| host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(monotonic_ms: u64) -> Now {
        Now {
            monotonic_ms,
            unix_ms: 1_000_000 + monotonic_ms,
        }
    }

    #[test]
    fn remembered_refusals_are_bounded_and_expire() {
        let refusals = Refusals::default();
        for number in 0..1_000 {
            let addr = format!("192.0.2.1:{number}");
            refusals.record(None, &addr, "no".to_owned(), at(number));
        }
        refusals.record(None, "192.0.2.1:999", "no".to_owned(), at(2_000));
        let recent = refusals.recent(at(2_000));
        assert_eq!(recent.len(), MAX_REFUSED);
        let again = recent
            .iter()
            .find(|recent| recent.address == "192.0.2.1:999");
        assert_eq!(again.map(|recent| recent.since_unix_ms), Some(1_000_999));
        assert_eq!(refusals.recent(at(REPORTED_FOR_MS + 2_001)), []);
    }

    #[test]
    fn the_host_is_the_text_before_the_port() {
        assert_eq!(host("192.0.2.1:80"), "192.0.2.1");
        assert_eq!(host("[2001:db8::1]:80"), "[2001:db8::1]");
        assert_eq!(host("memory"), "memory");
    }
}
