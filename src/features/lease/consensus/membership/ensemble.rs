//! Ensembles: the few members that keep the leases.
//!
//! A cluster has one ensemble. It can come to know several: after its voters were lost, or when two
//! clusters meet. Then every node chooses the ensemble with the greatest [`EnsembleId`].

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    iter::once,
};

use grapevine_cluster::calls::Callee;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::state::token::FencingToken;

/// The allowed numbers of voters. An ensemble works while more than half of them are connected.
pub const VOTER_COUNTS: [usize; 3] = [1, 3, 5];

/// Maximum number of ensembles that a node remembers. It forgets those with the smallest ids.
const MAX_ENSEMBLES: usize = 16;
/// Maximum number of pending sets of voters: that of an interrupted change, and the next one.
const MAX_PENDING: usize = 2;
/// A node ignores an ensemble that is more than this number of epochs ahead of its current one.
/// Otherwise one wrong message with the epoch `u32::MAX` would leave no epoch for later ensembles.
const MAX_EPOCH_STEP: u32 = 4_096;

/// The id of a voter. A node gets a new one each time it becomes a voter.
pub(crate) type VoterId = Uuid;

/// One set of voters.
pub(crate) type Voters = BTreeMap<VoterId, Voter>;

/// A member that votes, or could.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Voter {
    /// The name of the node.
    pub name: String,
    /// The id of its store.
    pub(crate) store: Uuid,
    /// The address at which it listened for peers when it became a voter (`host:port`).
    pub(crate) peer: String,
}

impl Voter {
    pub(crate) fn callee(&self) -> Callee<'_> {
        Callee {
            name: &self.name,
            store: self.store,
            peer: &self.peer,
        }
    }
}

/// The identity of an ensemble. A later epoch is greater. Within an epoch, the older ensemble is
/// greater, so a newcomer does not displace the voters of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct EnsembleId {
    /// Greater than the epochs of all ensembles that this one replaces.
    pub(crate) epoch: u32,
    /// A UUID of version 7.
    pub(crate) uuid: Reverse<Uuid>,
}

/// An ensemble.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Ensemble {
    pub(crate) id: EnsembleId,
    /// 0 while the ensemble is only proposed. From 1 on, it rises with each change of the voters.
    pub(crate) revision: u64,
    pub(crate) voters: Voters,
    /// The other sets of voters while a change is unfinished. Raft may already use any of them, so
    /// a majority of this ensemble means a majority of each set.
    pub(crate) pending: Vec<Voters>,
    /// The token floor: all fencing tokens that this ensemble gives out from now on are greater.
    pub(crate) above: FencingToken,
    /// The ensembles that the bootstrap of this one has stopped, or found to be lost.
    pub(crate) replaces: BTreeSet<EnsembleId>,
    /// The voters of those ensembles that responded during the bootstrap. This ensemble waits for
    /// them to migrate their leases.
    pub(crate) survivors: BTreeMap<VoterId, EnsembleId>,
}

impl Ensemble {
    fn sets(&self) -> impl Iterator<Item = &Voters> {
        once(&self.voters).chain(&self.pending)
    }

    /// Returns the voters, and those of a pending change.
    pub(crate) fn all_voters(&self) -> impl Iterator<Item = (&VoterId, &Voter)> {
        self.sets()
            .flatten()
            .collect::<BTreeMap<_, _>>()
            .into_iter()
    }

    /// Finds one of [`Self::all_voters`].
    pub(crate) fn voter(&self, id: &VoterId) -> Option<&Voter> {
        self.sets().find_map(|voters| voters.get(id))
    }

    /// Returns the sorted names of [`Self::all_voters`].
    pub(crate) fn sorted_names(&self) -> Vec<String> {
        let names = self.all_voters().map(|(_, voter)| voter.name.clone());
        names.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns the names of the voters, for messages.
    pub(crate) fn names(&self) -> String {
        self.sorted_names().join(", ")
    }

    /// Returns true if `predicate` holds for more than half of each set of voters.
    pub(crate) fn has_majority(&self, predicate: impl Fn(&VoterId, &Voter) -> bool) -> bool {
        self.sets().all(|voters| {
            let count = voters
                .iter()
                .filter(|(id, voter)| predicate(id, voter))
                .count();
            count * 2 > voters.len()
        })
    }
}

/// The ensembles that a node knows, each in its newest revision. The order of merges does not
/// matter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Ensembles(BTreeMap<EnsembleId, Ensemble>);

impl Ensembles {
    /// Returns the ensemble that keeps the leases.
    pub(crate) fn current(&self) -> Option<&Ensemble> {
        self.0.values().next_back()
    }

    pub(crate) fn current_id(&self) -> Option<EnsembleId> {
        self.0.keys().next_back().copied()
    }

    pub(crate) fn get(&self, id: EnsembleId) -> Option<&Ensemble> {
        self.0.get(&id)
    }

    pub(crate) fn ids(&self) -> BTreeSet<EnsembleId> {
        self.0.keys().copied().collect()
    }

    /// Returns the greatest token floor of all ensembles.
    pub(crate) fn floor(&self) -> Option<FencingToken> {
        self.0.values().map(|ensemble| ensemble.above).max()
    }

    /// Returns all ensembles but the current one.
    pub(crate) fn former(&self) -> impl Iterator<Item = &Ensemble> {
        self.0.values().rev().skip(1)
    }

    /// Returns the former ensembles that no bootstrap has replaced, for example that of another
    /// cluster which joined this one. They may have given out leases at the same time as the
    /// current ensemble.
    pub(crate) fn rivals(&self) -> impl Iterator<Item = &Ensemble> {
        self.former()
            .filter(|ensemble| !self.is_replaced(ensemble.id))
    }

    /// Returns true if the bootstrap of another ensemble has stopped this one, or found it to be
    /// lost.
    pub(crate) fn is_replaced(&self, id: EnsembleId) -> bool {
        self.0
            .values()
            .any(|ensemble| ensemble.replaces.contains(&id))
    }

    /// Returns the survivors of the current ensemble and of its rivals, including those that have
    /// already migrated their leases.
    pub(crate) fn survivors(&self) -> impl Iterator<Item = (&VoterId, &EnsembleId)> {
        let ensembles = self.current().into_iter().chain(self.rivals());
        ensembles.flat_map(|ensemble| &ensemble.survivors)
    }

    /// Returns the former ensembles for whose leases the current one must still wait.
    ///
    /// The wait for an ensemble ends when most of its voters have migrated. For a replaced
    /// ensemble, it also ends when all of its survivors have.
    pub(crate) fn awaited(&self, has_migrated: impl Fn(&VoterId) -> bool) -> BTreeSet<EnsembleId> {
        let missing = self.survivors().filter(|(id, _)| !has_migrated(id));
        let replaced = missing.filter_map(|(_, ensemble)| self.get(*ensemble));
        let ensembles = self.rivals().chain(replaced);
        let awaited = ensembles.filter(|ensemble| !ensemble.has_majority(|id, _| has_migrated(id)));
        awaited.map(|ensemble| ensemble.id).collect()
    }

    /// Adds an ensemble, or a newer revision of it.
    pub(crate) fn insert(&mut self, ensemble: &Ensemble) {
        let epoch = self.current_id().map_or(0, |id| id.epoch);
        let is_valid = ensemble.id.epoch.saturating_sub(epoch) <= MAX_EPOCH_STEP
            && ensemble.pending.len() <= MAX_PENDING
            && ensemble
                .sets()
                .all(|voters| VOTER_COUNTS.contains(&voters.len()));
        if !is_valid {
            return;
        }
        let entry = self
            .0
            .entry(ensemble.id)
            .or_insert_with(|| ensemble.clone());
        let above = entry.above.max(ensemble.above);
        if entry.revision < ensemble.revision {
            *entry = ensemble.clone();
        }
        entry.above = above;
        if self.0.len() > MAX_ENSEMBLES {
            self.0.pop_first();
        }
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        other.0.values().for_each(|ensemble| self.insert(ensemble));
    }

    /// Returns true if `other` has no ensemble and no revision that would be new here.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        let mut merged = self.clone();
        merged.merge(other);
        let revision = |ensemble: &Ensemble| (ensemble.id, ensemble.revision);
        let revisions = merged.0.values().map(revision);
        revisions.eq(self.0.values().map(revision))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ensemble(epoch: u32, uuid: u128, revision: u64) -> Ensemble {
        Ensemble {
            id: EnsembleId {
                epoch,
                uuid: Reverse(Uuid::from_u128(uuid)),
            },
            revision,
            voters: [(Uuid::from_u128(uuid), Voter::default())].into(),
            pending: Vec::new(),
            above: FencingToken::default(),
            replaces: BTreeSet::new(),
            survivors: BTreeMap::new(),
        }
    }

    fn merged<'a>(all: impl IntoIterator<Item = &'a Ensemble>) -> Ensembles {
        let mut ensembles = Ensembles::default();
        all.into_iter()
            .for_each(|ensemble| ensembles.insert(ensemble));
        ensembles
    }

    #[test]
    fn every_order_of_meetings_chooses_the_oldest_ensemble_of_the_latest_epoch() {
        let mut all: Vec<_> = (0..20).map(|uuid| ensemble(0, uuid, 1)).collect();
        all.extend([ensemble(1, 31, 1), ensemble(1, 30, 7), ensemble(1, 30, 2)]);
        let ensembles = merged(&all);
        assert_eq!(ensembles, merged(all.iter().rev()));
        assert_eq!(ensembles.current(), Some(&ensemble(1, 30, 7)));
        assert_eq!(ensembles.ids().len(), MAX_ENSEMBLES);
    }

    #[test]
    fn a_later_revision_never_lowers_the_least_token() {
        let mut raised = ensemble(0, 1, 2);
        raised.above = FencingToken::new(70);
        let all = [raised, ensemble(0, 1, 3)];
        for ensembles in [merged(&all), merged(all.iter().rev())] {
            let current = ensembles
                .current()
                .map(|ensemble| (ensemble.revision, ensemble.above));
            assert_eq!(current, Some((3, FencingToken::new(70))));
        }
    }

    #[test]
    fn an_ensemble_waits_for_most_voters_of_a_rival_or_for_the_survivors_of_a_replaced_ensemble() {
        let ids = [11, 12, 13].map(Uuid::from_u128);
        let mut old = ensemble(0, 1, 1);
        let mut new = ensemble(1, 3, 1);
        let winner = ensemble(1, 2, 1);
        old.voters = ids.map(|id| (id, Voter::default())).into();
        new.replaces = [old.id].into();
        let mut awaited = |survivors: &[VoterId], done: &[VoterId], met: &[&Ensemble]| {
            new.survivors = survivors.iter().map(|id| (*id, old.id)).collect();
            merged([&old, &new].into_iter().chain(met.iter().copied()))
                .awaited(|id| done.contains(id))
        };
        assert_eq!(awaited(&ids[..1], &[], &[]), [old.id].into());
        assert_eq!(awaited(&ids[..1], &ids[..1], &[]), [].into());
        assert_eq!(awaited(&ids, &ids[..1], &[]), [old.id].into());
        assert_eq!(awaited(&ids, &ids[..2], &[]), [].into());
        let rival = Uuid::from_u128(3);
        assert_eq!(awaited(&[], &[], &[&winner]).len(), 1);
        assert_eq!(awaited(&[], &[rival], &[&winner]), [].into());
        assert_eq!(awaited(&ids[..1], &[rival], &[&winner]), [old.id].into());
    }

    #[test]
    fn an_ensemble_without_voters_or_from_the_last_epoch_is_ignored() {
        let mut empty = ensemble(1, 2, 1);
        empty.voters.clear();
        let ensembles = merged(&[ensemble(0, 1, 1), empty, ensemble(u32::MAX, 3, 1)]);
        assert_eq!(ensembles, merged(&[ensemble(0, 1, 1)]));
    }
}
