//! Detects that the log of a voter has lost entries, because its file was replaced by an old copy.
//!
//! Raft assumes that a voter keeps the entries that it has acknowledged. A voter that loses them
//! can help to elect a leader that lacks a committed lease. So every message and every response
//! carries, for each voter, the last committed index that it has acknowledged. Raft never undoes a
//! committed entry, so a log that ends before that index has lost entries. Its voter stops before
//! it acts on the message.
//!
//! The indexes are only in memory. If no reachable voter remembers them, the loss goes unnoticed.

use std::{collections::BTreeMap, sync::Mutex};

use grapevine_util::mutex::lock;
use tokio_util::sync::CancellationToken;

use super::{LeaseFile, Vote, types::MinIndexes};
use crate::membership::ensemble::VoterId;

/// One voter's record of the logs of all voters.
pub(crate) struct Witness {
    id: VoterId,
    file: LeaseFile,
    indexes: Mutex<Indexes>,
    /// Cancelled if the log of this voter went back.
    pub(crate) reverted: CancellationToken,
}

#[derive(Default)]
struct Indexes {
    min: MinIndexes,
    /// The last index that each follower has acknowledged, with the vote (the term) under which
    /// this voter was leading then.
    acknowledged: BTreeMap<VoterId, (Vote, u64)>,
}

impl Witness {
    pub(crate) fn new(id: VoterId, file: LeaseFile) -> Self {
        Self {
            id,
            file,
            indexes: Mutex::default(),
            reverted: CancellationToken::new(),
        }
    }

    pub(crate) fn min_indexes(&self) -> MinIndexes {
        lock(&self.indexes).min.clone()
    }

    /// Notes that `voter` has the log of this leader up to `index`.
    pub(super) fn acknowledged(&self, voter: VoterId, vote: Vote, index: u64) {
        let acknowledged = &mut lock(&self.indexes).acknowledged;
        acknowledged.insert(voter, (vote, index));
    }

    /// Notes that the log of this leader is committed up to `index`.
    pub(super) fn committed(&self, vote: Vote, index: u64) {
        let Indexes { min, acknowledged } = &mut *lock(&self.indexes);
        raise(min, self.id, index);
        for (voter, (leader, last)) in acknowledged {
            if *leader == vote {
                raise(min, *voter, index.min(*last));
            }
        }
    }

    /// Merges the indexes from another voter. Returns false if the log of this voter has lost
    /// entries, or cannot be read.
    pub(crate) fn check(&self, reported: &MinIndexes) -> bool {
        let min = &mut lock(&self.indexes).min;
        if let Some(index) = reported.get(&self.id)
            && Some(index) > min.get(&self.id)
        {
            match self.file.reaches(*index) {
                Ok(true) => {}
                Ok(false) => self.reverted.cancel(),
                Err(_unreadable) => return false,
            }
        }
        for (voter, index) in reported {
            raise(min, *voter, *index);
        }
        !self.reverted.is_cancelled()
    }

    /// Forgets the voters that have left the ensemble.
    pub(crate) fn retain(&self, is_member: impl Fn(&VoterId) -> bool) {
        let Indexes { min, acknowledged } = &mut *lock(&self.indexes);
        min.retain(|voter, _| is_member(voter));
        acknowledged.retain(|voter, _| is_member(voter));
    }
}

fn raise(min: &mut MinIndexes, voter: VoterId, index: u64) {
    let current = min.entry(voter).or_default();
    *current = index.max(*current);
}
