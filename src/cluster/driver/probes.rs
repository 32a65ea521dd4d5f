//! Tells whether a peer has reported its root digest after a given moment.
//!
//! Probes have no number, so a reply to an old probe looks like a reply to a new one. But each
//! probe has at most one reply. If this node had sent `n` probes at the given moment, and the peer
//! has now sent more than `n` replies, then one of them is for a later probe. If replies are lost,
//! it only takes more probes.

use grapevine_model::Root;
use grapevine_sync::Message;

/// The probes sent to a peer since it came up, and its replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeState {
    epoch: u64,
    probes_sent: u64,
    replies: u64,
    reported_root: Option<Root>,
}

impl ProbeState {
    /// Starts the record of a peer that came up. `epoch` is higher each time.
    pub(super) const fn new(epoch: u64) -> Self {
        Self {
            epoch,
            probes_sent: 0,
            replies: 0,
            reported_root: None,
        }
    }

    /// Returns the root digest that the peer reported last.
    #[must_use]
    pub const fn reported_root(&self) -> Option<Root> {
        self.reported_root
    }

    /// Returns true if the peer has answered a probe that was sent after `before` was copied.
    /// `before` is `None` if the peer was down then.
    #[must_use]
    pub fn replied_since(&self, before: Option<&Self>) -> bool {
        match before {
            Some(before) if before.epoch == self.epoch => self.replies > before.probes_sent,
            Some(_) | None => self.replies > 0,
        }
    }

    /// Records a message to the peer. `taken` is false if it was dropped.
    pub(super) const fn record_sent(&mut self, message: &Message, taken: bool) {
        if let Message::Probe { .. } = message {
            self.probes_sent += taken as u64;
        }
    }

    /// Records a message from the peer. Returns true if it contains the peer's root digest.
    pub(super) const fn record_received(&mut self, message: &Message) -> bool {
        if let Message::InStep { root } | Message::Summaries { root, .. } = message {
            self.reported_root = Some(*root);
            self.replies += 1;
            return true;
        }
        if let Message::Probe { root } = message {
            self.reported_root = Some(*root);
            return true;
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROBE: Message = Message::Probe { root: Root(1) };
    const IN_STEP: Message = Message::InStep { root: Root(1) };

    #[test]
    fn a_reply_to_an_earlier_probe_does_not_count() {
        let mut probed = ProbeState::new(1);
        probed.record_sent(&PROBE, true);
        let before = probed;
        probed.record_sent(&PROBE, true);
        assert!(probed.record_received(&IN_STEP));
        assert!(!probed.replied_since(Some(&before)));
        assert!(probed.record_received(&IN_STEP));
        assert!(probed.replied_since(Some(&before)));
        assert_eq!(probed.reported_root(), Some(Root(1)));
    }

    #[test]
    fn a_probe_from_the_peer_does_not_count_as_a_reply() {
        let mut probed = ProbeState::new(1);
        let before = probed;
        probed.record_sent(&PROBE, true);
        assert!(probed.record_received(&PROBE));
        assert!(!probed.replied_since(Some(&before)));
    }

    #[test]
    fn probes_from_before_a_reconnect_need_no_reply() {
        let mut before = ProbeState::new(1);
        for _ in 0..10 {
            before.record_sent(&PROBE, true);
        }
        let mut probed = ProbeState::new(2);
        probed.record_sent(&PROBE, true);
        assert!(!probed.replied_since(Some(&before)));
        assert!(probed.record_received(&IN_STEP));
        assert!(probed.replied_since(Some(&before)));
        assert!(probed.replied_since(None));
    }

    #[test]
    fn a_dropped_probe_is_not_counted() {
        let mut probed = ProbeState::new(1);
        probed.record_sent(&PROBE, false);
        let before = probed;
        probed.record_sent(&PROBE, true);
        assert!(probed.record_received(&IN_STEP));
        assert!(probed.replied_since(Some(&before)));
    }
}
