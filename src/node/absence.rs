//! Measures how long members have been silent, in time during which this node was running.
//!
//! The wall clock is not used. So when a cluster starts after two months switched off, no member
//! counts as silent, and a clock that jumps evicts nobody.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use grapevine_crdt::ReplicaId;

/// When each member was last alive. For a member that was never seen alive, this is the start of
/// this node or the time at which the member joined the list.
#[derive(Debug, Default)]
pub(super) struct Absence {
    heard: BTreeMap<ReplicaId, Duration>,
}

impl Absence {
    /// Records which members are alive at `uptime`, and forgets those that left the member list.
    pub(super) fn note<'a>(
        &mut self,
        member_list: impl Iterator<Item = &'a ReplicaId>,
        alive: &BTreeSet<ReplicaId>,
        uptime: Duration,
    ) {
        let heard = std::mem::take(&mut self.heard);
        for member in member_list {
            let before = heard.get(member).copied().unwrap_or(uptime);
            let at = if alive.contains(member) {
                uptime
            } else {
                before
            };
            self.heard.insert(*member, at);
        }
    }

    /// Returns the members that have been silent for `limit` or longer.
    pub(super) fn longer_than(&self, limit: Duration, uptime: Duration) -> Vec<ReplicaId> {
        let silent = self
            .heard
            .iter()
            .filter(|(_, heard)| uptime.saturating_sub(**heard) >= limit);
        silent.map(|(member, _)| *member).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: ReplicaId = ReplicaId::from_bytes([1; 16]);
    const BOB: ReplicaId = ReplicaId::from_bytes([2; 16]);
    const LIMIT: Duration = Duration::from_secs(30 * 24 * 3_600);
    const DAY: Duration = Duration::from_secs(24 * 3_600);

    #[test]
    fn a_cluster_that_was_switched_off_evicts_nobody_at_its_start() {
        let mut absence = Absence::default();
        absence.note([ANN, BOB].iter(), &BTreeSet::new(), Duration::ZERO);
        assert_eq!(absence.longer_than(LIMIT, Duration::ZERO), []);
        assert_eq!(absence.longer_than(LIMIT, DAY * 29), []);
    }

    #[test]
    fn a_member_that_is_silent_for_too_long_is_evicted() {
        let mut absence = Absence::default();
        let alive = BTreeSet::from([BOB]);
        for days in 0..30 {
            assert_eq!(absence.longer_than(LIMIT, DAY * days), []);
            absence.note([ANN, BOB].iter(), &alive, DAY * days);
        }
        assert_eq!(absence.longer_than(LIMIT, DAY * 30), [ANN]);
    }

    #[test]
    fn the_silence_of_a_new_member_counts_from_its_arrival() {
        let mut absence = Absence::default();
        absence.note([ANN].iter(), &BTreeSet::new(), Duration::ZERO);
        absence.note([ANN, BOB].iter(), &BTreeSet::new(), DAY * 20);
        assert_eq!(absence.longer_than(LIMIT, DAY * 30), [ANN]);
        absence.note([BOB].iter(), &BTreeSet::new(), DAY * 31);
        assert_eq!(absence.longer_than(LIMIT, DAY * 50), [BOB]);
    }
}
