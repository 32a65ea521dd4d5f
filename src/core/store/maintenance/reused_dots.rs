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
    incarnations: Mutex<VecDeque<OwnWrites>>,
    found: Mutex<Found>,
}

#[derive(Debug)]
struct OwnWrites {
    replica: ReplicaId,
    partitions: Vec<Progress>,
}

/// The last writes of an incarnation in one partition.
#[derive(Debug)]
struct Progress {
    /// The last one that this process has made. The store's vector is no substitute: after the end
    /// of the incarnation, it also covers what peers have under the same replica id.
    written: Seq,
    /// The last one that may have left this process.
    sent: Seq,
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
        let partitions = PartitionId::all()
            .map(|id| state.partition(id).vector.get(replica))
            .map(|sent| Progress {
                written: sent,
                sent,
            })
            .collect();
        let mut incarnations = lock(&self.incarnations);
        if incarnations.len() == MAX_INCARNATIONS {
            incarnations.pop_front();
        }
        incarnations.push_back(OwnWrites {
            replica,
            partitions,
        });
    }

    /// Notes that this process has made these writes.
    pub(crate) fn note_written(&self, writes: impl IntoIterator<Item = (PartitionId, Dot)>) {
        self.raise(writes, |progress| &mut progress.written);
    }

    /// Notes that these writes, and those before them, are about to be pushed.
    pub fn note_pushed(&self, writes: impl IntoIterator<Item = (PartitionId, Dot)>) {
        self.raise(writes, |progress| &mut progress.sent);
    }

    fn raise(
        &self,
        writes: impl IntoIterator<Item = (PartitionId, Dot)>,
        field: fn(&mut Progress) -> &mut Seq,
    ) {
        let mut incarnations = lock(&self.incarnations);
        for (partition, dot) in writes {
            let mut incarnations = incarnations.iter_mut();
            if let Some(own) = incarnations.rfind(|own| own.replica == dot.replica) {
                let last = field(&mut own.partitions[partition.index()]);
                *last = dot.seq.max(*last);
            }
        }
    }

    /// Notes that `partitions` of `snapshot` are about to be read for a peer or for a file.
    pub fn note_read(&self, snapshot: &Snapshot, partitions: PartitionSet) {
        for own in &mut *lock(&self.incarnations) {
            for partition in partitions.iter() {
                let vector = &snapshot.state().partition(partition).vector;
                let sent = &mut own.partitions[partition.index()].sent;
                *sent = vector.get(own.replica).max(*sent);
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
        let mut ranges = Vec::new();
        for own in &mut *lock(&self.incarnations) {
            let Progress { written, sent } = &mut own.partitions[partition.index()];
            if theirs.get(own.replica) > *sent && written > sent {
                ranges.push([*sent, *written].map(|seq| Dot::new(own.replica, seq)));
                *sent = *written;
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
