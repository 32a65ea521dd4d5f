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

use super::{
    LeaseFile, LeaseFileError, Types,
    log::{on_disk, storage_error},
    types::{Entry, LogId, Membership, Snapshot, SnapshotMeta},
};
use crate::state::{
    board::Board,
    leases::{Leases, Outcome},
};

const SNAPSHOT: &str = "snapshot";

impl LeaseFile {
    fn snapshot(&self) -> Result<Option<(SnapshotMeta, Vec<u8>)>, LeaseFileError> {
        self.read(SNAPSHOT)
    }

    /// Returns true if the log reaches `index`.
    pub(super) fn reaches(&self, index: u64) -> Result<bool, LeaseFileError> {
        let reaches = |id: LogId| id.index >= index;
        // Read the log before the snapshot. In the other order, an entry could move from the log
        // into a new snapshot between the two reads, and both would miss it.
        Ok(self
            .last_entry::<Entry>()?
            .is_some_and(|last| reaches(last.log_id))
            || self
                .snapshot()?
                .and_then(|(meta, _)| meta.last_log_id)
                .is_some_and(reaches))
    }

    /// Returns the leases after the whole log, with the entries that may not be committed.
    pub(crate) fn replay(&self) -> Result<Leases, LeaseFileError> {
        let (mut leases, first) = match self.snapshot()? {
            Some((meta, leases)) => {
                let first = meta.last_log_id.map_or(0, |id| id.index + 1);
                (codec::decode(&leases)?, first)
            }
            None => (Leases::default(), 0),
        };
        for entry in self.entries::<Entry>(first..)? {
            if let EntryPayload::Normal(change) = &entry.payload {
                leases.apply(change, entry.log_id.leader_id.term);
            }
        }
        Ok(leases)
    }
}

/// The state machine for `openraft`.
pub(crate) struct Machine {
    file: LeaseFile,
    board: Arc<Board>,
    applied: Option<LogId>,
    membership: Membership,
}

impl Machine {
    /// Puts the leases of the last snapshot on `board`.
    pub(crate) fn open(file: LeaseFile, board: Arc<Board>) -> Result<Self, LeaseFileError> {
        let mut machine = Self {
            file,
            board,
            applied: None,
            membership: Membership::default(),
        };
        if let Some((meta, leases)) = machine.file.snapshot()? {
            machine.replace(&meta, &leases)?;
        }
        Ok(machine)
    }

    fn replace(&mut self, meta: &SnapshotMeta, leases: &[u8]) -> Result<(), LeaseFileError> {
        self.board.replace(codec::decode::<Leases>(leases)?);
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        Ok(())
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
                EntryPayload::Normal(change) => {
                    self.board.apply(&change, entry.log_id.leader_id.term)
                }
                EntryPayload::Membership(membership) => {
                    self.membership = Membership::new(Some(entry.log_id), membership);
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
            leases: self.board.read(Leases::clone),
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
        let result = self.replace(meta, &snapshot);
        result.map_err(|error| storage_error(&error))?;
        self.board.announce();
        store(self.file.clone(), meta.clone(), snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let file = self.file.clone();
        let stored = on_disk(move || file.snapshot()).await?;
        Ok(stored.map(|(meta, snapshot)| Snapshot { meta, snapshot }))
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

/// A running voter, as `openraft` knows it.
pub(crate) type Raft = openraft::Raft<Types, Machine>;
