//! Corrects a counter after several replicas have counted the same request.
//!
//! Replicas that are cut off from each other can both accept a request. Each counts it in its own
//! slot, and stores an [`Acceptance`] outside the counter. A replica that later has both
//! acceptances writes into the counter how much each slot has too much.
//!
//! The counter has one sum for each slot, however many requests were repeated. A replica computes
//! these sums from all its acceptances, and replaces the old ones. So if two replicas correct the
//! same request, it is still subtracted only once.
//!
//! A reset can cancel only some of the counts in a sum. That sum is then ignored until a replica
//! has computed it again. Before acceptances are forgotten, their part of the sum is *settled*: it
//! is kept, and no longer computed.
//!
//! Law: a request that no reset has observed counts at least once, whatever acceptances are
//! missing.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{PnCounterView, view::corrections_key};
use crate::raw::{
    Dot, FieldCell, Timestamp,
    or_map::{Content, Correction, Corrections},
};

/// Says that one replica has counted a request. An earlier one is less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acceptance {
    /// The time of the count.
    pub time: Timestamp,
    /// The write of the count.
    pub dot: Dot,
    /// The amount that it added.
    pub by: i128,
}

impl From<&Acceptance> for Correction {
    fn from(acceptance: &Acceptance) -> Self {
        Self {
            owner: acceptance.dot.replica.into(),
            first: acceptance.dot.seq,
            last: acceptance.dot.seq,
            counts: 1,
            total: acceptance.by,
        }
    }
}

impl PnCounterView<'_> {
    /// Returns the cells of the write `dot` at `time` after which each of `requests` counts once,
    /// or not at all if a reset has observed it. Returns none if the counter needs no change.
    ///
    /// `requests` has the acceptances of every request that has several. This replica must have
    /// received their counts. Acceptances up to `settle_until` may be forgotten afterwards. The sum
    /// stays exact if these are causally stable.
    #[must_use]
    pub fn correct(
        &self,
        requests: &[Vec<Acceptance>],
        settle_until: Timestamp,
        dot: Dot,
        time: Timestamp,
    ) -> Vec<FieldCell> {
        let old = self.corrections().cloned().unwrap_or_default();
        let (to_settle, pending): (Vec<&Acceptance>, Vec<_>) = requests
            .iter()
            .flat_map(|request| self.duplicates(request))
            .filter(|acceptance| acceptance.time > old.settled_until)
            .partition(|acceptance| acceptance.time <= settle_until);
        let corrected = self
            .add_up(old.pending)
            .into_iter()
            .map(|correction| correction.counts);
        // A replica that lacks acceptances must not undo the work of another one.
        if to_settle.is_empty() && pending.len() as u64 <= corrected.fold(0, u64::saturating_add) {
            return Vec::new();
        }
        let corrections = Corrections {
            settled_until: settle_until.max(old.settled_until),
            settled: self.add_up(to_settle.into_iter().map(Into::into).chain(old.settled)),
            pending: self.add_up(pending.into_iter().map(Into::into)),
        };
        let mut write = self.map.write(dot, time, self.now_ms);
        write.replace(
            corrections_key(),
            Content::Corrections(Box::new(corrections)).into(),
        );
        write.finish()
    }

    /// Returns the counts of a request that the slots have too much: all but the first. If a reset
    /// has cancelled one, the first is too much as well.
    fn duplicates<'r>(&self, request: &'r [Acceptance]) -> impl Iterator<Item = &'r Acceptance> {
        let is_counted = |acceptance: &Acceptance| self.generation(&acceptance.into()).is_some();
        let first = request
            .iter()
            .min()
            .filter(|_| request.iter().all(is_counted));
        request
            .iter()
            .filter(move |acceptance| is_counted(acceptance) && Some(*acceptance) != first)
    }

    /// Returns one correction for each slot and generation, and leaves out cancelled ones.
    fn add_up(&self, corrections: impl IntoIterator<Item = Correction>) -> Vec<Correction> {
        let mut sums = BTreeMap::new();
        for correction in corrections {
            if let Some(generation) = self.generation(&correction) {
                sums.entry((correction.owner, generation))
                    .and_modify(|sum: &mut Correction| sum.add(&correction))
                    .or_insert(correction);
            }
        }
        sums.into_values().collect()
    }
}
