//! Generations, and the changes of their deadlines.
//!
//! Each value and increment carries the deadline that its writer knew. [`Lifetimes`] overrides it,
//! so a change of a lifetime writes no data.
//!
//! An exact record would grow without limit. Suppose that replica A creates a key many times, and
//! ends some generations by a delete and others by expiry. B is cut off during one of them, and
//! increments the key. That increment must stay after a delete, but not after an expiry, so A would
//! have to remember how each generation ended. So old generations share their latest deadline,
//! which is still right for a rate limiter.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::raw::{CausalContext, Dot, Origin, ReplicaId, Seq, Timestamp, VersionVector};

/// Maximum number of generations without data whose exact deadlines are retained.
const MAX_RETIRED: usize = 8;
/// Maximum number of replicas for whose older generations a summary is retained.
const MAX_SUMMARIES: usize = 64;

/// The end of a lifetime. A later one is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Deadline {
    /// Milliseconds since 1970-01-01T00:00:00Z.
    At(u64),
    /// The data does not expire.
    Never,
}

impl Deadline {
    /// Returns the milliseconds since 1970-01-01T00:00:00Z; `None` for [`Self::Never`].
    #[must_use]
    pub const fn unix_ms(self) -> Option<u64> {
        match self {
            Self::At(unix_ms) => Some(unix_ms),
            Self::Never => None,
        }
    }
}

impl From<Option<u64>> for Deadline {
    fn from(unix_ms: Option<u64>) -> Self {
        unix_ms.map_or(Self::Never, Self::At)
    }
}

/// The write that began a generation. A newer one is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GenerationId {
    /// The time of that write.
    pub time: Timestamp,
    /// Its replica.
    pub origin: Origin,
}

/// Writes that expire together. A write joins the greatest generation that is live.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Generation {
    /// The deadline that the writer knew.
    pub deadline: Deadline,
    /// The write that began it.
    pub id: GenerationId,
}

impl Generation {
    pub(crate) fn is_live(self, now_ms: u64) -> bool {
        self.deadline > Deadline::At(now_ms)
    }
}

/// The old generations that one replica began from `first` to `last`, and their latest deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
struct Summary {
    first: Timestamp,
    last: Timestamp,
    deadline_ms: u64,
}

/// For each generation, a multi-value register of deadlines. All share one causal context.
///
/// A deadline stays after its data is gone, because an absent replica may have joined the
/// generation.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Lifetimes {
    changes: BTreeSet<(GenerationId, Dot, Deadline)>,
    /// All changes that were observed. Those that are not in `changes` were replaced.
    context: CausalContext,
    summaries: BTreeMap<Origin, Summary>,
}

impl Lifetimes {
    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.context.is_empty() && self.summaries.is_empty()
    }

    pub(super) fn change_count(&self) -> usize {
        self.changes.len()
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.changes.retain(|change @ (_, dot, _)| {
            other.changes.contains(change) || !other.context.covers(*dot)
        });
        self.changes.extend(
            other
                .changes
                .iter()
                .filter(|(_, dot, _)| !self.context.covers(*dot)),
        );
        self.context.merge(&other.context);
        for (origin, summary) in &other.summaries {
            self.summarize(*origin, *summary);
        }
    }

    /// Returns the deadline that overrides that of `generation`, if there is one.
    pub(super) fn get(&self, generation: Generation) -> Option<Deadline> {
        let changes = self.changes_of(generation.id);
        changes.map(|(.., deadline)| *deadline).max().or_else(|| {
            let summary = self.summaries.get(&generation.id.origin)?;
            let own_ms = generation.deadline.unix_ms().unwrap_or(0);
            let deadline = Deadline::At(summary.deadline_ms.max(own_ms));
            (summary.first..=summary.last)
                .contains(&generation.id.time)
                .then_some(deadline)
        })
    }

    /// Returns `generation` with its current deadline.
    pub(crate) fn resolve(&self, generation: Generation) -> Generation {
        Generation {
            deadline: self.get(generation).unwrap_or(generation.deadline),
            ..generation
        }
    }

    /// Returns the deadline of each generation that has a change of its own.
    pub(super) fn deadlines(&self) -> BTreeMap<GenerationId, Deadline> {
        let mut deadlines = BTreeMap::new();
        for (id, _, deadline) in &self.changes {
            let latest = deadlines.entry(*id).or_insert(*deadline);
            *latest = (*deadline).max(*latest);
        }
        deadlines
    }

    /// Returns the times at which the generations began. A summary has only that of its first one.
    pub(super) fn starts(&self) -> impl Iterator<Item = Timestamp> {
        let summaries = self.summaries.values().map(|summary| summary.first);
        self.changes.iter().map(|(id, ..)| id.time).chain(summaries)
    }

    /// Returns true if `stable` covers the current changes of a generation.
    pub(super) fn is_stable(&self, generation: GenerationId, stable: &VersionVector) -> bool {
        self.changes_of(generation)
            .all(|(_, dot, _)| stable.covers(*dot))
    }

    /// Sets the deadline of a generation, by the write `dot`.
    pub(super) fn set(&mut self, generation: GenerationId, deadline: Deadline, dot: Dot) {
        for change in self.changes_of(generation).copied().collect::<Vec<_>>() {
            self.changes.remove(&change);
        }
        self.changes.insert((generation, dot, deadline));
        self.context.insert(dot);
    }

    /// Replaces the oldest changes of the generations that are not `in_use` by summaries.
    pub(super) fn compact(&mut self, in_use: &BTreeSet<GenerationId>) {
        let retired: BTreeSet<GenerationId> = self
            .changes
            .iter()
            .map(|(id, ..)| *id)
            .filter(|id| !in_use.contains(id))
            .collect();
        let Some(newest) = retired.iter().nth_back(MAX_RETIRED) else {
            return;
        };
        for change @ (id, _, deadline) in core::mem::take(&mut self.changes) {
            if id > *newest || in_use.contains(&id) {
                self.changes.insert(change);
            } else if let Deadline::At(deadline_ms) = deadline {
                self.summarize(
                    id.origin,
                    Summary {
                        first: id.time,
                        last: id.time,
                        deadline_ms,
                    },
                );
            }
        }
        let ends: BTreeSet<Timestamp> = self
            .summaries
            .values()
            .map(|summary| summary.last)
            .collect();
        if let Some(end) = ends.iter().nth_back(MAX_SUMMARIES) {
            self.summaries.retain(|_, summary| summary.last > *end);
        }
    }

    fn summarize(&mut self, origin: Origin, more: Summary) {
        let summary = self.summaries.entry(origin).or_insert(more);
        summary.first = summary.first.min(more.first);
        summary.last = summary.last.max(more.last);
        summary.deadline_ms = summary.deadline_ms.max(more.deadline_ms);
    }

    fn changes_of(
        &self,
        generation: GenerationId,
    ) -> impl Iterator<Item = &(GenerationId, Dot, Deadline)> {
        let first = Dot::new(ReplicaId::from_bytes([0; 16]), Seq::ZERO);
        let changes = self.changes.range((generation, first, Deadline::At(0))..);
        changes.take_while(move |(id, ..)| *id == generation)
    }
}
