//! Finds the entities whose writes share a dot with other writes (invariant 2).
//!
//! A virtual machine that goes back to a snapshot of its memory gives the next dots again. No
//! process can know that beforehand. Afterwards there are two signs:
//!
//! - A repair brings a cell whose dot is stored with another content, or for another entity.
//! - A peer has writes under our replica id that this process has not sent to anybody. If this
//!   process has made such writes too, both have the same dots. No repair shows that if one side
//!   has counted more often, because its last count replaces that of the other side.
//!
//! Invariant: a write is noted as sent before it leaves the process, on every way out. Otherwise a
//! correct peer would raise the alarm.
//!
//! Limit: a push into a dead link, a bundle and a backup count as sent, and hide the second sign.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::ControlFlow,
    sync::Mutex,
};

use grapevine_crdt::raw::{Dot, ReplicaId, Seq, VersionVector};
use grapevine_model::{EntityId, PartitionId, PartitionSet};
use grapevine_util::mutex::lock;

use crate::{Snapshot, StoreError, Table, row_format, rows::try_scan};

/// Maximum number of entities that are listed.
const MAX_ENTITIES: usize = 1_000;

/// Maximum number of incarnations whose sent writes are known. The current one is not enough,
/// because the correction of the clock ends it, often before the node meets a peer.
const MAX_INCARNATIONS: usize = 8;

/// The reused dots that this process has found, and what it needs to find more.
#[derive(Debug, Default)]
pub struct ReusedDots {
    /// The latest incarnations of this process, the oldest first.
    sent: Mutex<VecDeque<SentWrites>>,
    found: Mutex<Found>,
}

#[derive(Debug)]
struct SentWrites {
    replica: ReplicaId,
    /// For each partition, the last write that may have left this process.
    last: Vec<Seq>,
}

impl SentWrites {
    fn raise(&mut self, partition: PartitionId, seq: Seq) {
        let last = &mut self.last[partition.index()];
        *last = seq.max(*last);
    }
}

#[derive(Debug, Default)]
struct Found {
    count: u64,
    entities: BTreeSet<EntityId>,
}

impl ReusedDots {
    /// Begins to follow an incarnation. An earlier process may have sent its writes in `snapshot`.
    pub(crate) fn follow(&self, replica: ReplicaId, snapshot: &Snapshot) {
        let state = snapshot.state();
        let last = PartitionId::all().map(|id| state.partition(id).vector.get(replica));
        let last = last.collect();
        let mut sent = lock(&self.sent);
        if sent.len() == MAX_INCARNATIONS {
            sent.pop_front();
        }
        sent.push_back(SentWrites { replica, last });
    }

    /// Notes that these writes, and those before them, are about to be pushed.
    pub fn note_pushed(&self, writes: impl IntoIterator<Item = (PartitionId, Dot)>) {
        let mut sent = lock(&self.sent);
        for (partition, dot) in writes {
            if let Some(own) = sent.iter_mut().rfind(|own| own.replica == dot.replica) {
                own.raise(partition, dot.seq);
            }
        }
    }

    /// Notes that `partitions` of `snapshot` are about to be read for a peer or for a file.
    pub fn note_read(&self, snapshot: &Snapshot, partitions: PartitionSet) {
        for own in &mut *lock(&self.sent) {
            for partition in partitions.iter() {
                let vector = &snapshot.state().partition(partition).vector;
                own.raise(partition, vector.get(own.replica));
            }
        }
    }

    /// Reports the entities of our unsent writes, if the vector of a peer covers the first of them.
    /// Reads the store only in that case.
    pub fn check_peer(
        &self,
        snapshot: &Snapshot,
        partition: PartitionId,
        theirs: &VersionVector,
    ) -> Result<(), StoreError> {
        let ours = &snapshot.state().partition(partition).vector;
        let mut ranges = Vec::new();
        for own in &mut *lock(&self.sent) {
            let sent = own.last[partition.index()];
            let written = ours.get(own.replica);
            if theirs.get(own.replica) > sent && written > sent {
                ranges.push([sent, written].map(|seq| Dot::new(own.replica, seq)));
                own.raise(partition, written);
            }
        }
        for dots in ranges {
            let [after, mut end] = dots.map(|dot| row_format::log_key(partition, dot));
            end.push(0);
            try_scan(
                snapshot,
                Table::Log.range_after(&after, &end),
                &mut |_, row| {
                    self.report([row_format::parse_log_value(partition, row)?]);
                    Ok(ControlFlow::Continue(()))
                },
            )?;
        }
        Ok(())
    }

    /// Raises the alarm for these entities.
    pub fn report(&self, entities: impl IntoIterator<Item = EntityId>) {
        for id in entities {
            let mut found = lock(&self.found);
            found.count += 1;
            if found.entities.len() < MAX_ENTITIES && found.entities.insert(id.clone()) {
                let entity = id.to_string();
                tracing::error!(entity, "dots were used twice; writes may be lost");
            }
        }
    }

    /// Returns the first 1,000 entities that were reported.
    #[must_use]
    pub fn entities(&self) -> BTreeSet<EntityId> {
        lock(&self.found).entities.clone()
    }

    /// Returns how often an entity was reported.
    pub(crate) fn count(&self) -> u64 {
        lock(&self.found).count
    }
}
