//! The queued writes: local writes and operations of peers. For each, a caller waits for the
//! result.
//!
//! The writer thread decides a queued write, but answers it only when its commit is
//! durable. The decision may depend on earlier writes of the commit, and the response must not
//! reveal them before they are durable.

use std::time::{Duration, Instant};

use grapevine_crdt::raw::{Dot, Entity, ReplicaId, Timestamp};
use grapevine_model::{Claim, LeafId, Mutation, Op, PartitionSet, Transition, UnbindRules};
use tokio::sync::oneshot;
use uuid::Uuid;

use crate::{
    Outcome, StoreError, WriteBatch,
    kernel::{ItemChange, ItemChanges},
    read_entity,
    replica_id::new_replica_id,
};

/// The incarnation under which this node writes. Its replica id is created at the first write.
#[derive(Debug, Default)]
pub(crate) struct Incarnation {
    store_id: Uuid,
    leaf: Option<LeafId>,
    pub(super) replica: Option<ReplicaId>,
    /// True if the next write must begin a new incarnation.
    ends: bool,
    /// The time when the previous incarnation was given up because of a peer's claim.
    given_up_at: Option<Instant>,
    /// The last incarnation that has released a partition. Only the running sync engine knows which
    /// one (invariant 18), so that incarnation ends with the process.
    last_releaser: Option<ReplicaId>,
}

/// The shortest time between two incarnations that end because of a peer's claim.
const MIN_INCARNATION_DURATION: Duration = Duration::from_secs(10);

impl Incarnation {
    pub(crate) fn new(store_id: Uuid, leaf: Option<LeafId>) -> Self {
        Self {
            store_id,
            leaf,
            ..Self::default()
        }
    }

    /// Returns the replica id of this incarnation. Creates one if it has none yet, or if it has
    /// ended.
    pub(crate) fn begin(&mut self) -> ReplicaId {
        if self.ends {
            self.ends = false;
            self.replica = None;
        }
        *self
            .replica
            .get_or_insert_with(|| new_replica_id(self.store_id, self.leaf))
    }

    /// Makes the next write begin a new incarnation. Until then, peers still see the old replica
    /// id: a node that does not write, or may not write because of its clock, must still identify
    /// itself.
    pub(crate) const fn end_at_next_write(&mut self) {
        self.ends = true;
    }

    /// Continues under `replica`. Returns false if the store has written or its clock has jumped.
    pub(super) const fn resume(&mut self, replica: ReplicaId) -> bool {
        let is_unused = self.replica.is_none() && !self.ends;
        if is_unused {
            self.replica = Some(replica);
        }
        is_unused
    }

    /// Returns the replica id if the next process may continue under it.
    pub(super) fn resumable(&self) -> Option<ReplicaId> {
        self.replica
            .filter(|_| !self.ends && self.last_releaser != self.replica)
    }

    /// Ends this incarnation because a peer claims writes that it did not make. Returns false, and
    /// changes nothing, if the previous one ended for the same reason less than
    /// [`MIN_INCARNATION_DURATION`] ago.
    fn give_up(&mut self) -> bool {
        let now = Instant::now();
        let too_soon = self
            .given_up_at
            .is_some_and(|before| now.duration_since(before) < MIN_INCARNATION_DURATION);
        if !too_soon {
            self.replica = None;
            self.ends = false;
            self.given_up_at = Some(now);
        }
        !too_soon
    }

    /// Returns the replica id of this incarnation, if it has one yet.
    pub(crate) const fn replica(&self) -> Option<ReplicaId> {
        self.replica
    }
}

/// The result of a commit. The error is a function that creates a new error for each queued
/// write.
pub(crate) type CommitResult<'a> = Result<(), &'a dyn Fn() -> StoreError>;

/// One write in the writer's queue.
pub(crate) trait QueuedWrite: Send {
    /// Decides the write against the state that includes the earlier writes of the commit.
    fn decide(&mut self, write_batch: &mut WriteBatch<'_>, incarnation: &mut Incarnation, now: u64);

    /// Returns true if this node makes the write, and false if it comes from a peer.
    fn is_local(&self) -> bool {
        false
    }

    /// Sends the result to the caller, if one waits.
    fn complete(self: Box<Self>, _commit_result: CommitResult<'_>) {}
}

/// Ends the current incarnation, because another process has written under its replica id.
pub(crate) struct EndIncarnation;

impl QueuedWrite for EndIncarnation {
    fn decide(&mut self, _batch: &mut WriteBatch<'_>, incarnation: &mut Incarnation, _now: u64) {
        let _too_soon = incarnation.give_up();
    }
}

/// Replaces the incarnation with this id by a new one, unless it has ended already.
pub(crate) struct RenewIncarnation(pub(crate) ReplicaId);

impl QueuedWrite for RenewIncarnation {
    fn decide(&mut self, _batch: &mut WriteBatch<'_>, incarnation: &mut Incarnation, _now: u64) {
        if incarnation.replica() == Some(self.0) {
            incarnation.end_at_next_write();
            incarnation.begin();
        }
    }
}

/// An operation of a peer.
pub(crate) struct PeerOperation {
    op: Option<Op>,
    announced: Timestamp,
    decided: Result<Outcome, StoreError>,
    reply: oneshot::Sender<Result<Outcome, StoreError>>,
}

impl PeerOperation {
    pub(crate) const fn new(
        op: Op,
        announced: Timestamp,
        reply: oneshot::Sender<Result<Outcome, StoreError>>,
    ) -> Self {
        Self {
            op: Some(op),
            announced,
            decided: Err(StoreError::Closed),
            reply,
        }
    }
}

/// Returns true if `op` claims writes of the current incarnation that it did not make.
fn overclaims(op: &Op, write_batch: &WriteBatch<'_>, incarnation: &Incarnation) -> bool {
    let Some(replica) = incarnation.replica() else {
        return false;
    };
    let partition = write_batch.state().partition(op.partition);
    let ours = partition.vector.get(replica);
    match &op.claim {
        Claim::Advance {
            replica: claimed,
            upto,
            ..
        } => *claimed == replica && *upto > ours,
        Claim::Absorb { vector, .. } | Claim::Transition(Transition::Complete { vector, .. }) => {
            vector.get(replica) > ours
        }
        Claim::Nothing
        | Claim::Repair
        | Claim::Restore
        | Claim::Index(_)
        | Claim::Transition(_) => false,
        Claim::Collect { stable, .. } => stable.get(replica) > ours,
        Claim::Rejoin(rejoin) => rejoin.vector.get(replica) > ours,
    }
}

/// Makes the partitions partial if the first layout of a store does not name it. It was no member
/// when the data was spread, so it may have only its own writes (invariant 31). This happens in the
/// commit that stores the layout, so the node never passes for a replica.
fn adopt_first_layout(write_batch: &mut WriteBatch<'_>, store: Uuid) -> Result<(), StoreError> {
    let layout = write_batch.state().layout();
    if layout.is_some_and(|stored| stored.layout.member(store).is_none()) {
        for partition in PartitionSet::USER.iter() {
            let op = Op::from_claim(partition, Claim::Transition(Transition::MarkPartial));
            write_batch.apply(op, Timestamp::ZERO)?;
        }
    }
    Ok(())
}

/// Saves the values that `op` would replace although an admin has unbound their keys: see
/// [`UnbindRules::preserve`].
fn preserve_unbound_values(
    op: &Op,
    write_batch: &mut WriteBatch<'_>,
    incarnation: &mut Incarnation,
    now_ms: u64,
) -> Result<(), StoreError> {
    for incoming in op.entities.iter().filter(|entity| entity.fence.is_some()) {
        let Some(rules) = read_entity(write_batch, &UnbindRules::entity_id())? else {
            break;
        };
        let is_replaced = |entity: &Entity| {
            entity.binding().is_none() && entity.fence() < incoming.fence.as_ref()
        };
        // A repair must still be able to replace a row that cannot be read.
        let stored = read_entity(write_batch, &incoming.id).ok().flatten();
        let state = write_batch.state();
        let Some(stored) =
            stored.filter(|entity| is_replaced(entity) && state.whole().contains(op.partition))
        else {
            continue;
        };
        let replica = incarnation.begin();
        let seq = state.partition(op.partition).vector.get(replica).next();
        let dot = Dot::new(replica, seq.ok_or(StoreError::Exhausted)?);
        let now = state.clock().max(Timestamp::from_unix_ms(now_ms));
        if let Some((fence, cells)) = UnbindRules(rules).preserve(&stored, incoming, dot, now) {
            write_batch.write(&incoming.id, replica, now_ms, |_| {
                Ok::<_, StoreError>(Mutation::from(cells).under(Some(fence)))
            })??;
        }
    }
    Ok(())
}

impl QueuedWrite for PeerOperation {
    fn decide(
        &mut self,
        write_batch: &mut WriteBatch<'_>,
        incarnation: &mut Incarnation,
        now: u64,
    ) {
        let Some(op) = self.op.take() else {
            return;
        };
        // A released partition has forgotten the writes of this incarnation.
        if let Err(error) = write_batch.admit(&op) {
            self.decided = Err(error);
            return;
        }
        if overclaims(&op, write_batch, incarnation) {
            tracing::error!(
                partition = op.partition.get(),
                "a peer claims writes of this incarnation that it did not make"
            );
            if !incarnation.give_up() {
                self.decided = Err(StoreError::Overclaim);
                return;
            }
        }
        if matches!(op.claim, Claim::Transition(Transition::Release(_))) {
            incarnation.last_releaser = incarnation.replica;
        }
        let had_layout = write_batch.state().layout().is_some();
        self.decided = preserve_unbound_values(&op, write_batch, incarnation, now)
            .and_then(|()| write_batch.apply_as(op, self.announced, || incarnation.begin()));
        if !had_layout && let Err(error) = adopt_first_layout(write_batch, incarnation.store_id) {
            self.decided = Err(error);
        }
    }

    fn complete(self: Box<Self>, commit_result: CommitResult<'_>) {
        let result = match commit_result {
            Ok(()) => self.decided,
            Err(error) => Err(error()),
        };
        let _gone = self.reply.send(result);
    }
}

/// An operation from a bundle. It also reports its changes, which count only if it succeeds.
pub(crate) struct BundleOperation {
    pub(crate) operation: PeerOperation,
    pub(crate) changes: Vec<ItemChange>,
    pub(crate) reply: oneshot::Sender<Vec<ItemChange>>,
}

impl QueuedWrite for BundleOperation {
    fn decide(
        &mut self,
        write_batch: &mut WriteBatch<'_>,
        incarnation: &mut Incarnation,
        now: u64,
    ) {
        write_batch.item_changes = Some(ItemChanges {
            now_ms: now,
            list: Vec::new(),
        });
        self.operation.decide(write_batch, incarnation, now);
        if let Some(changes) = write_batch.item_changes.take() {
            self.changes = changes.list;
        }
    }

    fn complete(self: Box<Self>, commit_result: CommitResult<'_>) {
        let _gone = self.reply.send(self.changes);
        Box::new(self.operation).complete(commit_result);
    }
}
