//! Connections that were refused before the peer introduced itself.
//!
//! Invariant: at most [`MAX_STRANGERS`] of them are remembered.

use std::{collections::BTreeMap, sync::Mutex};

use grapevine_sync::engine::Now;

use super::clocks::make_room;
use crate::{RefusedStatus, mutex::lock};

/// Maximum number of addresses that are remembered.
const MAX_STRANGERS: usize = 64;

/// How long a refusal is reported: 3 minutes.
const REPORTED_FOR_MS: u64 = 3 * 60 * 1_000;

#[derive(Debug)]
struct Stranger {
    reason: String,
    since_unix_ms: u64,
    heard_ms: u64,
}

/// The refused connections, by the address that was dialled or the host that connected.
#[derive(Debug, Default)]
pub(super) struct Strangers(Mutex<BTreeMap<String, Stranger>>);

impl Strangers {
    /// Records a refused connection.
    pub(super) fn record_refusal(&self, addr: &str, reason: String, now: Now) {
        let mut known = lock(&self.0);
        let before = known.remove(addr);
        make_room(&mut known, MAX_STRANGERS, |stranger| stranger.heard_ms);
        let stranger = Stranger {
            since_unix_ms: before
                .filter(|before| before.is_recent(now) && before.reason == reason)
                .map_or(now.unix_ms, |before| before.since_unix_ms),
            reason,
            heard_ms: now.monotonic_ms,
        };
        known.insert(addr.to_owned(), stranger);
    }

    /// Removes an address at which a peer has passed the handshake.
    pub(super) fn forget(&self, addr: &str) {
        lock(&self.0).remove(addr);
    }

    /// Returns the refusals of the last minutes.
    pub(super) fn recent(&self, now: Now) -> Vec<RefusedStatus> {
        let known = lock(&self.0);
        let recent = known.iter().filter(|(_, stranger)| stranger.is_recent(now));
        recent
            .map(|(addr, stranger)| RefusedStatus {
                name: String::new(),
                replica: None,
                address: addr.clone(),
                reason: stranger.reason.clone(),
                offset_ms: None,
                since_unix_ms: stranger.since_unix_ms,
            })
            .collect()
    }
}

impl Stranger {
    const fn is_recent(&self, now: Now) -> bool {
        now.monotonic_ms.saturating_sub(self.heard_ms) <= REPORTED_FOR_MS
    }
}

/// Returns the host of `host:port`. An incoming connection has another port each time.
pub(super) fn host(remote: &str) -> &str {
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
        let strangers = Strangers::default();
        for number in 0..1_000 {
            let addr = format!("192.0.2.1:{number}");
            strangers.record_refusal(&addr, "no".to_owned(), at(number));
        }
        assert_eq!(strangers.recent(at(1_000)).len(), MAX_STRANGERS);
        strangers.record_refusal("192.0.2.1:999", "no".to_owned(), at(2_000));
        let recent = strangers.recent(at(2_000));
        let again = recent
            .iter()
            .find(|recent| recent.address == "192.0.2.1:999");
        assert_eq!(again.map(|recent| recent.since_unix_ms), Some(1_000_999));
        strangers.forget("192.0.2.1:999");
        assert_eq!(strangers.recent(at(2_000)).len(), MAX_STRANGERS - 1);
        assert_eq!(strangers.recent(at(REPORTED_FOR_MS + 1_001)), []);
    }

    #[test]
    fn the_host_is_the_text_before_the_port() {
        assert_eq!(host("192.0.2.1:80"), "192.0.2.1");
        assert_eq!(host("[2001:db8::1]:80"), "[2001:db8::1]");
        assert_eq!(host("memory"), "memory");
    }
}
