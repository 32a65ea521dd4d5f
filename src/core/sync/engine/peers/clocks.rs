//! The clocks of peers, and whether the clock of this node is wrong.
//!
//! Every handshake shows how far a peer's wall clock is from ours, even if it ends in a refusal. If
//! our own wall clock is changed later, it moves relative to the monotonic clock, and the measured
//! offsets are corrected by that. So a node whose clock jumps knows it before its next write.
//!
//! The rule: our clock is considered wrong if more nodes disagree with it than agree. This node
//! counts as one that agrees. A hub counts if it is connected, or was heard within
//! [`HEARD_WITHIN_MS`]. So when only two nodes disagree, both stay writable, because neither can
//! know which one is right. Leaves and ephemeral nodes have no vote at other nodes (invariant 37).
//! Only a hub refuses writes by this rule, because the clients of a leaf have no other node.
//!
//! Peers are identified by their name and address. A node that restarts often has many
//! incarnations but one clock, and two nodes behind NAT may have the same private address.

use std::collections::BTreeMap;

use crate::{
    PeerInfo,
    engine::{MAX_HELLO_TEXT_BYTES, Now, Refusal},
};

/// How long a measured clock counts: 3 minutes.
const HEARD_WITHIN_MS: u64 = 3 * 60 * 1_000;

/// How long it still counts after our clock was changed. Peers that are up are asked again at once.
/// The measurements of peers that are away expire soon, so that a machine that slept can write
/// again.
const COUNTS_AFTER_MOVE_MS: u64 = 10_000;

/// Maximum number of peers whose clocks are remembered.
const MAX_CLOCKS: usize = 1_024;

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

/// The clocks of peers.
#[derive(Debug)]
pub struct Clocks {
    max_skew_ms: u64,
    /// The clocks of the peers that have a vote.
    measured: BTreeMap<String, ClockSample>,
    /// The clocks of the others. They are only shown, and never displace one that has a vote.
    non_voting: BTreeMap<String, ClockSample>,
    /// The number of reachable hubs, if the cluster is too large for a full mesh.
    overlay_hubs: usize,
}

fn key(peer: &PeerInfo) -> String {
    format!("{} {}", peer.peer, peer.name)
}

fn difference_ms(one: u64, other: u64) -> i64 {
    let difference = i128::from(one) - i128::from(other);
    let bounded = difference.clamp(i64::MIN.into(), i64::MAX.into());
    i64::try_from(bounded).unwrap_or_default()
}

impl Now {
    /// Returns how far the wall clock is ahead of the monotonic one. This changes only if one of
    /// them is wrong or was changed.
    #[must_use]
    pub fn base_ms(self) -> i64 {
        difference_ms(self.unix_ms, self.monotonic_ms)
    }

    /// Returns how far `unix_ms` is ahead of the wall clock.
    #[must_use]
    pub fn offset_ms(self, unix_ms: u64) -> i64 {
        difference_ms(unix_ms, self.unix_ms)
    }
}

impl Clocks {
    /// Two clocks agree if they differ by at most `max_skew_ms`.
    #[must_use]
    pub const fn new(max_skew_ms: u64) -> Self {
        Self {
            max_skew_ms,
            measured: BTreeMap::new(),
            non_voting: BTreeMap::new(),
            overlay_hubs: 0,
        }
    }

    /// Records the clock of a peer. `refusal` is why it was refused, if it was.
    pub fn heard(&mut self, theirs: &PeerInfo, refusal: Option<&Refusal>, now: Now) {
        if theirs.peer.len().max(theirs.name.len()) > MAX_HELLO_TEXT_BYTES {
            return;
        }
        let offset_ms = now.offset_ms(theirs.unix_ms);
        // The clock of a peer of another cluster, or of this node itself, does not matter.
        if refusal.is_none_or(Refusal::is_about_clock) {
            let measured = ClockSample {
                offset_ms,
                base_ms: now.base_ms(),
                until_ms: now.monotonic_ms.saturating_add(HEARD_WITHIN_MS),
            };
            self.insert(theirs, measured);
        }
    }

    /// Extends the measurements of connected peers. They are still right, because a node whose
    /// clock is changed ends its connections.
    pub fn refresh<'a>(&mut self, connected: impl Iterator<Item = &'a PeerInfo>, now: Now) {
        for peer in connected {
            if let Some(sample) = self.measured.get_mut(&key(peer))
                && now.base_ms().abs_diff(sample.base_ms) <= self.max_skew_ms
            {
                sample.until_ms = now.monotonic_ms.saturating_add(HEARD_WITHIN_MS);
            }
        }
    }

    /// Sets the number of reachable hubs; 0 in a full mesh.
    pub const fn set_overlay_hubs(&mut self, count: usize) {
        self.overlay_hubs = count;
    }

    /// Shortens the life of earlier measurements after our clock was changed.
    pub fn moved(&mut self, now: Now) {
        let until_ms = now.monotonic_ms.saturating_add(COUNTS_AFTER_MOVE_MS);
        for measured in self.measured.values_mut() {
            if now.base_ms().abs_diff(measured.base_ms) > self.max_skew_ms {
                measured.until_ms = measured.until_ms.min(until_ms);
            }
        }
    }

    /// Returns how far the clock of a peer is ahead of ours now.
    #[must_use]
    pub fn offset_ms(&self, peer: &PeerInfo, now: Now) -> Option<i64> {
        let samples = if peer.is_voting_hub() {
            &self.measured
        } else {
            &self.non_voting
        };
        samples.get(&key(peer)).map(|of| of.offset_now_ms(now))
    }

    /// Returns true if a peer's clock was measured in the last minutes.
    #[must_use]
    pub fn are_known(&self, now: Now) -> bool {
        let mut measured = self.measured.values().chain(self.non_voting.values());
        measured.any(|measured| measured.until_ms > now.monotonic_ms)
    }

    /// Returns true if another hub agrees with our clock, and most hubs do not disagree.
    #[must_use]
    pub fn is_confirmed(&self, now: Now) -> bool {
        let agrees = |sample: &ClockSample| {
            sample.until_ms > now.monotonic_ms
                && sample.offset_now_ms(now).unsigned_abs() <= self.max_skew_ms
        };
        self.measured.values().any(agrees) && self.fault(now).is_none()
    }

    /// Returns true if a clock without a vote agrees with ours. Old measurements count too, because
    /// their offsets follow each change of our clock.
    #[must_use]
    pub fn agrees_with_non_voter(&self, now: Now) -> bool {
        let mut samples = self.non_voting.values();
        samples.any(|sample| sample.offset_now_ms(now).unsigned_abs() <= self.max_skew_ms)
    }

    /// Returns why this node must not write now, if its own clock is wrong.
    #[must_use]
    pub fn fault(&self, now: Now) -> Option<String> {
        let mut agreeing = 0;
        let mut far_offsets = Vec::new();
        let samples = self.measured.values();
        for sample in samples.filter(|sample| sample.until_ms > now.monotonic_ms) {
            match sample.offset_now_ms(now) {
                offset_ms if offset_ms.unsigned_abs() <= self.max_skew_ms => agreeing += 1,
                offset_ms => far_offsets.push(offset_ms),
            }
        }
        // A hub of a large cluster meets all hubs with a wrong clock, because it dials the absent
        // ones, but only a few of the others. Those agree with its neighbours.
        if agreeing > 0 {
            agreeing = self.overlay_hubs.max(agreeing);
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

    fn insert(&mut self, peer: &PeerInfo, sample: ClockSample) {
        let key = key(peer);
        self.measured.remove(&key);
        self.non_voting.remove(&key);
        let samples = if peer.is_voting_hub() {
            &mut self.measured
        } else {
            &mut self.non_voting
        };
        if samples.len() >= MAX_CLOCKS {
            let oldest = samples.iter().min_by_key(|(_, sample)| sample.until_ms);
            if let Some(oldest) = oldest.map(|(key, _)| key.clone()) {
                samples.remove(&oldest);
            }
        }
        samples.insert(key, sample);
    }
}

impl ClockSample {
    fn offset_now_ms(&self, now: Now) -> i64 {
        let moved = now.base_ms().saturating_sub(self.base_ms);
        self.offset_ms.saturating_sub(moved)
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Timestamp};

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
    fn record_handshake(clocks: &mut Clocks, peer: usize, offset_ms: i64, now: Now) -> PeerInfo {
        let theirs = PeerInfo {
            cluster: "grapevine".to_owned(),
            name: format!("peer-{peer}"),
            replica: ReplicaId::from_bytes([7; 16]),
            store: uuid::Uuid::nil(),
            http: String::new(),
            // All peers are behind NAT.
            peer: "192.168.0.2:7901".to_owned(),
            is_leaf: false,
            is_time_source: false,
            ephemeral: false,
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
        let mut clocks = Clocks::new(SKEW_MS);
        record_handshake(&mut clocks, 1, 3_600_000, at(0, 0));
        assert_eq!(clocks.fault(at(1, 0)), None);
        record_handshake(&mut clocks, 2, 3_600_000, at(2, 0));
        let fault = clocks.fault(at(3, 0)).expect("two against one");
        assert!(fault.contains("behind"), "{fault}");
        // Measurements expire.
        assert_eq!(clocks.fault(at(HEARD_WITHIN_MS + 10, 0)), None);
    }

    #[test]
    fn a_clock_that_jumps_is_noticed_before_the_next_handshake() {
        let century_ms = 75 * 365 * 86_400_000;
        let mut clocks = Clocks::new(SKEW_MS);
        record_handshake(&mut clocks, 1, 0, at(0, 0));
        let second = record_handshake(&mut clocks, 2, 20_000, at(0, 0));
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
    fn ten_wrong_clocks_do_not_outvote_a_large_cluster() {
        let mut clocks = Clocks::new(SKEW_MS);
        for peer in 0..16 {
            record_handshake(
                &mut clocks,
                peer,
                if peer < 6 { 0 } else { 300_000 },
                at(0, 0),
            );
        }
        assert!(clocks.fault(at(1, 0)).is_some());
        clocks.set_overlay_hubs(89);
        assert_eq!(clocks.fault(at(1, 0)), None);
        assert!(
            clocks.fault(at(2, -300_000)).is_some(),
            "our own clock jumps"
        );
    }

    #[test]
    fn a_connected_hub_keeps_its_vote() {
        let mut clocks = Clocks::new(SKEW_MS);
        let connected = [record_handshake(&mut clocks, 1, 0, at(0, 0))];
        let later = at(2 * HEARD_WITHIN_MS, 0);
        record_handshake(&mut clocks, 2, 300_000, later);
        record_handshake(&mut clocks, 3, -300_000, later);
        assert!(clocks.fault(later).is_some());
        clocks.refresh(connected.iter(), later);
        assert_eq!(clocks.fault(later), None);
    }

    #[test]
    fn a_peer_that_restarts_often_counts_once() {
        let mut clocks = Clocks::new(SKEW_MS);
        record_handshake(&mut clocks, 1, 0, at(0, 0));
        for incarnation in 0..10 {
            record_handshake(&mut clocks, 2, 3_600_000, at(incarnation, 0));
        }
        assert_eq!(clocks.fault(at(20, 0)), None);
        for peer in 0..10 * MAX_CLOCKS {
            record_handshake(&mut clocks, peer, 3_600_000, at(30, 0));
        }
        assert!(clocks.measured.len() <= MAX_CLOCKS);
    }
}
