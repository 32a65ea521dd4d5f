//! Accepted connections that have not passed the handshake yet.
//!
//! Every new connection gets a permit. If no permit is free, the connection that has waited longest
//! is closed. It is probably not a member, because a member needs only a few round trips. Hosts of
//! members have permits of their own, so strangers on other hosts cannot push members out.
//!
//! Invariants: at most [`MAX_HANDSHAKES`] connections from hosts of strangers wait, at most the
//! same number from hosts of members, and at most [`MAX_HANDSHAKES_OF_ONE`] of each from one host.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex},
};

use grapevine_util::network::client_prefix;
use tokio_util::sync::CancellationToken;

use crate::mutex::lock;

/// Maximum number of accepted connections that have not passed the handshake. As many again may
/// come from hosts of members.
pub const MAX_HANDSHAKES: usize = 64;

/// Maximum number of such connections from one host: an IPv4 address, or the first 64 bits of an
/// IPv6 address.
pub const MAX_HANDSHAKES_OF_ONE: usize = 16;

/// The waiting connections, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Handshakes(Mutex<BTreeMap<u64, Entry>>);

#[derive(Debug)]
struct Entry {
    host: String,
    is_of_member: bool,
    displaced: CancellationToken,
}

/// The permit of a waiting connection. Dropping it frees the permit.
#[derive(Debug)]
pub(crate) struct HandshakePermit {
    handshakes: Arc<Handshakes>,
    number: u64,
    /// A token that is cancelled when the connection has to make room for another.
    pub(crate) displaced: CancellationToken,
}

impl Handshakes {
    /// Adds a connection from `remote`. Closes the one that has waited longest if there is no
    /// permit left.
    pub(crate) fn enter(self: &Arc<Self>, remote: &str, is_of_member: bool) -> HandshakePermit {
        let host = counted_as(remote);
        let mut entries = lock(&self.0);
        let oldest = |entries: &BTreeMap<u64, Entry>, limit: usize, of: &dyn Fn(&Entry) -> bool| {
            let mut matching = entries.iter().filter(|(_, entry)| of(entry));
            let oldest = matching.next().map(|(number, _)| *number);
            oldest.filter(|_| matching.count() + 1 >= limit)
        };
        let is_of_host = |entry: &Entry| entry.host == host && entry.is_of_member == is_of_member;
        let replaced = oldest(&entries, MAX_HANDSHAKES_OF_ONE, &is_of_host).or_else(|| {
            oldest(&entries, MAX_HANDSHAKES, &|entry| {
                entry.is_of_member == is_of_member
            })
        });
        if let Some(entry) = replaced.and_then(|number| entries.remove(&number)) {
            entry.displaced.cancel();
        }
        let number = entries.last_key_value().map_or(0, |(last, _)| last + 1);
        let displaced = CancellationToken::new();
        let entry = Entry {
            host,
            is_of_member,
            displaced: displaced.clone(),
        };
        entries.insert(number, entry);
        HandshakePermit {
            handshakes: Arc::clone(self),
            number,
            displaced,
        }
    }
}

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        // A displaced connection is already removed, and a new one may have its number now.
        if !self.displaced.is_cancelled() {
            lock(&self.handshakes.0).remove(&self.number);
        }
    }
}

/// Returns the host under which connections from `remote` (`host:port`) are counted together.
pub(crate) fn counted_as(remote: &str) -> String {
    let address = remote.parse::<SocketAddr>().map(|address| address.ip());
    let address: Option<IpAddr> = address.ok();
    address.map_or_else(
        || remote.to_owned(),
        |address| client_prefix(address).to_string(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_connection_gets_a_permit_and_the_oldest_one_is_closed() {
        let handshakes = Arc::new(Handshakes::default());
        let enter = |remote: &str| handshakes.enter(remote, false);
        let first: Vec<_> = (0..=MAX_HANDSHAKES_OF_ONE)
            .map(|port| enter(&format!("[2001:db8::{port:x}]:{port}")))
            .collect();
        let out: Vec<bool> = first.iter().map(|of| of.displaced.is_cancelled()).collect();
        assert!(out[0] && !out[1..].contains(&true), "{out:?}");
        let member = handshakes.enter("192.0.2.1:7901", true);
        let others: Vec<_> = (0..1_000)
            .map(|number| enter(&format!("198.51.{}.{}:9", number / 250, number % 250)))
            .collect();
        let remaining = others.iter().filter(|of| !of.displaced.is_cancelled());
        assert_eq!(remaining.count(), MAX_HANDSHAKES);
        assert!(!member.displaced.is_cancelled());
        drop((first, others, member));
        assert!(lock(&handshakes.0).is_empty());
    }
}
