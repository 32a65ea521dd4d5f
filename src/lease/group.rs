//! A group of voters: the few members that keep the leases.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The allowed numbers of voters. A group works while more than half of them are connected.
pub const VOTER_COUNTS: [usize; 3] = [1, 3, 5];

/// Maximum number of groups that a node can have missed. So one wrong message cannot use up the
/// epochs.
const MAX_EPOCH_STEP: u16 = 256;

/// The id of a voter. A node chooses it when it first becomes one, and keeps it in its lease file.
pub type VoterId = Uuid;

/// A voter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voter {
    /// The name of the node.
    pub name: String,
    /// The id of its store.
    pub store: Uuid,
    /// The address at which it listened for peers when it became a voter (`host:port`).
    pub peer: String,
}

/// A group of voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterGroup {
    /// How many groups this cluster had before. Each was lost for good.
    pub epoch: u16,
    /// Rises with each change of the voters. It is 0 until the group has begun to work.
    pub revision: u64,
    /// The voters.
    pub voters: BTreeMap<VoterId, Voter>,
}

impl VoterGroup {
    /// Returns true if a node that knows `self` replaces it by `other`, as the voters themselves
    /// tell it.
    pub(super) const fn is_older_than(&self, other: &Self) -> bool {
        self.epoch < other.epoch || (self.epoch == other.epoch && self.revision < other.revision)
    }

    /// Returns the names of the voters, for messages.
    #[must_use]
    pub fn names(&self) -> String {
        let names: BTreeSet<&str> = self.voters.values().map(|voter| &*voter.name).collect();
        names.into_iter().collect::<Vec<_>>().join(", ")
    }
}

/// Decides whether a node agrees to the group `proposed`, if it knows `known`.
///
/// A node agrees to one group of an epoch and never to another one. A new group needs the agreement
/// of all its voters and of more than half of the members. So of two groups that are bootstrapped
/// at once, at most one can begin.
pub(super) fn agrees(known: Option<&VoterGroup>, proposed: &VoterGroup, anew: bool) -> bool {
    let step = proposed
        .epoch
        .saturating_sub(known.map_or(0, |known| known.epoch));
    if proposed.voters.is_empty() || step > MAX_EPOCH_STEP {
        return false;
    }
    match known {
        None => true,
        Some(known) if known.epoch == proposed.epoch => {
            known.is_older_than(proposed)
                || (known.revision == proposed.revision && known.voters == proposed.voters)
        }
        Some(known) => anew && known.epoch < proposed.epoch,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(epoch: u16, revision: u64, names: &[&str]) -> VoterGroup {
        let voters = names.iter().map(|name| {
            let id = Uuid::new_v8(
                format!("{name:>16}")
                    .into_bytes()
                    .try_into()
                    .expect("16 bytes"),
            );
            let voter = Voter {
                name: (*name).to_owned(),
                ..Voter::default()
            };
            (id, voter)
        });
        VoterGroup {
            epoch,
            revision,
            voters: voters.collect(),
        }
    }

    #[test]
    fn a_node_agrees_to_one_group_only() {
        let first = group(0, 0, &["ann", "bob", "eve"]);
        let other = group(0, 0, &["bob", "eve", "joe"]);
        assert!(agrees(None, &first, false));
        assert!(
            agrees(Some(&first), &first, false),
            "the same command, again"
        );
        assert!(!agrees(Some(&first), &other, false));
        assert!(!agrees(Some(&first), &other, true));
        let changed = group(0, 7, &["bob", "eve", "joe"]);
        assert!(
            agrees(Some(&first), &changed, false),
            "the voters changed one"
        );
        assert!(!agrees(Some(&changed), &first, false));
        let anew = group(1, 0, &["joe"]);
        assert!(!agrees(Some(&changed), &anew, false));
        assert!(agrees(Some(&changed), &anew, true));
        assert!(!agrees(Some(&anew), &changed, true));
    }

    #[test]
    fn a_group_without_voters_or_from_the_last_epoch_is_refused() {
        let known = group(0, 1, &["ann"]);
        assert!(!agrees(Some(&known), &group(1, 0, &[]), true));
        assert!(!agrees(Some(&known), &group(u16::MAX, 0, &["ann"]), true));
    }
}
