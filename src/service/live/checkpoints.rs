//! Writes checkpoints. A checkpoint tells all nodes what this node holds. So the positions that
//! this node gave to clients are valid on every node, even after this node is gone.
//!
//! Every checkpoint goes to every member, so a node writes one only if it is needed:
//!
//! - for a session token that names a moment: at once;
//! - for positions: before a client gets the first one after a pause, and then once in each period
//!   in which clients got new ones;
//! - otherwise rarely, so that the horizon rises.
//!
//! Only the origin of a moment can describe it, and it may be gone when the client comes back. So
//! it does not wait until another node asks.
//!
//! Old checkpoints are thinned out and finally deleted. The *horizon* then rises: it is what every
//! valid position covers. Deletions within the horizon may be garbage-collected.
//!
//! Invariant: only a change to user data causes a checkpoint. A checkpoint never causes another
//! one, so a cluster without client writes comes to rest.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use grapevine_cluster::MemberList;
use grapevine_crdt::{FieldCell, ReplicaId};
use grapevine_model::{
    Checkpoint, CheckpointKey, CheckpointRetention, Collection, EntityId, Horizon, Moment, Origin,
    PartitionId, Position, SessionToken, remove_checkpoint,
};
use grapevine_store::{Edit, Snapshot, State, Store, StoreError, WriteError};
use grapevine_util::clock::WallClock;
use tokio::{
    sync::{Mutex, Notify},
    time::timeout,
};

use crate::{
    activity::Activity,
    live::{
        checkpoint_rows::{PrunePlan, horizons},
        positions::Positions,
    },
};

/// A checkpoint lists an incarnation in full if its writes arrived within this time, because more
/// of them may be on the way.
const ACTIVE_FOR_MS: u64 = 10 * 60 * 1_000;
/// Without clients that need it, a checkpoint follows after this many writes, or after this part of
/// the time for which positions are valid. Deletions are remembered that much longer.
const REGULAR_AFTER_WRITES: u64 = 1_000;
const REGULAR_AFTER_DIVISOR: u64 = 10;
/// How long a read waits for the checkpoint of its position. The position is valid without it.
const MAX_CHECKPOINT_WAIT: Duration = Duration::from_millis(100);
/// The maximum number of checkpoints that one commit deletes.
const MAX_REMOVALS: usize = 256;

/// How long deletions are remembered, and how much space they may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TombstoneRetention {
    /// How long positions are valid and checkpoints are kept.
    pub keeping: CheckpointRetention,
    /// The maximum size in bytes of remembered deletions. Above this limit, the oldest are
    /// forgotten sooner.
    pub max_bytes: u64,
}

impl Default for TombstoneRetention {
    /// 30 days, 1 GiB.
    fn default() -> Self {
        Self {
            keeping: CheckpointRetention {
                good_for_ms: 30 * 24 * 60 * 60 * 1_000,
                period_ms: 10_000,
            },
            max_bytes: 1_024 * 1_024 * 1_024,
        }
    }
}

/// The last checkpoint that this node wrote.
#[derive(Debug, Default)]
struct LastCheckpoint {
    incarnation: Option<ReplicaId>,
    /// The last commit that it covers.
    changed: u64,
    /// The number of writes that it covers.
    writes: u64,
    /// When this node last tried to write a checkpoint.
    attempted_ms: u64,
    /// The id of the checkpoint. Another node deletes the checkpoint if it believes that this
    /// incarnation has ended.
    id: Option<EntityId>,
    activity: Activity,
}

/// Writes checkpoints and deletes old ones.
pub struct Checkpoints {
    store: Store,
    positions: Arc<Positions>,
    clock: Arc<dyn WallClock>,
    tombstone_retention: TombstoneRetention,
    published: Mutex<LastCheckpoint>,
    requested: Notify,
}

impl Checkpoints {
    /// The checkpoints of the node that holds `store`.
    #[must_use]
    pub fn new(
        store: Store,
        clock: Arc<dyn WallClock>,
        tombstone_retention: TombstoneRetention,
    ) -> Self {
        Self {
            positions: Arc::new(Positions::new(store.clone())),
            store,
            clock,
            tombstone_retention,
            published: Mutex::default(),
            requested: Notify::new(),
        }
    }

    /// Writes the first checkpoint of this incarnation, if there is none.
    pub async fn begin(&self) -> Result<(), StoreError> {
        let ours = self.store.replica();
        if ours.is_some() && self.positions.incarnation() == ours {
            return Ok(());
        }
        self.publish().await
    }

    /// Writes a checkpoint if user data has changed since the last one, or if this incarnation has
    /// none.
    pub async fn publish(&self) -> Result<(), StoreError> {
        self.publish_if(|_, _| true).await
    }

    /// Like [`Self::publish`], but only if a client needs the checkpoint or a regular one is due.
    /// Call it once in each period, and after [`Self::requested`].
    pub async fn publish_if_due(&self) -> Result<(), StoreError> {
        let regular_ms = self.good_for_ms() / REGULAR_AFTER_DIVISOR;
        self.publish_if(|last, snapshot| {
            self.positions.last_given() > Some(last.changed)
                || user_writes(snapshot.state()) >= last.writes + REGULAR_AFTER_WRITES
                || self.clock.unix_ms().abs_diff(last.attempted_ms) >= regular_ms
        })
        .await
    }

    async fn publish_if(
        &self,
        is_due: impl FnOnce(&LastCheckpoint, &Snapshot) -> bool,
    ) -> Result<(), StoreError> {
        let mut published = self.published.lock().await;
        let snapshot = self.store.snapshot();
        let is_ours = published.incarnation.is_some()
            && published.incarnation == self.store.replica()
            && self.positions.incarnation() == published.incarnation;
        let stored = published
            .id
            .as_ref()
            .map(|id| snapshot.entity(id))
            .transpose()?;
        let is_stored = stored
            .flatten()
            .is_some_and(|stored| Checkpoint::read(&stored).is_some());
        let has_changed = published.changed != snapshot.changed();
        if is_ours && is_stored && !(has_changed && is_due(&published, &snapshot)) {
            return Ok(());
        }
        self.write_checkpoint(&mut published, &snapshot).await
    }

    /// Writes the checkpoint of `snapshot`, whose position a client gets, unless there is a recent
    /// one. Otherwise another node would repeat all changes since an old checkpoint.
    ///
    /// The position does not count this write. So it stays valid if the checkpoint never arrives.
    async fn publish_for_position(&self, snapshot: &Snapshot) {
        let Ok(mut last) = self.published.try_lock() else {
            return;
        };
        let period_ms = self.tombstone_retention.keeping.period_ms;
        if last.incarnation != self.store.replica()
            || snapshot.changed() <= last.changed
            || self.clock.unix_ms().abs_diff(last.attempted_ms) < period_ms
        {
            return;
        }
        let written = self.write_checkpoint(&mut last, snapshot);
        if let Ok(Err(error)) = timeout(MAX_CHECKPOINT_WAIT, written).await {
            tracing::debug!(%error, "cannot write the checkpoint of a position");
        }
    }

    fn write_checkpoint<'a>(
        &'a self,
        published: &'a mut LastCheckpoint,
        snapshot: &'a Snapshot,
    ) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let now_ms = self.clock.unix_ms();
            published.attempted_ms = now_ms;
            published
                .activity
                .note(snapshot.state(), now_ms, ACTIVE_FOR_MS);
            let members = MemberList::new(self.store.clone()).read()?.incarnations();
            let is_active =
                |replica| members.contains(&replica) || published.activity.includes(replica);
            let checkpoint = Checkpoint::new(&snapshot.state().cut(), is_active);
            let stamp = CheckpointKey {
                group: snapshot.changed(),
                unix_ms: now_ms,
            };
            let replica = self.replica().await?;
            let put = move |edit: Edit<'_>| {
                // If the incarnation has ended meanwhile, the checkpoint would belong to the wrong one.
                let is_same = edit.dot.replica == replica;
                let cell = is_same.then(|| checkpoint.put(edit.dot, edit.time));
                Ok((cell.into_iter().collect(), is_same))
            };
            let id = Checkpoint::id(Origin::from(replica), stamp);
            if self.write(id.clone(), put).await? {
                published.id = Some(id);
                published.incarnation = Some(replica);
                published.changed = stamp.group;
                published.writes = user_writes(snapshot.state());
                self.positions.begin(replica, stamp.group);
            }
            Ok(())
        })
    }

    /// Returns the current snapshot and its position. Writes a checkpoint first if this incarnation
    /// has none, or no recent one.
    pub async fn now(&self) -> Result<(Arc<Snapshot>, Position), StoreError> {
        loop {
            let snapshot = self.store.snapshot();
            if let Some(position) = self.positions.at(&snapshot) {
                self.publish_for_position(&snapshot).await;
                return Ok((snapshot, position));
            }
            self.publish().await?;
        }
    }

    /// Replaces all writes in `token` that this node holds by one moment of this incarnation. A
    /// checkpoint follows soon, which tells other nodes what that moment covers.
    pub(crate) fn shorten(&self, token: &mut SessionToken) {
        let snapshot = self.store.snapshot();
        let Some(position) = self.positions.at(&snapshot) else {
            return;
        };
        let moments: Vec<Moment> = token.moments().collect();
        for moment in moments {
            if self.positions.holds(&snapshot, moment).unwrap_or(false) {
                token.forget_moment(moment.origin);
            }
        }
        token.forget(|partition| &snapshot.state().partition(partition).vector);
        token.insert_moment(position.moment);
        self.requested.notify_one();
    }

    /// Waits until a checkpoint is needed before the next regular one.
    pub async fn requested(&self) {
        self.requested.notified().await;
    }

    /// The positions that refer to these checkpoints.
    #[must_use]
    pub(crate) const fn positions(&self) -> &Arc<Positions> {
        &self.positions
    }

    /// Deletes the checkpoints that are no longer needed, and raises the horizon. The checkpoints
    /// of an incarnation, and the horizon, are handled only by the node for which `is_chosen` returns
    /// true.
    pub async fn tidy(&self, is_chosen: impl Fn(&str) -> bool) -> Result<(), StoreError> {
        let snapshot = self.store.snapshot();
        let members = MemberList::new(self.store.clone()).read()?.incarnations();
        let members = members.into_iter().map(Origin::from).collect();
        let (state, now_ms) = (snapshot.state(), self.clock.unix_ms());
        let keeping = self.keeping(state);
        if keeping != self.tombstone_retention.keeping {
            tracing::warn!(
                max_bytes = self.tombstone_retention.max_bytes,
                "deletions take more space than remember_deletions_mib allows; the oldest are forgotten, and older positions become invalid"
            );
        }
        let due = PrunePlan::due(&*snapshot, state, keeping, &members, now_ms)?;
        let is_ours = |id: &EntityId| {
            Checkpoint::read_key(id.key()).is_some_and(|(origin, _)| is_chosen(origin))
        };
        let obsolete: Vec<EntityId> = due.obsolete.into_iter().filter(is_ours).collect();
        for ids in obsolete.chunks(MAX_REMOVALS) {
            self.remove(ids.to_vec()).await?;
        }
        if let Some(horizon) = due.horizon
            && is_chosen(Horizon::KEYS[0])
        {
            self.raise(&snapshot, horizon).await?;
        }
        Ok(())
    }

    /// How long a position is valid, and how long a repeated offline edit is recognized, in
    /// milliseconds.
    #[must_use]
    pub(crate) const fn good_for_ms(&self) -> u64 {
        self.tombstone_retention.keeping.good_for_ms
    }

    /// Returns what every valid position covers.
    pub fn horizon(&self) -> Result<Arc<Horizon>, StoreError> {
        self.positions.horizon(&self.store.snapshot())
    }

    /// Returns how long to keep deletions: as long as the settings say, or shorter if they take too
    /// much space.
    pub(crate) fn keeping(&self, state: &State) -> CheckpointRetention {
        let TombstoneRetention { keeping, max_bytes } = self.tombstone_retention;
        let bytes = state
            .partitions()
            .map(|(_, partition)| partition.remembered_bytes);
        let bytes = bytes.fold(0, u64::saturating_add);
        if bytes <= max_bytes {
            return keeping;
        }
        let share = u128::from(keeping.good_for_ms) * u128::from(max_bytes) / u128::from(bytes);
        CheckpointRetention {
            good_for_ms: u64::try_from(share).unwrap_or(0),
            ..keeping
        }
    }

    async fn raise(&self, snapshot: &Snapshot, horizon: Horizon) -> Result<(), StoreError> {
        let id = Horizon::id(Origin::from(self.replica().await?));
        let put = move |edit: Edit<'_>| Ok((vec![horizon.put(edit.dot, edit.time)], ()));
        self.write(id.clone(), put).await?;
        // The new horizon includes the others. One incarnation writes both, so a node that learns
        // of the deletions has the new horizon already.
        let stored = horizons(snapshot)?.into_iter().map(|(other, _)| other);
        self.remove(stored.filter(|other| *other != id).collect())
            .await
    }

    /// Deletes checkpoints or horizons, in one commit.
    async fn remove(&self, ids: Vec<EntityId>) -> Result<(), StoreError> {
        let remove = |edit: Edit<'_>| Ok((remove_checkpoint(edit.entity, edit.dot, edit.time), ()));
        let removed = self
            .store
            .write_batch(move |batch| ids.iter().try_for_each(|id| batch.write(id, remove)));
        removed.await?.map_err(store_error)
    }

    /// Returns the replica id of this incarnation, and starts the incarnation if it has not written
    /// yet.
    async fn replica(&self) -> Result<ReplicaId, StoreError> {
        let id = EntityId::new(Collection::Checkpoints, "?").expect("a key of one byte is valid");
        self.write(id, |edit| Ok((Vec::new(), edit.dot.replica)))
            .await
    }

    async fn write<T: Send + 'static>(
        &self,
        id: EntityId,
        edit: impl FnOnce(Edit<'_>) -> Result<(Vec<FieldCell>, T), Infallible> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.store.write(id, edit).await.map_err(store_error)
    }
}

fn store_error(error: WriteError<Infallible>) -> StoreError {
    match error {
        WriteError::Rejected(never) => match never {},
        WriteError::Store(error) => error,
    }
}

/// Counts the writes to user data that `state` holds.
fn user_writes(state: &State) -> u64 {
    let vectors = PartitionId::user_partitions().map(|id| &state.partition(id).vector);
    let seqs = vectors.flat_map(|vector| vector.iter().map(|(_, seq)| seq.get()));
    seqs.fold(0, u64::saturating_add)
}

impl std::fmt::Debug for Checkpoints {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Checkpoints").finish_non_exhaustive()
    }
}
