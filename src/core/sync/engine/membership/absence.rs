//! Measures how long members have been silent, in time during which this node was running.
//!
//! The wall clock is not used. So when a cluster starts after two months switched off, no member
//! counts as silent, and a clock that jumps evicts nobody. Only the age of a report comes from it,
//! and that can only shorten a silence.
//!
//! Bundles can go one way. A member that sends them but imports none blocks garbage collection just
//! like a silent one. So it counts as silent while it acknowledges none of our writes.

use std::{collections::BTreeMap, time::Duration};

use grapevine_crdt::raw::ReplicaId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::engine::BundleLiveness;

/// How long an ephemeral member may be silent, unless `max_offline_s` is less.
const MAX_EPHEMERAL_SILENCE: Duration = Duration::from_secs(60);

/// The time since the last sign of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Silence {
    /// The time during which this node was running.
    pub total: Duration,
    /// The part of it during which this node reached most hubs. Only this part evicts.
    pub in_majority: Duration,
}

impl Silence {
    /// Returns true if this silence evicts a member.
    #[must_use]
    pub fn evicts(self, max_offline: Duration, is_ephemeral: bool) -> bool {
        self.in_majority >= Self::limit(max_offline, is_ephemeral)
    }

    /// Returns true if a node in a majority would have evicted the member by now.
    #[must_use]
    pub fn is_overdue(self, max_offline: Duration, is_ephemeral: bool) -> bool {
        self.total >= Self::limit(max_offline, is_ephemeral)
    }

    fn limit(max_offline: Duration, is_ephemeral: bool) -> Duration {
        if is_ephemeral {
            max_offline.min(MAX_EPHEMERAL_SILENCE)
        } else {
            max_offline
        }
    }

    /// Records that the member was alive at `unix_ms`.
    fn shorten(&mut self, unix_ms: u64, now: LocalProgress) {
        let age = Duration::from_millis(now.unix_ms.saturating_sub(unix_ms));
        self.total = self.total.min(age);
        self.in_majority = self.in_majority.min(age);
    }
}

/// The silence of each member that is not alive.
pub type Silences = BTreeMap<ReplicaId, Silence>;

/// The signs of the members that are not alive.
#[derive(Debug, Default)]
pub struct AbsenceTracker {
    silences: Silences,
    /// The time of the newest report of each member.
    reported: BTreeMap<ReplicaId, u64>,
    /// The members that bundles show, each with its store and the time of its newest bundle.
    sighted: BTreeMap<ReplicaId, (Uuid, u64)>,
    /// How many of our writes such a store has, and for how long it has acknowledged no more
    /// although there are more. A restart of the member does not reset this.
    acknowledged: BTreeMap<Uuid, (u64, Silence)>,
}

/// The state of this node, with which bundles are compared.
#[derive(Clone, Copy, Debug)]
pub struct LocalProgress {
    /// Its wall clock.
    pub unix_ms: u64,
    /// The number of writes of its incarnation.
    pub written: u64,
}

impl AbsenceTracker {
    /// Continues the measurements of an earlier run.
    #[must_use]
    pub fn new(silences: Silences) -> Self {
        Self {
            silences,
            ..Self::default()
        }
    }

    /// Returns the state that must survive a restart.
    #[must_use]
    pub const fn silences(&self) -> &Silences {
        &self.silences
    }

    /// Adds `elapsed` to every silence.
    pub fn advance(&mut self, elapsed: Duration, in_majority: bool) {
        let unacknowledged = self.acknowledged.values_mut().map(|(_, silence)| silence);
        for silence in self.silences.values_mut().chain(unacknowledged) {
            silence.total += elapsed;
            if in_majority {
                silence.in_majority += elapsed;
            }
        }
    }

    /// Records which members are not alive, and forgets all others.
    pub fn set_absent(&mut self, absent: impl IntoIterator<Item = ReplicaId>) {
        let before = std::mem::take(&mut self.silences);
        for member in absent {
            let silence = before.get(&member).copied().unwrap_or_default();
            self.silences.insert(member, silence);
        }
    }

    /// Records when members made their newest reports. Two ships may never be connected at the same
    /// time, but each gets the reports of the other from the shore.
    pub fn note_reports(
        &mut self,
        reports: impl Iterator<Item = (ReplicaId, u64)>,
        now: LocalProgress,
    ) {
        let before = std::mem::replace(&mut self.reported, reports.collect());
        for (member, unix_ms) in &self.reported {
            // A report counts once, so one from the future does not keep its origin alive.
            if let Some(silence) = self.silences.get_mut(member)
                && before.get(member) != Some(unix_ms)
            {
                silence.shorten(*unix_ms, now);
            }
        }
    }

    /// Records what bundles show of the members that are not alive. Each comes with its store.
    pub fn note_bundles(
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
            let (Some(sighting), Some(silence)) = (sighting, self.silences.get_mut(&member)) else {
                continue;
            };
            let exported = (store, sighting.exported_unix_ms);
            let count = sighting.acknowledged;
            // A bundle counts once, so one from the future does not keep its writer alive.
            if sighted.get(&member) != Some(&exported) {
                silence.shorten(exported.1, now);
            }
            self.sighted.insert(member, exported);
            if count >= now.written || before.is_none_or(|(before, _)| count > before) {
                self.acknowledged.insert(store, (count, Silence::default()));
            }
        }
    }

    /// Returns the members that are not alive. Each has its silence, or the time for which it has
    /// acknowledged no write if that is longer.
    pub fn absent(&self) -> impl Iterator<Item = (ReplicaId, Silence)> {
        self.silences.iter().map(|(member, silence)| {
            let sighted = self.sighted.get(member);
            let acknowledged = sighted.and_then(|(store, _)| self.acknowledged.get(store));
            let longer = acknowledged.map_or(silence, |(_, waited)| waited.max(silence));
            (*member, *longer)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: ReplicaId = ReplicaId::from_bytes([1; 16]);
    const BOB: ReplicaId = ReplicaId::from_bytes([2; 16]);
    const LIMIT: Duration = Duration::from_hours(30 * 24);
    const DAY: Duration = Duration::from_hours(24);

    fn due(absence: &AbsenceTracker) -> Vec<ReplicaId> {
        let silent = absence
            .absent()
            .filter(|(_, silence)| silence.evicts(LIMIT, false));
        silent.map(|(member, _)| member).collect()
    }

    #[test]
    fn silence_adds_up_over_restarts_but_not_in_a_minority() {
        let mut absence = AbsenceTracker::default();
        for _ in 0..30 {
            absence = AbsenceTracker::new(absence.silences().clone());
            absence.set_absent([ANN]);
            absence.advance(LIMIT, false);
            assert_eq!(due(&absence), []);
            absence.advance(DAY, true);
        }
        assert_eq!(due(&absence), [ANN]);
    }

    /// Returns the day on which a site is evicted. For each day, `bundle` returns the incarnation
    /// of the site, the day of its newest bundle, and how many writes it acknowledges. This node
    /// writes once a day.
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
                unix_ms: unix_ms(*day),
                written: u64::from(*day) + 1,
            };
            absence.advance(DAY, true);
            absence.set_absent([member]);
            absence.note_bundles([(member, Uuid::nil(), Some(sighting))].into_iter(), now);
            !due(&absence).is_empty()
        })
    }

    #[test]
    fn a_member_that_is_never_reachable_lives_as_long_as_its_reports_come() {
        let mut absence = AbsenceTracker::default();
        let evicted_on = (0..100_u32).find(|day| {
            let now = LocalProgress {
                unix_ms: u64::from(*day) * 86_400_000,
                written: 0,
            };
            absence.advance(DAY, true);
            absence.set_absent([ANN]);
            absence.note_reports([(ANN, now.unix_ms.min(50 * 86_400_000))].into_iter(), now);
            !due(&absence).is_empty()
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
        absence.set_absent([ANN]);
        absence.advance(DAY * 20, true);
        absence.set_absent([ANN, BOB]);
        absence.advance(DAY * 10, true);
        assert_eq!(due(&absence), [ANN]);
        absence.set_absent([BOB]);
        absence.advance(DAY * 20, true);
        assert_eq!(due(&absence), [BOB]);
    }
}
