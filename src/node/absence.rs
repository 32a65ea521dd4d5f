//! Measures how long members have been silent, in time during which this node was running.
//!
//! The wall clock is not used. So when a cluster starts after two months switched off, no member
//! counts as silent, and a clock that jumps evicts nobody. Only the age of a report comes from it,
//! and that can only shorten a silence.
//!
//! Bundles can go one way. A member that sends them but imports none blocks garbage collection just
//! like a silent one. So it counts as silent while it acknowledges none of our writes.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::engine::BundleLiveness;
use uuid::Uuid;

/// When each member was last alive. For a member that was never seen alive, this is the start of
/// this node or the time at which the member joined the list.
#[derive(Debug, Default)]
pub(super) struct AbsenceTracker {
    heard: BTreeMap<ReplicaId, Duration>,
    /// The time of the newest report of each member.
    reported: BTreeMap<ReplicaId, u64>,
    /// The members that bundles show, each with its store and the time of its newest bundle.
    sighted: BTreeMap<ReplicaId, (Uuid, u64)>,
    /// How many of our writes such a store has, and since when it has acknowledged no more although
    /// there are more. A restart of the member does not reset this.
    acknowledged: BTreeMap<Uuid, (u64, Duration)>,
}

/// The state of this node, with which bundles are compared.
#[derive(Clone, Copy, Debug)]
pub(super) struct LocalProgress {
    pub(super) uptime: Duration,
    pub(super) unix_ms: u64,
    /// The number of writes of its incarnation.
    pub(super) written: u64,
}

impl AbsenceTracker {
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

    /// Records when members made their newest reports. Two ships may never be connected at the same
    /// time, but each gets the reports of the other from the shore.
    pub(super) fn note_reports(
        &mut self,
        reports: impl Iterator<Item = (ReplicaId, u64)>,
        now: LocalProgress,
    ) {
        let before = std::mem::replace(&mut self.reported, reports.collect());
        for (member, unix_ms) in &self.reported {
            // A report counts once, so one from the future does not keep its origin alive.
            if let Some(heard) = self.heard.get_mut(member)
                && before.get(member) != Some(unix_ms)
            {
                let age = Duration::from_millis(now.unix_ms.saturating_sub(*unix_ms));
                *heard = now.uptime.saturating_sub(age).max(*heard);
            }
        }
    }

    /// Records what bundles show of the members that are not alive. Each comes with its store.
    pub(super) fn note_bundles(
        &mut self,
        absent: impl Iterator<Item = (ReplicaId, Uuid, Option<BundleLiveness>)>,
        now: LocalProgress,
    ) {
        let sighted = std::mem::take(&mut self.sighted);
        let acknowledged = std::mem::take(&mut self.acknowledged);
        for (member, store, sighting) in absent {
            let before = acknowledged.get(&store).copied();
            if let Some(before) = before {
                self.acknowledged.entry(store).or_insert(before);
            }
            let (Some(sighting), Some(heard)) = (sighting, self.heard.get_mut(&member)) else {
                continue;
            };
            let exported = (store, sighting.exported_unix_ms);
            let count = sighting.acknowledged;
            // A bundle counts once, so one from the future does not keep its writer alive.
            if sighted.get(&member) != Some(&exported) {
                let age = Duration::from_millis(now.unix_ms.saturating_sub(exported.1));
                *heard = now.uptime.saturating_sub(age).max(*heard);
            }
            self.sighted.insert(member, exported);
            if count >= now.written || before.is_none_or(|(before, _)| count > before) {
                self.acknowledged.insert(store, (count, now.uptime));
            }
        }
    }

    /// Returns the members that have been silent for `limit` or longer.
    pub(super) fn longer_than(&self, limit: Duration, uptime: Duration) -> Vec<ReplicaId> {
        let silent = self.heard.iter().filter(|(member, heard)| {
            let sighted = self.sighted.get(member);
            let acknowledged = sighted.and_then(|(store, _)| self.acknowledged.get(store));
            let since = acknowledged.map_or(**heard, |(_, since)| *since.min(heard));
            uptime.saturating_sub(since) >= limit
        });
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
        let mut absence = AbsenceTracker::default();
        absence.note([ANN, BOB].iter(), &BTreeSet::new(), Duration::ZERO);
        assert_eq!(absence.longer_than(LIMIT, Duration::ZERO), []);
        assert_eq!(absence.longer_than(LIMIT, DAY * 29), []);
    }

    #[test]
    fn a_member_that_is_silent_for_too_long_is_evicted() {
        let mut absence = AbsenceTracker::default();
        let alive = BTreeSet::from([BOB]);
        for days in 0..30 {
            assert_eq!(absence.longer_than(LIMIT, DAY * days), []);
            absence.note([ANN, BOB].iter(), &alive, DAY * days);
        }
        assert_eq!(absence.longer_than(LIMIT, DAY * 30), [ANN]);
    }

    /// Returns the day on which a site is evicted. For each day, `bundle` returns the incarnation of
    /// the site, the day of its newest bundle, and how many writes it acknowledges. This node writes
    /// once a day.
    fn evicted_on(bundle: impl Fn(u32) -> (u8, u32, u32)) -> Option<u32> {
        let unix_ms = |day: u32| u64::from(day) * 86_400_000;
        let mut absence = AbsenceTracker::default();
        (0..100).find(|day| {
            let (incarnation, exported, acknowledged) = bundle(*day);
            let member = ReplicaId::from_bytes([incarnation; 16]);
            let sighting = BundleLiveness {
                exported_unix_ms: unix_ms(exported),
                acknowledged: acknowledged.into(),
            };
            let now = LocalProgress {
                uptime: DAY * *day,
                unix_ms: unix_ms(*day),
                written: u64::from(*day) + 1,
            };
            absence.note([member].iter(), &BTreeSet::new(), now.uptime);
            absence.note_bundles([(member, Uuid::nil(), Some(sighting))].into_iter(), now);
            !absence.longer_than(LIMIT, now.uptime).is_empty()
        })
    }

    #[test]
    fn a_member_that_is_never_reachable_lives_as_long_as_its_reports_come() {
        let mut absence = AbsenceTracker::default();
        let evicted_on = (0..100_u32).find(|day| {
            let now = LocalProgress {
                uptime: DAY * *day,
                unix_ms: u64::from(*day) * 86_400_000,
                written: 0,
            };
            absence.note([ANN].iter(), &BTreeSet::new(), now.uptime);
            absence.note_reports([(ANN, now.unix_ms.min(50 * 86_400_000))].into_iter(), now);
            !absence.longer_than(LIMIT, now.uptime).is_empty()
        });
        assert_eq!(evicted_on, Some(80));
    }

    #[test]
    fn a_bundle_shows_life_at_the_time_of_its_export() {
        assert_eq!(evicted_on(|day| (1, day, day)), None);
        // The bundles take 20 days, and the last one was made on day 10.
        let exported = |day: u32| day.saturating_sub(20).min(10);
        assert_eq!(
            evicted_on(|day| (1, exported(day), exported(day))),
            Some(40)
        );
        assert_eq!(evicted_on(|day| (1, 1_000, day)), Some(30));
    }

    #[test]
    fn a_site_that_acknowledges_nothing_is_evicted_also_if_it_restarts() {
        assert_eq!(evicted_on(|day| (1, day, day.min(5))), Some(35));
        let incarnation = |day| u8::try_from(day).expect("at most 100");
        assert_eq!(evicted_on(|day| (incarnation(day), day, 0)), Some(30));
        assert_eq!(evicted_on(|day| (1, day, day + 1)), None);
    }

    #[test]
    fn the_silence_of_a_new_member_counts_from_its_arrival() {
        let mut absence = AbsenceTracker::default();
        absence.note([ANN].iter(), &BTreeSet::new(), Duration::ZERO);
        absence.note([ANN, BOB].iter(), &BTreeSet::new(), DAY * 20);
        assert_eq!(absence.longer_than(LIMIT, DAY * 30), [ANN]);
        absence.note([BOB].iter(), &BTreeSet::new(), DAY * 31);
        assert_eq!(absence.longer_than(LIMIT, DAY * 50), [BOB]);
    }
}
