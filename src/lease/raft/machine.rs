//! Applies the log of the voters to the leases.
//!
//! The leases are in memory. A snapshot of them is in the lease file, and the log after it is
//! applied again at the start.

use std::{io, sync::Arc};

use futures_util::{Stream, TryStreamExt as _};
use grapevine_util::codec;
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};
use tokio::sync::watch;

use super::{
    LeaseFile, LeaseFileError, Types,
    file::GROUP,
    log::{on_disk, storage_error},
    types::{LogId, Membership, Snapshot, SnapshotMeta},
};
use crate::{
    board::Board,
    group::VoterGroup,
    leases::{Leases, Outcome},
};

const SNAPSHOT: &str = "snapshot";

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
    applied: Option<LogId>,
    membership: Membership,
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
            membership: Membership::default(),
        };
        if let Some((meta, leases)) = machine.file.read::<(SnapshotMeta, Vec<u8>)>(SNAPSHOT)? {
            machine.replace(&meta, &leases)?;
        }
        Ok(machine)
    }

    fn replace(&mut self, meta: &SnapshotMeta, leases: &[u8]) -> Result<(), LeaseFileError> {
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
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, Membership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied = Some(entry.log_id);
            let outcome = match entry.payload {
                EntryPayload::Blank => Outcome::Nothing,
                EntryPayload::Normal(change) => self.board.apply(&change),
                EntryPayload::Membership(membership) => {
                    self.membership = Membership::new(Some(entry.log_id), membership);
                    self.learn(entry.log_id.index)
                        .map_err(|error| storage_error(&error))?;
                    Outcome::Nothing
                }
            };
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        self.board.announce();
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            file: self.file.clone(),
            leases: self.board.leases(),
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
            },
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Vec<u8>,
    ) -> Result<(), io::Error> {
        let installed = self.replace(meta, &snapshot);
        installed.map_err(|error| storage_error(&error))?;
        self.board.announce();
        store(self.file.clone(), meta.clone(), snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let file = self.file.clone();
        let stored = on_disk(move || file.read::<(SnapshotMeta, Vec<u8>)>(SNAPSHOT)).await?;
        Ok(stored.map(|(meta, leases)| Snapshot {
            meta,
            snapshot: leases,
        }))
    }
}

async fn store(file: LeaseFile, meta: SnapshotMeta, leases: Vec<u8>) -> Result<(), io::Error> {
    on_disk(move || file.write(SNAPSHOT, &(meta, leases))).await
}

/// The leases at one moment, which become a snapshot.
pub(crate) struct SnapshotBuilder {
    file: LeaseFile,
    leases: Leases,
    meta: SnapshotMeta,
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let leases = codec::encode(&self.leases).map_err(LeaseFileError::from);
        let leases = leases.map_err(|error| storage_error(&error))?;
        store(self.file.clone(), self.meta.clone(), leases.clone()).await?;
        Ok(Snapshot {
            meta: self.meta.clone(),
            snapshot: leases,
        })
    }
}
