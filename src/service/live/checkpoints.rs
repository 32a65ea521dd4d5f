//! Writes checkpoints. A checkpoint tells all nodes what this node holds. So the positions that
//! this node gave to clients are valid on every node, even after this node is gone.
//!
//! Old checkpoints are thinned out and finally deleted. The *horizon* then rises: it is what every
//! valid position covers. Deletions within the horizon may be garbage-collected.
//!
//! Invariant: only a change to user data causes a checkpoint. A checkpoint never causes another
//! one, so a cluster without client writes comes to rest.

use std::{convert::Infallible, sync::Arc};

use grapevine_cluster::MemberList;
use grapevine_crdt::{FieldCell, ReplicaId};
use grapevine_model::{
    Checkpoint, CheckpointKey, CheckpointRetention, Collection, EntityId, Horizon, Moment, Origin,
    Position, SessionToken, remove_checkpoint,
};
use grapevine_store::{Edit, Snapshot, State, Store, StoreError, WriteError};
use grapevine_util::clock::WallClock;
use tokio::sync::{Mutex, Notify};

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
    /// Seven days, 1 GiB.
    fn default() -> Self {
        Self {
            keeping: CheckpointRetention {
                good_for_ms: 7 * 24 * 60 * 60 * 1_000,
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
        if is_ours && is_stored && published.changed == snapshot.changed() {
            return Ok(());
        }
        let now_ms = self.clock.unix_ms();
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
            self.positions.begin(replica, stamp.group);
        }
        Ok(())
    }

    /// Returns the current snapshot and its position. Writes a checkpoint first if this incarnation
    /// has none.
    pub async fn now(&self) -> Result<(Arc<Snapshot>, Position), StoreError> {
        loop {
            let snapshot = self.store.snapshot();
            if let Some(position) = self.positions.at(&snapshot) {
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

    /// Deletes the checkpoints that are no longer needed, and raises the horizon. Each key is
    /// handled only by the node for which `is_chosen` returns true.
    pub async fn tidy(&self, is_chosen: impl Fn(&str) -> bool) -> Result<(), StoreError> {
        let snapshot = self.store.snapshot();
        let members = MemberList::new(self.store.clone()).read()?.incarnations();
        let members = members.into_iter().map(Origin::from).collect();
        let (state, now_ms) = (snapshot.state(), self.clock.unix_ms());
        let due = PrunePlan::due(&*snapshot, state, self.keeping(state), &members, now_ms)?;
        for id in due.obsolete {
            if is_chosen(id.key()) {
                self.remove(id).await?;
            }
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
    fn keeping(&self, state: &State) -> CheckpointRetention {
        let TombstoneRetention { keeping, max_bytes } = self.tombstone_retention;
        let bytes = state
            .partitions()
            .map(|(_, partition)| partition.remembered_bytes);
        let bytes = bytes.fold(0, u64::saturating_add);
        if bytes <= max_bytes {
            return keeping;
        }
        let share = u128::from(keeping.good_for_ms) * u128::from(max_bytes) / u128::from(bytes);
        tracing::warn!(
            bytes,
            max_bytes,
            "deletions take more space than remember_deletions_mib allows; the oldest are forgotten, and older positions become invalid"
        );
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
        for (other, _) in horizons(snapshot)? {
            if other != id {
                self.remove(other).await?;
            }
        }
        Ok(())
    }

    async fn remove(&self, id: EntityId) -> Result<(), StoreError> {
        let remove = |edit: Edit<'_>| {
            let cells = remove_checkpoint(edit.entity, edit.dot, edit.time);
            Ok((cells, ()))
        };
        self.write(id, remove).await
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
            .write(id, edit)
            .await
            .map_err(|error| match error {
                WriteError::Rejected(never) => match never {},
                WriteError::Store(error) => error,
            })
    }
}

impl std::fmt::Debug for Checkpoints {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Checkpoints").finish_non_exhaustive()
    }
}
