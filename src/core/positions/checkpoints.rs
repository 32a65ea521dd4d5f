//! Writes checkpoints. A checkpoint tells all nodes what this node holds. So the positions that
//! this node gave to clients are valid on every node, even after this node is gone.
//!
//! Every checkpoint goes to every member, so a node writes one only if it is needed:
//!
//! - for a session token that names a moment: before the client gets it (invariant 36);
//! - for positions: before a client gets the first one after a pause, and then once in each period
//!   in which clients got new ones. With many leaves, both times are longer (`spacing`);
//! - otherwise rarely, so that the horizon rises.
//!
//! Only the origin of a moment knows its cut, and that node may be gone when the client comes back.
//! So a node writes its checkpoints in advance, and not when another node needs them.
//!
//! Old checkpoints are thinned out and finally deleted. The *horizon* then rises: it is what every
//! valid position covers. Deletions within the horizon may be garbage-collected.
//!
//! With a layout, a checkpoint records the known cut.
//!
//! Invariant: only a change to user data causes a checkpoint, and rarely a client that gets a
//! position. A checkpoint never causes another one, so a cluster without clients comes to rest.

mod preimages;
mod pruning;
mod spacing;
mod tokens;

use std::{
    cmp::Ordering,
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, OnceLock, Weak, atomic::AtomicU64},
    time::Duration,
};

use futures_util::future::BoxFuture;
use grapevine_cluster::{MemberList, driver::Driver};
use grapevine_crdt::raw::{FieldCell, ReplicaId, VersionVector};
use grapevine_model::{
    Checkpoint, CheckpointKey, Collection, Cut, EntityId, Moment, Origin, PartitionId,
    PartitionSet, Position,
};
use grapevine_store::{Edit, Snapshot, State, Store, StoreError, WriteError, WriteMode};
use grapevine_util::clock::WallClock;
use tokio::{
    sync::{Mutex, Notify, watch},
    time::timeout,
};

use self::spacing::Spacing;
use crate::{Activity, CutView, Positions, TombstoneRetention};

/// A checkpoint lists an incarnation in full if its writes arrived within this time, because more
/// of them may be on the way.
const ACTIVE_FOR_MS: u64 = 10 * 60 * 1_000;
/// If no client needs a checkpoint, one is still due after this many writes.
const REGULAR_AFTER_WRITES: u64 = 1_000;
/// A checkpoint is also due after the TTL of positions divided by this number: 3 days for a TTL of
/// 30 days. Deletions can be retained that much longer than the TTL.
const REGULAR_AFTER_DIVISOR: u64 = 10;
/// With a layout, the known cut is refreshed at least this often, so that the horizon rises.
const MAX_REFRESH_PERIOD_MS: u64 = 60 * 60 * 1_000;
/// Maximum time for which a checkpoint waits for a refresh of the known cut. After that, it records
/// the older vectors, which is also correct.
const MAX_REFRESH_WAIT: Duration = Duration::from_secs(1);
/// How long a read waits for the checkpoint of its position. The position is valid without it.
const MAX_CHECKPOINT_WAIT: Duration = Duration::from_millis(100);
/// The maximum number of entities that one commit writes or deletes.
const WRITES_PER_COMMIT: usize = 256;

/// Asks the replicas for their vectors, and adds them to the known cut.
pub trait CutRefresher: Send + Sync {
    /// Returns true if the node is shutting down, and calls no replica any more.
    fn is_closing(&self) -> bool;

    /// Refreshes all partitions of user data. Returns true if that succeeded for each of them.
    fn refresh_all(&self) -> BoxFuture<'_, bool>;
}

/// The last checkpoint that this node wrote.
#[derive(Debug, Default)]
struct LastCheckpoint {
    incarnation: Option<ReplicaId>,
    /// The [`CutView::number`] of its cut.
    cut_number: u64,
    /// The number of writes that it covers.
    writes: u64,
    /// When this node last tried to write a checkpoint.
    attempted_ms: u64,
    /// The id of the checkpoint. Another node deletes the checkpoint if it believes that this
    /// incarnation has ended.
    id: Option<EntityId>,
    /// The newest moment that session tokens name, with its state.
    token_moment: Option<(Moment, State)>,
    /// Its hashes, sorted. They need no further preimages.
    hashes: Vec<u64>,
    activity: Activity,
    spacing: Spacing,
    /// The time of the last refresh of the known cut for a checkpoint.
    refreshed_ms: u64,
    /// The result of `member_list_changes` before the last refresh that reached every partition. A
    /// different result now means that the member list has changed since.
    refreshed_changes: Option<u64>,
}

impl LastCheckpoint {
    /// Returns true if the cut has the last writes of all incarnations that have left the member
    /// list. With a layout, this needs a refresh after each change of that list.
    ///
    /// A checkpoint stores only a hash of the writes of such an incarnation. If the cut lacked some
    /// of them, no other node would compute the same hash.
    fn knows_ended_incarnations(&self, snapshot: &Snapshot, view: &CutView) -> bool {
        !view.is_sharded() || self.refreshed_changes == Some(member_list_changes(snapshot))
    }
}

fn member_list_changes(snapshot: &Snapshot) -> u64 {
    snapshot
        .state()
        .partition(PartitionId::member_list())
        .change_count
}

/// Writes checkpoints and deletes old ones.
pub struct Checkpoints {
    store: Store,
    positions: Arc<Positions>,
    clock: Arc<dyn WallClock>,
    tombstone_retention: TombstoneRetention,
    /// See [`Self::set_shared_bytes`].
    shared_bytes: AtomicU64,
    last_checkpoint: Mutex<LastCheckpoint>,
    /// Set if the last pruning found no work: its input, and the time until which pruning is
    /// skipped for the same input.
    idle: Mutex<Option<([u64; 3], u64)>>,
    /// See [`Self::held_cut`].
    held_cut: watch::Sender<Option<Arc<Cut>>>,
    /// The causally stable writes of each partition.
    stable: OnceLock<watch::Receiver<BTreeMap<PartitionId, VersionVector>>>,
    new_token_moment: Notify,
    refresher: OnceLock<Weak<dyn CutRefresher>>,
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
            shared_bytes: AtomicU64::new(u64::MAX),
            last_checkpoint: Mutex::default(),
            idle: Mutex::default(),
            held_cut: watch::Sender::default(),
            stable: OnceLock::new(),
            new_token_moment: Notify::new(),
            refresher: OnceLock::new(),
        }
    }

    /// Makes the checkpoints record the known cut once `driver` announces a layout, and tells them
    /// which writes are stable.
    pub fn set_driver(&self, driver: &Driver) {
        self.positions.known().set_driver(driver);
        self.stable.get_or_init(|| driver.gc.stable());
    }

    /// Lets checkpoints refresh the known cut before they record it. Later calls change nothing.
    pub fn set_refresher(&self, refresher: Weak<dyn CutRefresher>) {
        self.refresher.get_or_init(|| refresher);
    }

    /// With a layout, returns the number of partitions that this node has not heard of yet.
    #[must_use]
    pub fn unreported_partitions(&self) -> usize {
        if self.store.snapshot().state().layout().is_some() {
            self.positions.known().unreported().len()
        } else {
            0
        }
    }

    /// Returns true if a client has a moment that no checkpoint covers yet.
    pub async fn is_awaited(&self) -> bool {
        let last = self.last_checkpoint.lock().await;
        self.positions.newest_moment_number() > Some(last.cut_number)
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
    pub fn publish(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.publish_if(|_, _| true))
    }

    /// Like [`Self::publish`], but only if a client needs the checkpoint or a regular one is due.
    /// Call it once in each period.
    pub async fn publish_if_due(&self) -> Result<(), StoreError> {
        let view = self.positions.view();
        let known = self.positions.known();
        let mut regular_ms = self.position_ttl_ms() / REGULAR_AFTER_DIVISOR;
        if view.is_sharded() {
            // The known cut may lack the writes that went through other nodes. So the count of
            // writes may never make a checkpoint due, and a timer refreshes the cut.
            regular_ms =
                self.effective_retention(&view.state).position_ttl_ms / REGULAR_AFTER_DIVISOR;
            let mut last = self.last_checkpoint.lock().await;
            let age_ms = self.clock.unix_ms().abs_diff(last.refreshed_ms);
            if age_ms >= regular_ms.min(MAX_REFRESH_PERIOD_MS) {
                self.refresh_known_cut(&mut last).await;
            }
        }
        // Every member sends its checkpoints to every other, but with a layout a write goes only to
        // its replicas. So the threshold grows with the square of the number of members.
        let regular_writes = REGULAR_AFTER_WRITES * known.members().pow(2);
        let period_ms = self.tombstone_retention.checkpoints.period_ms;
        self.publish_if(|last, view| {
            let age_ms = self.clock.unix_ms().abs_diff(last.attempted_ms);
            // The caller pauses for one period itself.
            let has_paused = age_ms >= last.spacing.scale(period_ms) - period_ms;
            (has_paused && self.positions.newest_moment_number() > Some(last.cut_number))
                || user_writes(&view.state) >= last.writes + last.spacing.scale(regular_writes)
                || age_ms >= regular_ms
        })
        .await
    }

    async fn publish_if(
        &self,
        is_due: impl FnOnce(&LastCheckpoint, &CutView) -> bool,
    ) -> Result<(), StoreError> {
        let mut last = self.last_checkpoint.lock().await;
        self.publish_locked(&mut last, is_due).await.map(drop)
    }

    /// Returns the current view. It has a checkpoint, unless none was due.
    async fn publish_locked(
        &self,
        last: &mut LastCheckpoint,
        is_due: impl FnOnce(&LastCheckpoint, &CutView) -> bool,
    ) -> Result<CutView, StoreError> {
        let mut view = self.positions.view();
        let is_ours = last.incarnation.is_some()
            && last.incarnation == self.store.replica()
            && self.positions.incarnation() == last.incarnation;
        let stored = last
            .id
            .as_ref()
            .map(|id| view.snapshot.entity(id))
            .transpose()?;
        let is_stored = stored
            .flatten()
            .is_some_and(|stored| Checkpoint::read(&stored).is_some());
        let has_changed = last.cut_number != view.number;
        if is_ours && is_stored && !(has_changed && is_due(last, &view)) {
            return Ok(view);
        }
        if !last.knows_ended_incarnations(&view.snapshot, &view) {
            self.refresh_known_cut(last).await;
            view = self.positions.view();
        }
        self.write_checkpoint(last, &view).await?;
        Ok(view)
    }

    async fn refresh_known_cut(&self, last: &mut LastCheckpoint) {
        let refresher = self.refresher.get().and_then(Weak::upgrade);
        let Some(refresher) = refresher.filter(|refresher| !refresher.is_closing()) else {
            return;
        };
        let change_count = member_list_changes(&self.store.snapshot());
        last.refreshed_ms = self.clock.unix_ms();
        if timeout(MAX_REFRESH_WAIT, refresher.refresh_all()).await == Ok(true) {
            last.refreshed_changes = Some(change_count);
        }
    }

    /// Resets the known vectors of `partitions` to those of their replicas, after no reachable
    /// replica had all known writes.
    ///
    /// The known cut must not fall within an incarnation (invariant 23), so this begins a new one.
    /// Does nothing if the store cannot begin one yet.
    pub async fn lower_known_cut(&self, partitions: PartitionSet) -> Result<(), StoreError> {
        // The new incarnation creates no position before its first checkpoint. This lock delays
        // that checkpoint until the cut is lowered.
        let mut last = self.last_checkpoint.lock().await;
        if let Some(ending) = self.positions.incarnation() {
            if self.replica().await? == ending {
                self.store.begin_new_incarnation();
            }
            if self.replica().await? == ending {
                return Ok(());
            }
        }
        tracing::warn!(
            ?partitions,
            "no reachable replica has all writes that this node has seen; clients continue without them"
        );
        self.positions.end();
        self.positions.known().lower(partitions);
        self.write_checkpoint(&mut last, &self.positions.view())
            .await
    }

    /// Writes the checkpoint of `view`, whose position a client gets, unless there is a recent
    /// one. Otherwise another node would repeat all changes since an old checkpoint.
    ///
    /// The position was created before this checkpoint, so other nodes do not wait for the
    /// checkpoint. The position stays valid if it never arrives.
    async fn publish_for_position(&self, view: &CutView) {
        let Ok(mut last) = self.last_checkpoint.try_lock() else {
            return;
        };
        let retention = self.tombstone_retention.checkpoints;
        let age_ms = self.clock.unix_ms().abs_diff(last.attempted_ms);
        let is_due = match view.number.cmp(&last.cut_number) {
            Ordering::Greater => age_ms >= last.spacing.scale(retention.period_ms),
            // Once this incarnation has ended, its positions expire with its last checkpoint.
            Ordering::Equal => age_ms >= retention.max_age_ms(),
            Ordering::Less => false,
        };
        if last.incarnation != self.store.replica() || !is_due {
            return;
        }
        let written = self.write_checkpoint(&mut last, view);
        if let Ok(Err(error)) = timeout(MAX_CHECKPOINT_WAIT, written).await {
            tracing::debug!(%error, "cannot write the checkpoint of a position");
        }
    }

    fn write_checkpoint<'a>(
        &'a self,
        last: &'a mut LastCheckpoint,
        view: &'a CutView,
    ) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let now_ms = self.clock.unix_ms();
            last.attempted_ms = now_ms;
            last.activity.record(&view.state, now_ms, ACTIVE_FOR_MS);
            let member_list = MemberList::new(self.store.clone()).read()?;
            let store_id = self.store.identity().store_id;
            let leaves = || member_list.members.values().filter(|member| member.is_leaf);
            // The checkpoints of a scoped leaf go to no other node.
            if !self.store.identity().is_scoped() {
                last.spacing = Spacing {
                    leaves: leaves().count() as u64,
                    is_leaf: leaves().any(|leaf| leaf.store_id == store_id),
                };
            }
            let members = member_list.incarnations();
            let can_hash = last.knows_ended_incarnations(&self.store.snapshot(), view);
            let is_active = |replica| {
                !can_hash || members.contains(&replica) || last.activity.includes(replica)
            };
            let checkpoint =
                Checkpoint::new(&self.positions.reader().writes(&view.state), is_active);
            let stamp = CheckpointKey {
                commit: view.number,
                // Confirmed time can be behind. The deletions in the cut must not look older.
                unix_ms: now_ms.max(view.snapshot.state().clock().unix_ms()),
            };
            let replica = self.replica().await?;
            self.write_preimages(last, view, &checkpoint, replica)
                .await?;
            let put = move |edit: Edit<'_>| {
                // If the incarnation has ended meanwhile, the checkpoint would belong to the wrong
                // one.
                let is_same = edit.dot.replica == replica;
                let cell = is_same.then(|| checkpoint.put(edit.dot, edit.time));
                Ok((cell.into_iter().collect(), is_same))
            };
            let id = Checkpoint::id(Origin::from(replica), stamp);
            if self.write(id.clone(), put).await? {
                last.id = Some(id);
                last.incarnation = Some(replica);
                last.cut_number = stamp.commit;
                last.writes = user_writes(&view.state);
                self.positions.begin(replica, view);
            }
            Ok(())
        })
    }

    /// Returns the current cut and its position. Writes a checkpoint first if this incarnation has
    /// none, or no recent one.
    pub async fn now(&self) -> Result<(CutView, Position), StoreError> {
        loop {
            let view = self.positions.view();
            if let Some(position) = self.positions.at(&view) {
                self.publish_for_position(&view).await;
                return Ok((view, position));
            }
            self.publish().await?;
        }
    }

    /// The positions that refer to these checkpoints.
    #[must_use]
    pub const fn positions(&self) -> &Arc<Positions> {
        &self.positions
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
        self.store
            .write(WriteMode::Background, id, edit)
            .await
            .map_err(store_error)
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
    vectors
        .map(VersionVector::writes)
        .fold(0, u64::saturating_add)
}

impl std::fmt::Debug for Checkpoints {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Checkpoints").finish_non_exhaustive()
    }
}
