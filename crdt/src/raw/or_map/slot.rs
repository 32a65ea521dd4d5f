//! A slot of an observed-reset counter: the increments of one replica to one number.
//!
//! [`Count`] has the merge rule. This module adds runs, so that old increments can expire.
//!
//! A put or a delete cancels the increments that it has seen even if it loses to a later put.
//! Otherwise these increments would come back.

use serde::{Deserialize, Serialize};

use super::{Count, Generation};
use crate::raw::{Observation, Origin, Seq, Timestamp};

/// Maximum number of runs. Beyond it, the oldest is dropped if it has expired, or joins the next.
const MAX_RUNS: usize = 16;

/// Consecutive increments in one generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) end: Count,
    /// The time of the last increment.
    pub(crate) time: Timestamp,
    pub(crate) generation: Generation,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Slot {
    pub(crate) owner: Origin,
    /// The increments that are cancelled.
    baseline: Count,
    /// The other increments, the oldest first.
    pub(crate) runs: Vec<Run>,
}

impl Slot {
    pub(crate) fn new(owner: Origin) -> Self {
        Self {
            owner,
            baseline: Count::default(),
            runs: Vec::new(),
        }
    }

    /// Returns the prefix that has all increments.
    pub(crate) fn end(&self) -> Count {
        self.runs.last().map_or(self.baseline, |run| run.end)
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        if other.end() > self.end() {
            self.runs.clone_from(&other.runs);
        }
        self.cancel(other.baseline);
    }

    /// Cancels a prefix. Returns true if that raises the baseline.
    pub(crate) fn cancel(&mut self, prefix: Count) -> bool {
        let is_raised = prefix > self.baseline;
        self.baseline = self.baseline.max(prefix);
        self.runs.retain(|run| run.end > self.baseline);
        is_raised
    }

    /// Returns the longest prefix of whole runs that match.
    pub(crate) fn prefix(&self, matches: impl Fn(&Run) -> bool) -> Count {
        let runs = self.runs.iter().take_while(|run| matches(run));
        runs.last().map_or(self.baseline, |run| run.end)
    }

    /// Returns the prefix that a client had read.
    pub(crate) fn observed_by(&self, observation: &Observation) -> Count {
        let runs = self.prefix(|run| {
            run.time <= observation.time && observation.covers_seq(self.owner, run.end.last)
        });
        // An invented count beyond the end would cancel the increments of the future.
        let count = self
            .count_in(observation)
            .filter(|count| *count <= self.end());
        count.map_or(runs, |count| runs.max(count))
    }

    /// Returns the count that `observation` has for the current epoch of this slot.
    fn count_in(&self, observation: &Observation) -> Option<Count> {
        let start = Count::start(self.baseline.epoch);
        let (owner, count) = observation.counts.range((self.owner, start)..).next()?;
        ((*owner, count.epoch) == (self.owner, start.epoch)).then_some(*count)
    }

    /// Adds `by`, as the owner's write `seq` at `time`.
    pub(crate) fn add(&mut self, by: i128, generation: Generation, seq: Seq, time: Timestamp) {
        if self.runs.is_empty() {
            self.baseline = Count::start(seq);
        }
        let end = self.end().plus(by, seq);
        self.push(end, generation, time);
    }

    /// Adds the increments up to `end`.
    pub(crate) fn push(&mut self, end: Count, generation: Generation, time: Timestamp) {
        self.runs.pop_if(|run| run.generation.id == generation.id);
        self.runs.push(Run {
            end,
            time,
            generation,
        });
        if self.runs.len() > MAX_RUNS {
            let oldest = self.runs.remove(0);
            if !oldest.generation.is_live(time.unix_ms()) {
                self.baseline = oldest.end;
            }
        }
    }

    /// Returns the generation of the increment `seq`; `None` if it is cancelled, or not in the
    /// slot.
    pub(crate) fn generation_of(&self, seq: Seq) -> Option<Generation> {
        let run = self.runs.iter().find(|run| seq <= run.end.last)?;
        (seq >= self.baseline.epoch && seq > self.baseline.last).then_some(run.generation)
    }

    /// Returns true if a clean-up may delete the slot. An external writer needs its baseline for
    /// longer, because it repeats its whole count.
    pub(crate) fn is_unused(&self) -> bool {
        self.runs.is_empty() && self.owner != Origin::EXTERNAL
    }

    /// Returns the sum of the increments, expired ones too; `None` if there are none.
    pub(crate) fn total(&self) -> Option<i128> {
        self.runs.last()?.end.total.checked_sub(self.baseline.total)
    }

    /// Returns the sum of the live increments; `None` if there are none.
    pub(crate) fn sum(&self, now_ms: u64) -> Option<i128> {
        let starts = [self.baseline]
            .into_iter()
            .chain(self.runs.iter().map(|run| run.end));
        let live = self
            .runs
            .iter()
            .zip(starts)
            .filter(|(run, _)| run.generation.is_live(now_ms));
        live.map(|(run, start)| run.end.sum_after(start))
            .reduce(i128::saturating_add)
    }
}
