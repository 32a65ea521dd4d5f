//! The clocks of peers, and whether the clock of this node is wrong.
//!
//! Every handshake shows how far a peer's wall clock is from ours, even if it ends in a refusal. If
//! our own wall clock is changed later, it moves relative to the monotonic clock, and the measured
//! offsets are corrected by that. So a node whose clock jumps knows it before its next write.
//!
//! The rule: our clock is considered wrong if more nodes disagree with it than agree. This node
//! counts as one that agrees, and a peer counts if it was heard within [`HEARD_WITHIN_MS`]. So when
//! only two nodes disagree, both stay writable, because neither can know which one is right.
//!
//! Peers are identified by their name and address. A node that restarts often has many
//! incarnations but one clock, and two nodes behind NAT may have the same private address.

use std::{collections::BTreeMap, sync::Mutex};

use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::{
    PeerInfo,
    engine::{MAX_HELLO_TEXT_BYTES, Now, Refusal},
};

use crate::mutex::lock;

/// How long a measured clock counts: 3 minutes.
const HEARD_WITHIN_MS: u64 = 3 * 60 * 1_000;

/// How long it still counts after our clock was changed. Peers that are up are asked again at once.
/// The measurements of peers that are away expire soon, so that a machine that slept can write
/// again.
const COUNTS_AFTER_MOVE_MS: u64 = 10_000;

/// Maximum number of peers whose clocks are remembered.
const MAX_CLOCKS: usize = 1_024;

/// Maximum number of refused peers that are remembered.
pub const MAX_REFUSED: usize = 64;

/// A measurement of a peer's clock.
#[derive(Clone, Copy, Debug)]
#[allow(clippy::struct_field_names, reason = "units come last")]
struct ClockSample {
    /// How far the peer's clock was ahead of ours.
    offset_ms: i64,
    /// How far our wall clock was ahead of our monotonic one.
    base_ms: i64,
    /// When the measurement expires, on the monotonic clock.
    until_ms: u64,
}

#[derive(Debug)]
struct RefusedPeer {
    peer: RefusedStatus,
    heard_ms: u64,
}

#[derive(Debug, Default)]
struct PeerClocks {
    measured: BTreeMap<String, ClockSample>,
    refused: BTreeMap<String, RefusedPeer>,
}

/// The clocks of peers.
#[derive(Debug)]
pub(super) struct Clocks {
    max_skew_ms: u64,
    known: Mutex<PeerClocks>,
}

/// Returns how far the wall clock is ahead of the monotonic one. This changes only if one of them
/// is wrong or was changed.
pub(super) fn base_ms(now: Now) -> i64 {
    difference_ms(now.unix_ms, now.monotonic_ms)
}

fn key(peer: &PeerInfo) -> String {
    format!("{} {}", peer.peer, peer.name)
}

fn difference_ms(one: u64, other: u64) -> i64 {
    let difference = i128::from(one) - i128::from(other);
    let bounded = difference.clamp(i64::MIN.into(), i64::MAX.into());
    i64::try_from(bounded).unwrap_or_default()
}

impl Clocks {
    pub(super) fn new(max_skew_ms: u64) -> Self {
        Self {
            max_skew_ms,
            known: Mutex::default(),
        }
    }

    /// Records the clock of a peer, and its refusal if there was one.
    pub(super) fn heard(&self, theirs: &PeerInfo, refusal: Option<&Refusal>, now: Now) {
        if theirs.peer.len().max(theirs.name.len()) > MAX_HELLO_TEXT_BYTES {
            return;
        }
        let offset_ms = difference_ms(theirs.unix_ms, now.unix_ms);
        let mut known = lock(&self.known);
        make_room(&mut known.measured, MAX_CLOCKS, |of| of.until_ms);
        make_room(&mut known.refused, MAX_REFUSED, |of| of.heard_ms);
        let key = key(theirs);
        // The clock of a peer of another cluster, or of this node itself, does not matter.
        if refusal.is_none_or(Refusal::is_about_clock) {
            let measured = ClockSample {
                offset_ms,
                base_ms: base_ms(now),
                until_ms: now.monotonic_ms.saturating_add(HEARD_WITHIN_MS),
            };
            known.measured.insert(key.clone(), measured);
        }
        match refusal {
            None => {
                known.refused.remove(&key);
            }
            Some(Refusal::Ourselves | Refusal::TooLong(_)) => {}
            Some(refusal) => {
                let since_unix_ms = known
                    .refused
                    .get(&key)
                    .map_or(now.unix_ms, |before| before.peer.since_unix_ms);
                let refused = RefusedPeer {
                    peer: RefusedStatus {
                        name: theirs.name.clone(),
                        replica: Some(theirs.replica),
                        address: theirs.peer.clone(),
                        reason: refusal.to_string(),
                        offset_ms: Some(offset_ms),
                        since_unix_ms,
                    },
                    heard_ms: now.monotonic_ms,
                };
                known.refused.insert(key, refused);
            }
        }
    }

    /// Shortens the life of earlier measurements after our clock was changed.
    pub(super) fn moved(&self, now: Now) {
        let until_ms = now.monotonic_ms.saturating_add(COUNTS_AFTER_MOVE_MS);
        for measured in lock(&self.known).measured.values_mut() {
            if base_ms(now).abs_diff(measured.base_ms) > self.max_skew_ms {
                measured.until_ms = measured.until_ms.min(until_ms);
            }
        }
    }

    /// Returns how far the clock of a peer is ahead of ours now.
    pub(super) fn offset_ms(&self, peer: &PeerInfo, now: Now) -> Option<i64> {
        let known = lock(&self.known);
        known
            .measured
            .get(&key(peer))
            .map(|of| of.offset_now_ms(now))
    }

    /// Returns the peers that were refused in the last minutes.
    pub(super) fn refused(&self, now: Now) -> Vec<RefusedStatus> {
        let known = lock(&self.known);
        let recent = known
            .refused
            .values()
            .filter(|refused| now.monotonic_ms.saturating_sub(refused.heard_ms) <= HEARD_WITHIN_MS);
        recent.map(|refused| refused.peer.clone()).collect()
    }

    /// Returns true if a peer's clock was measured in the last minutes.
    pub(super) fn are_known(&self, now: Now) -> bool {
        let known = lock(&self.known);
        let mut measured = known.measured.values();
        measured.any(|measured| measured.until_ms > now.monotonic_ms)
    }

    /// Returns why this node must not write now, if its own clock is wrong.
    pub(super) fn fault(&self, now: Now) -> Option<String> {
        let known = lock(&self.known);
        let mut agreeing = 0;
        let mut far_offsets = Vec::new();
        let samples = known.measured.values();
        for sample in samples.filter(|sample| sample.until_ms > now.monotonic_ms) {
            match sample.offset_now_ms(now) {
                offset_ms if offset_ms.unsigned_abs() <= self.max_skew_ms => agreeing += 1,
                offset_ms => far_offsets.push(offset_ms),
            }
        }
        let disagreeing = far_offsets.len();
        let nearest = far_offsets
            .into_iter()
            .min_by_key(|offset| offset.unsigned_abs());
        let offset_ms = nearest.filter(|_| disagreeing > agreeing + 1)?;
        let side = if offset_ms > 0 { "behind" } else { "ahead of" };
        Some(format!(
            "the clock of this node is wrong: it is at least {} ms {side} those of {disagreeing} peers and agrees with \
             {agreeing}; at most {} ms are allowed",
            offset_ms.unsigned_abs(),
            self.max_skew_ms
        ))
    }
}

impl ClockSample {
    fn offset_now_ms(&self, now: Now) -> i64 {
        let moved = base_ms(now).saturating_sub(self.base_ms);
        self.offset_ms.saturating_sub(moved)
    }
}

/// Makes room for one more entry: if the map has `max_len` entries, removes the one with the lowest
/// `time_ms`.
pub(super) fn make_room<T>(
    map: &mut BTreeMap<String, T>,
    max_len: usize,
    time_ms: impl Fn(&T) -> u64,
) {
    if map.len() >= max_len {
        let oldest = map.iter().min_by_key(|(_, entry)| time_ms(entry));
        if let Some(address) = oldest.map(|(address, _)| address.clone()) {
            map.remove(&address);
        }
    }
}

/// A peer that this node refuses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedStatus {
    /// The name of the node; empty if the connection ended before it sent its name.
    pub name: String,
    /// The replica id that it sent.
    pub replica: Option<ReplicaId>,
    /// The address at which it listens for peers (`host:port`), as it says. If it did not say, the
    /// address that we dialled, or the host from which it connected.
    pub address: String,
    /// The reason for the refusal.
    pub reason: String,
    /// How far its clock was ahead of ours (negative: behind), in milliseconds.
    pub offset_ms: Option<i64>,
    /// The time of the first refusal (milliseconds since 1970-01-01T00:00:00Z).
    pub since_unix_ms: u64,
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Timestamp};
    use grapevine_sync::PROTOCOL_VERSION;

    use super::*;

    const SKEW_MS: u64 = 60_000;
    const START_MS: u64 = 1_000_000_000_000;

    fn at(monotonic_ms: u64, moved_ms: i64) -> Now {
        Now {
            monotonic_ms,
            unix_ms: (START_MS + monotonic_ms).saturating_add_signed(moved_ms),
        }
    }

    /// Records a handshake with a peer whose clock is `offset_ms` ahead of the true time.
    fn record_handshake(clocks: &Clocks, peer: usize, offset_ms: i64, now: Now) -> PeerInfo {
        let theirs = PeerInfo {
            version: PROTOCOL_VERSION,
            cluster: "grapevine".to_owned(),
            name: format!("peer-{peer}"),
            replica: ReplicaId::from_bytes([7; 16]),
            store: uuid::Uuid::nil(),
            http: String::new(),
            // All peers are behind NAT.
            peer: "192.168.0.2:7901".to_owned(),
            metered: false,
            unix_ms: (START_MS + now.monotonic_ms).saturating_add_signed(offset_ms),
            clock: Timestamp::ZERO,
        };
        let off_ms = theirs.unix_ms.abs_diff(now.unix_ms);
        let refusal = (off_ms > SKEW_MS).then_some(Refusal::WallClock {
            off_ms,
            max_clock_skew_ms: SKEW_MS,
        });
        clocks.heard(&theirs, refusal.as_ref(), now);
        theirs
    }

    #[test]
    fn of_two_nodes_that_disagree_both_accept_writes() {
        let clocks = Clocks::new(SKEW_MS);
        record_handshake(&clocks, 1, 3_600_000, at(0, 0));
        assert_eq!(clocks.fault(at(1, 0)), None);
        let refused = clocks.refused(at(1, 0));
        assert_eq!(refused.len(), 1);
        assert_eq!(refused[0].name, "peer-1");
        assert_eq!(refused[0].offset_ms, Some(3_600_000));
        record_handshake(&clocks, 2, 3_600_000, at(2, 0));
        let fault = clocks.fault(at(3, 0)).expect("two against one");
        assert!(fault.contains("behind"), "{fault}");
        // Measurements and refusals expire.
        assert_eq!(clocks.fault(at(HEARD_WITHIN_MS + 10, 0)), None);
        assert_eq!(clocks.refused(at(HEARD_WITHIN_MS + 10, 0)), Vec::new());
    }

    #[test]
    fn a_clock_that_jumps_is_noticed_before_the_next_handshake() {
        let century_ms = 75 * 365 * 86_400_000;
        let clocks = Clocks::new(SKEW_MS);
        record_handshake(&clocks, 1, 0, at(0, 0));
        let second = record_handshake(&clocks, 2, 20_000, at(0, 0));
        assert_eq!(clocks.fault(at(1, 0)), None);
        assert_eq!(clocks.offset_ms(&second, at(1, 0)), Some(20_000));
        let jumped = at(2, century_ms);
        assert!(
            clocks
                .fault(jumped)
                .is_some_and(|fault| fault.contains("ahead of"))
        );
        assert_eq!(clocks.fault(at(3, 0)), None, "it jumped back");
        // A machine that slept and finds no peers accepts writes again soon.
        clocks.moved(at(4, century_ms));
        assert!(clocks.fault(at(5, century_ms)).is_some());
        assert_eq!(clocks.fault(at(20_000, century_ms)), None);
    }

    #[test]
    fn a_peer_that_restarts_often_counts_once() {
        let clocks = Clocks::new(SKEW_MS);
        record_handshake(&clocks, 1, 0, at(0, 0));
        for incarnation in 0..10 {
            record_handshake(&clocks, 2, 3_600_000, at(incarnation, 0));
        }
        assert_eq!(clocks.fault(at(20, 0)), None);
        for peer in 0..10 * MAX_CLOCKS {
            record_handshake(&clocks, peer, 3_600_000, at(30, 0));
        }
        let known = lock(&clocks.known);
        assert!(known.measured.len() <= MAX_CLOCKS);
        assert!(known.refused.len() <= MAX_REFUSED);
    }
}
