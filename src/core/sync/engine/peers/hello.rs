//! The handshake: decides which peers this node accepts.
//!
//! A peer whose clock could damage ours is refused before any data is exchanged.

use grapevine_util::advice;

use crate::PeerInfo;

/// How far a hybrid logical clock may be ahead of our wall clock: 10 minutes, in milliseconds.
pub const MAX_CLOCK_AHEAD_MS: u64 = 10 * 60 * 1_000;

/// How far a leaf may raise the logical clock of its hub above the wall clock. The hub passes that
/// time on, and other nodes must accept it although their wall clocks differ (invariant 37).
pub const MAX_LEAF_CLOCK_AHEAD_MS: u64 = MAX_CLOCK_AHEAD_MS / 2;

/// Maximum number of bytes of a name, a cluster name or an address in a `Hello`.
pub const MAX_HELLO_TEXT_BYTES: usize = 256;

/// Why a peer is refused. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// It belongs to another cluster.
    #[error("it belongs to the cluster {theirs:?}, this node to {ours:?}")]
    Cluster {
        /// Our cluster.
        ours: String,
        /// Its cluster.
        theirs: String,
    },
    /// It has our replica id, so it is this node itself.
    #[error("it is this node itself")]
    Ourselves,
    /// One of its texts is longer than [`MAX_HELLO_TEXT_BYTES`].
    #[error("its {0} is too long")]
    TooLong(&'static str),
    /// Its wall clock differs too much from ours.
    #[error(
        "its wall clock differs from ours by {off_ms} ms; at most {max_clock_skew_ms} ms are allowed"
    )]
    WallClock {
        /// The difference in milliseconds. It does not say which clock is ahead.
        off_ms: u64,
        /// The greatest difference allowed.
        max_clock_skew_ms: u64,
    },
    /// Its hybrid logical clock is too far ahead.
    #[error(
        "its logical clock is ahead of our wall clock, because it has written with a wrong clock; \
         {}",
        advice::clock_lead(*.excess_ms)
    )]
    LogicalClock {
        /// How far it is beyond the limit. After this time, the peer is accepted.
        excess_ms: u64,
    },
    /// It is a leaf, and this node has a layout.
    #[error("it has a metered link, but its cluster is sharded; set its `link` to `normal`")]
    LeafWithLayout,
    /// This node accepts no more than this number of connections.
    #[error("the limit of {0} connections to one node is reached")]
    TooManyLinks(usize),
}

impl Refusal {
    /// Returns true if only the clock of the peer is the reason.
    #[must_use]
    pub const fn is_about_clock(&self) -> bool {
        matches!(self, Self::WallClock { .. } | Self::LogicalClock { .. })
    }
}

/// Checks the introduction of a peer. `ours` is our own, with the current time of our clocks.
pub fn check_hello(
    ours: &PeerInfo,
    theirs: &PeerInfo,
    max_clock_skew_ms: u64,
) -> Result<(), Refusal> {
    let texts = [
        ("cluster", &theirs.cluster),
        ("name", &theirs.name),
        ("HTTP address", &theirs.http),
        ("peer address", &theirs.peer),
    ];
    for (what, text) in texts {
        if text.len() > MAX_HELLO_TEXT_BYTES {
            return Err(Refusal::TooLong(what));
        }
    }
    if theirs.cluster != ours.cluster {
        return Err(Refusal::Cluster {
            ours: ours.cluster.clone(),
            theirs: theirs.cluster.clone(),
        });
    }
    if theirs.replica == ours.replica {
        return Err(Refusal::Ourselves);
    }
    let off_ms = theirs.unix_ms.abs_diff(ours.unix_ms);
    if off_ms > max_clock_skew_ms {
        return Err(Refusal::WallClock {
            off_ms,
            max_clock_skew_ms,
        });
    }
    let ahead_ms = theirs.clock.unix_ms().saturating_sub(ours.unix_ms);
    let max_ahead_ms = if theirs.is_leaf && theirs.clock.unix_ms() > ours.clock.unix_ms() {
        MAX_LEAF_CLOCK_AHEAD_MS
    } else {
        MAX_CLOCK_AHEAD_MS
    };
    if ahead_ms > max_ahead_ms {
        let excess_ms = ahead_ms - max_ahead_ms;
        return Err(Refusal::LogicalClock { excess_ms });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Timestamp};

    use super::*;

    const SKEW_MS: u64 = 60_000;

    fn info(replica: u8, unix_ms: u64) -> PeerInfo {
        PeerInfo {
            cluster: "grapevine".to_owned(),
            name: "ann".to_owned(),
            replica: ReplicaId::from_bytes([replica; 16]),
            store: uuid::Uuid::nil(),
            http: "127.0.0.1:7000".to_owned(),
            peer: "127.0.0.1:7001".to_owned(),
            is_leaf: false,
            is_time_source: false,
            ephemeral: false,
            unix_ms,
            clock: Timestamp::from_unix_ms(unix_ms),
        }
    }

    fn refused(change: impl FnOnce(&mut PeerInfo)) -> Result<(), Refusal> {
        let mut theirs = info(2, 1_000_000);
        change(&mut theirs);
        check_hello(&info(1, 1_000_000), &theirs, SKEW_MS)
    }

    #[test]
    fn a_peer_at_the_limits_is_accepted() {
        assert_eq!(refused(|theirs| theirs.unix_ms += SKEW_MS), Ok(()));
        assert_eq!(refused(|theirs| theirs.unix_ms -= SKEW_MS), Ok(()));
        let ahead = Timestamp::from_unix_ms(1_000_000 + MAX_CLOCK_AHEAD_MS);
        assert_eq!(refused(|theirs| theirs.clock = ahead), Ok(()));
    }

    #[test]
    fn a_peer_with_an_invalid_introduction_is_refused() {
        assert_eq!(
            refused(|theirs| theirs.cluster = "other".to_owned()),
            Err(Refusal::Cluster {
                ours: "grapevine".to_owned(),
                theirs: "other".to_owned()
            })
        );
        assert_eq!(
            refused(|theirs| theirs.replica = ReplicaId::from_bytes([1; 16])),
            Err(Refusal::Ourselves)
        );
        assert_eq!(
            refused(|theirs| theirs.name = "n".repeat(257)),
            Err(Refusal::TooLong("name"))
        );
        assert_eq!(
            refused(|theirs| theirs.unix_ms -= SKEW_MS + 1),
            Err(Refusal::WallClock {
                off_ms: SKEW_MS + 1,
                max_clock_skew_ms: SKEW_MS
            })
        );
        let ahead = Timestamp::from_unix_ms(1_000_001 + MAX_CLOCK_AHEAD_MS);
        assert_eq!(
            refused(|theirs| theirs.clock = ahead),
            Err(Refusal::LogicalClock { excess_ms: 1 })
        );
    }
}
