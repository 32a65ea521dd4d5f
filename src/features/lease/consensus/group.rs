//! Groups of voters: the few members that keep the leases.
//!
//! A cluster has one group. It can come to know several: after its voters were lost, or when two
//! clusters meet. Then every node chooses the group with the greatest [`VoterGroupId`].

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    iter::once,
};

use grapevine_cluster::calls::Callee;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::token::FencingToken;

/// The allowed numbers of voters. A group works while more than half of them are connected.
pub const VOTER_COUNTS: [usize; 3] = [1, 3, 5];

/// Maximum number of groups that a node remembers. It forgets those with the smallest ids.
const MAX_GROUPS: usize = 16;
/// Maximum number of pending sets of voters: that of an interrupted change, and the next one.
const MAX_PENDING: usize = 2;
/// A node ignores a group that is more than this number of epochs ahead of its current one.
/// Otherwise one wrong message with the epoch `u32::MAX` would leave no epoch for later groups.
const MAX_EPOCH_STEP: u32 = 4_096;

/// The id of a voter. A node gets a new one each time it becomes a voter.
pub(super) type VoterId = Uuid;

/// One set of voters.
pub(super) type Voters = BTreeMap<VoterId, Voter>;

/// A member that votes, or could.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Voter {
    /// The name of the node.
    pub name: String,
    /// The id of its store.
    pub(super) store: Uuid,
    /// The address at which it listened for peers when it became a voter (`host:port`).
    pub(super) peer: String,
}

impl Voter {
    pub(super) fn callee(&self) -> Callee<'_> {
        Callee {
            name: &self.name,
            store: self.store,
            peer: &self.peer,
        }
    }
}

/// The identity of a group. A later epoch is greater. Within an epoch, the older group is greater,
/// so a newcomer does not displace the voters of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct VoterGroupId {
    /// Greater than the epochs of all groups that this one replaces.
    pub(super) epoch: u32,
    /// A UUID of version 7.
    pub(super) uuid: Reverse<Uuid>,
}

/// A group of voters.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct VoterGroup {
    pub(super) id: VoterGroupId,
    /// 0 while the group is only proposed. From 1 on, it rises with each change of the voters.
    pub(super) revision: u64,
    pub(super) voters: Voters,
    /// The other sets of voters while a change is unfinished. Raft may already use any of them, so
    /// a majority of this group means a majority of each set.
    pub(super) pending: Vec<Voters>,
    /// The token floor: all fencing tokens that this group gives out from now on are greater.
    pub(super) above: FencingToken,
    /// The groups that the bootstrap of this one has stopped, or found to be lost.
    pub(super) replaces: BTreeSet<VoterGroupId>,
    /// The voters of those groups that responded during the bootstrap. This group waits for them to
    /// hand over their leases.
    pub(super) survivors: BTreeMap<VoterId, VoterGroupId>,
}

impl VoterGroup {
    fn sets(&self) -> impl Iterator<Item = &Voters> {
        once(&self.voters).chain(&self.pending)
    }

    /// Returns the voters, and those of a pending change.
    pub(super) fn all_voters(&self) -> impl Iterator<Item = (&VoterId, &Voter)> {
        self.sets()
            .flatten()
            .collect::<BTreeMap<_, _>>()
            .into_iter()
    }

    /// Finds one of [`Self::all_voters`].
    pub(super) fn voter(&self, id: &VoterId) -> Option<&Voter> {
        self.sets().find_map(|voters| voters.get(id))
    }

    /// Returns the sorted names of [`Self::all_voters`].
    pub(super) fn sorted_names(&self) -> Vec<String> {
        let names = self.all_voters().map(|(_, voter)| voter.name.clone());
        names.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns the names of the voters, for messages.
    pub(super) fn names(&self) -> String {
        self.sorted_names().join(", ")
    }

    /// Returns true if `predicate` holds for more than half of each set of voters.
    pub(super) fn has_majority(&self, predicate: impl Fn(&VoterId, &Voter) -> bool) -> bool {
        self.sets().all(|voters| {
            let count = voters
                .iter()
                .filter(|(id, voter)| predicate(id, voter))
                .count();
            count * 2 > voters.len()
        })
    }
}

/// The groups that a node knows, each in its newest revision. The order of merges does not matter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct VoterGroups(BTreeMap<VoterGroupId, VoterGroup>);

impl VoterGroups {
    /// Returns the group that keeps the leases.
    pub(super) fn current(&self) -> Option<&VoterGroup> {
        self.0.values().next_back()
    }

    pub(super) fn current_id(&self) -> Option<VoterGroupId> {
        self.0.keys().next_back().copied()
    }

    pub(super) fn get(&self, id: VoterGroupId) -> Option<&VoterGroup> {
        self.0.get(&id)
    }

    pub(super) fn ids(&self) -> BTreeSet<VoterGroupId> {
        self.0.keys().copied().collect()
    }

    /// Returns the greatest token floor of all groups.
    pub(super) fn floor(&self) -> Option<FencingToken> {
        self.0.values().map(|group| group.above).max()
    }

    /// Returns all groups but the current one.
    pub(super) fn former(&self) -> impl Iterator<Item = &VoterGroup> {
        self.0.values().rev().skip(1)
    }

    /// Returns the former groups that no bootstrap has replaced, for example that of another
    /// cluster which joined this one. They may have given out leases at the same time as the
    /// current group.
    pub(super) fn rivals(&self) -> impl Iterator<Item = &VoterGroup> {
        self.former().filter(|group| !self.is_replaced(group.id))
    }

    /// Returns true if the bootstrap of another group has stopped this one, or found it to be lost.
    pub(super) fn is_replaced(&self, id: VoterGroupId) -> bool {
        self.0.values().any(|group| group.replaces.contains(&id))
    }

    /// Returns the survivors of the current group and of its rivals, including those that have
    /// already handed over their leases.
    pub(super) fn survivors(&self) -> impl Iterator<Item = (&VoterId, &VoterGroupId)> {
        let groups = self.current().into_iter().chain(self.rivals());
        groups.flat_map(|group| &group.survivors)
    }

    /// Returns the former groups for whose leases the current one must still wait.
    ///
    /// The wait for a group ends when most of its voters have handed over. For a replaced group, it
    /// also ends when all of its survivors have.
    pub(super) fn awaited(
        &self,
        has_handed_over: impl Fn(&VoterId) -> bool,
    ) -> BTreeSet<VoterGroupId> {
        let missing = self.survivors().filter(|(id, _)| !has_handed_over(id));
        let replaced = missing.filter_map(|(_, group)| self.get(*group));
        let groups = self.rivals().chain(replaced);
        let awaited = groups.filter(|group| !group.has_majority(|id, _| has_handed_over(id)));
        awaited.map(|group| group.id).collect()
    }

    /// Adds a group, or a newer revision of it.
    pub(super) fn insert(&mut self, group: &VoterGroup) {
        let epoch = self.current_id().map_or(0, |id| id.epoch);
        let is_valid = group.id.epoch.saturating_sub(epoch) <= MAX_EPOCH_STEP
            && group.pending.len() <= MAX_PENDING
            && group
                .sets()
                .all(|voters| VOTER_COUNTS.contains(&voters.len()));
        if !is_valid {
            return;
        }
        let entry = self.0.entry(group.id).or_insert_with(|| group.clone());
        let above = entry.above.max(group.above);
        if entry.revision < group.revision {
            *entry = group.clone();
        }
        entry.above = above;
        if self.0.len() > MAX_GROUPS {
            self.0.pop_first();
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        other.0.values().for_each(|group| self.insert(group));
    }

    /// Returns true if `other` has no group and no revision that would be new here.
    pub(super) fn includes(&self, other: &Self) -> bool {
        let mut merged = self.clone();
        merged.merge(other);
        let revision = |group: &VoterGroup| (group.id, group.revision);
        let revisions = merged.0.values().map(revision);
        revisions.eq(self.0.values().map(revision))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(epoch: u32, uuid: u128, revision: u64) -> VoterGroup {
        VoterGroup {
            id: VoterGroupId {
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

    fn merged<'a>(all: impl IntoIterator<Item = &'a VoterGroup>) -> VoterGroups {
        let mut groups = VoterGroups::default();
        all.into_iter().for_each(|group| groups.insert(group));
        groups
    }

    #[test]
    fn every_order_of_meetings_chooses_the_oldest_group_of_the_latest_epoch() {
        let mut all: Vec<_> = (0..20).map(|uuid| group(0, uuid, 1)).collect();
        all.extend([group(1, 31, 1), group(1, 30, 7), group(1, 30, 2)]);
        let groups = merged(&all);
        assert_eq!(groups, merged(all.iter().rev()));
        assert_eq!(groups.current(), Some(&group(1, 30, 7)));
        assert_eq!(groups.ids().len(), MAX_GROUPS);
    }

    #[test]
    fn a_later_revision_never_lowers_the_least_token() {
        let mut raised = group(0, 1, 2);
        raised.above = FencingToken::new(70);
        let all = [raised, group(0, 1, 3)];
        for groups in [merged(&all), merged(all.iter().rev())] {
            let current = groups.current().map(|group| (group.revision, group.above));
            assert_eq!(current, Some((3, FencingToken::new(70))));
        }
    }

    #[test]
    fn a_group_waits_for_most_voters_of_a_rival_or_for_the_survivors_of_a_replaced_group() {
        let ids = [11, 12, 13].map(Uuid::from_u128);
        let mut old = group(0, 1, 1);
        let mut new = group(1, 3, 1);
        let winner = group(1, 2, 1);
        old.voters = ids.map(|id| (id, Voter::default())).into();
        new.replaces = [old.id].into();
        let mut awaited = |survivors: &[VoterId], done: &[VoterId], met: &[&VoterGroup]| {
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
    fn a_group_without_voters_or_from_the_last_epoch_is_ignored() {
        let mut empty = group(1, 2, 1);
        empty.voters.clear();
        let groups = merged(&[group(0, 1, 1), empty, group(u32::MAX, 3, 1)]);
        assert_eq!(groups, merged(&[group(0, 1, 1)]));
    }
}
