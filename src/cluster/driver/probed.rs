//! Tells whether a peer has reported its root digest after a given moment.
//!
//! Probes have no number, so an answer to an old probe looks like an answer to a new one. But each probe has
//! at most one answer. If this node had sent `n` probes at the given moment, and the peer has now sent more
//! than `n` answers, then one of them answers a later probe. If answers are lost, it only takes more probes.

use grapevine_model::Root;
use grapevine_sync::Message;

/// The probes sent to a peer since it came up, and its answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probed {
    epoch: u64,
    asked: u64,
    answered: u64,
    told: Option<Root>,
}

impl Probed {
    /// Starts the record of a peer that came up. `epoch` is higher each time.
    pub(super) const fn new(epoch: u64) -> Self {
        Self {
            epoch,
            asked: 0,
            answered: 0,
            told: None,
        }
    }

    /// Returns the root digest that the peer reported last.
    #[must_use]
    pub const fn told(&self) -> Option<Root> {
        self.told
    }

    /// Returns true if the peer has answered a probe that was sent after `before` was copied. `before` is
    /// `None` if the peer was down then.
    #[must_use]
    pub fn answered_since(&self, before: Option<&Self>) -> bool {
        match before {
            Some(before) if before.epoch == self.epoch => self.answered > before.asked,
            Some(_) | None => self.answered > 0,
        }
    }

    /// Records a message to the peer. `taken` is false if it was dropped.
    pub(super) const fn record_sent(&mut self, message: &Message, taken: bool) {
        if let Message::Probe { .. } = message {
            self.asked += taken as u64;
        }
    }

    /// Records a message from the peer. Returns true if it contains the peer's root digest.
    pub(super) const fn record_received(&mut self, message: &Message) -> bool {
        if let Message::InStep { root } | Message::Summaries { root, .. } = message {
            self.told = Some(*root);
            self.answered += 1;
            return true;
        }
        if let Message::Probe { root } = message {
            self.told = Some(*root);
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
    fn an_answer_to_an_earlier_probe_does_not_count() {
        let mut probed = Probed::new(1);
        probed.record_sent(&PROBE, true);
        let before = probed;
        probed.record_sent(&PROBE, true);
        assert!(probed.record_received(&IN_STEP));
        assert!(!probed.answered_since(Some(&before)));
        assert!(probed.record_received(&IN_STEP));
        assert!(probed.answered_since(Some(&before)));
        assert_eq!(probed.told(), Some(Root(1)));
    }

    #[test]
    fn a_probe_from_the_peer_does_not_count_as_an_answer() {
        let mut probed = Probed::new(1);
        let before = probed;
        probed.record_sent(&PROBE, true);
        assert!(probed.record_received(&PROBE));
        assert!(!probed.answered_since(Some(&before)));
    }

    #[test]
    fn probes_from_before_a_reconnect_need_no_answer() {
        let mut before = Probed::new(1);
        for _ in 0..10 {
            before.record_sent(&PROBE, true);
        }
        let mut probed = Probed::new(2);
        probed.record_sent(&PROBE, true);
        assert!(!probed.answered_since(Some(&before)));
        assert!(probed.record_received(&IN_STEP));
        assert!(probed.answered_since(Some(&before)));
        assert!(probed.answered_since(None));
    }

    #[test]
    fn a_dropped_probe_is_not_counted() {
        let mut probed = Probed::new(1);
        probed.record_sent(&PROBE, false);
        let before = probed;
        probed.record_sent(&PROBE, true);
        assert!(probed.record_received(&IN_STEP));
        assert!(probed.answered_since(Some(&before)));
    }
}
