//! Applies the log of the voters to the leases.
//!
//! The leases are in memory. A snapshot of them is in the lease file, and the log after it is
//! applied again at the start.

use std::sync::Arc;

use grapevine_util::codec;
use openraft::{
    Entry, EntryPayload, LogId, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta,
    StorageError, StoredMembership, storage::RaftStateMachine,
};
use tokio::sync::watch;

use super::{
    LeaseFile, LeaseFileError, Types,
    file::GROUP,
    log::{on_disk, storage_error},
};
use crate::{
    board::Board,
    group::{Voter, VoterGroup, VoterId},
    leases::{Leases, Outcome},
};

const SNAPSHOT: &str = "snapshot";

type Meta = SnapshotMeta<VoterId, Voter>;

/// The group to which this node has agreed. Cheap to clone.
#[derive(Clone)]
pub(crate) struct KnownGroup {
    file: LeaseFile,
    group: watch::Sender<Option<VoterGroup>>,
}

impl KnownGroup {
    /// Reads the group from `file`.
    pub(crate) fn read(file: &LeaseFile) -> Result<Self, LeaseFileError> {
        Ok(Self {
            group: watch::Sender::new(file.read(GROUP)?),
            file: file.clone(),
        })
    }

    pub(crate) fn get(&self) -> Option<VoterGroup> {
        self.group.borrow().clone()
    }

    /// Remembers `group`. If it is another epoch, the log and the votes of the previous epoch are
    /// deleted.
    pub(crate) fn set(&self, group: &VoterGroup) -> Result<(), LeaseFileError> {
        if self.get().is_some_and(|known| known.epoch != group.epoch) {
            self.file.forget_votes(GROUP, group)?;
        } else {
            self.file.write(GROUP, group)?;
        }
        self.group.send_replace(Some(group.clone()));
        Ok(())
    }
}

/// The state machine for `openraft`.
pub(crate) struct Machine {
    file: LeaseFile,
    board: Arc<Board>,
    known: KnownGroup,
    epoch: u16,
    applied: Option<LogId<VoterId>>,
    membership: StoredMembership<VoterId, Voter>,
}

impl Machine {
    /// Puts the leases of the last snapshot on `board`.
    pub(crate) fn open(
        file: LeaseFile,
        known: KnownGroup,
        epoch: u16,
        board: Arc<Board>,
    ) -> Result<Self, LeaseFileError> {
        let mut machine = Self {
            file,
            board,
            known,
            epoch,
            applied: None,
            membership: StoredMembership::default(),
        };
        if let Some((meta, leases)) = machine.file.read::<(Meta, Vec<u8>)>(SNAPSHOT)? {
            machine.replace(&meta, &leases)?;
        }
        Ok(machine)
    }

    fn replace(&mut self, meta: &Meta, leases: &[u8]) -> Result<(), LeaseFileError> {
        self.board.replace(codec::decode::<Leases>(leases)?);
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        match self.membership.log_id() {
            Some(id) => self.learn(id.index),
            None => Ok(()),
        }
    }

    /// Remembers the voters after they have changed.
    fn learn(&self, index: u64) -> Result<(), LeaseFileError> {
        let membership = self.membership.membership();
        if membership.get_joint_config().len() > 1 {
            return Ok(());
        }
        let voters = membership.voter_ids();
        let voters = voters.filter_map(|id| Some((id, membership.get_node(&id)?.clone())));
        let group = VoterGroup {
            epoch: self.epoch,
            revision: index + 1,
            voters: voters.collect(),
        };
        match self.known.get() {
            Some(known) if !known.is_older_than(&group) => Ok(()),
            _ => self.known.set(&group),
        }
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<VoterId>>, StoredMembership<VoterId, Voter>), StorageError<VoterId>>
    {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Outcome>, StorageError<VoterId>>
    where
        I: IntoIterator<Item = Entry<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut outcomes = Vec::new();
        for entry in entries {
            self.applied = Some(entry.log_id);
            outcomes.push(match entry.payload {
                EntryPayload::Blank => Outcome::Nothing,
                EntryPayload::Normal(change) => self.board.apply(&change),
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    self.learn(entry.log_id.index)
                        .map_err(|error| storage_error(&error))?;
                    Outcome::Nothing
                }
            });
        }
        self.board.announce();
        Ok(outcomes)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            file: self.file.clone(),
            leases: self.board.leases(),
            meta: Meta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
                snapshot_id: self.applied.map_or_else(String::new, |id| id.to_string()),
            },
        }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Vec<u8>>, StorageError<VoterId>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &Meta,
        snapshot: Box<Vec<u8>>,
    ) -> Result<(), StorageError<VoterId>> {
        let installed = self.replace(meta, &snapshot);
        installed.map_err(|error| storage_error(&error))?;
        self.board.announce();
        store(self.file.clone(), meta.clone(), *snapshot).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<Snapshot<Types>>, StorageError<VoterId>> {
        let file = self.file.clone();
        let stored = on_disk(move || file.read::<(Meta, Vec<u8>)>(SNAPSHOT)).await?;
        Ok(stored.map(|(meta, leases)| Snapshot {
            meta,
            snapshot: Box::new(leases),
        }))
    }
}

#[allow(
    clippy::result_large_err,
    reason = "it is the error that openraft takes"
)]
async fn store(file: LeaseFile, meta: Meta, leases: Vec<u8>) -> Result<(), StorageError<VoterId>> {
    on_disk(move || file.write(SNAPSHOT, &(meta, leases))).await
}

/// The leases at one moment, which become a snapshot.
pub(crate) struct SnapshotBuilder {
    file: LeaseFile,
    leases: Leases,
    meta: Meta,
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>, StorageError<VoterId>> {
        let leases = codec::encode(&self.leases).map_err(LeaseFileError::from);
        let leases = leases.map_err(|error| storage_error(&error))?;
        store(self.file.clone(), self.meta.clone(), leases.clone()).await?;
        Ok(Snapshot {
            meta: self.meta.clone(),
            snapshot: Box::new(leases),
        })
    }
}
