//! Thins out and deletes old checkpoints, and raises the horizon.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use grapevine_cluster::MemberList;
use grapevine_model::{
    Checkpoint, CheckpointRetention, EntityId, Horizon, LeafId, Origin, remove_checkpoint,
};
use grapevine_store::{Edit, Snapshot, State, StoreError, WriteMode, run_blocking};

use super::{Checkpoints, WRITES_PER_COMMIT, store_error};
use crate::{CutView, PrunePlan, TombstoneRetention, checkpoint_rows::stored_ids};

impl Checkpoints {
    /// Deletes the checkpoints that are no longer needed, and raises the horizon. The checkpoints
    /// of an incarnation, and the horizon, are handled only by the node for which `is_chosen`
    /// returns true.
    pub async fn prune(&self, is_chosen: impl Fn(&str) -> bool) -> Result<(), StoreError> {
        let CutView {
            snapshot,
            state,
            number,
            ..
        } = self.positions.view();
        let retention = self.effective_retention(&state);
        let version = [snapshot.commit_number(), number, retention.position_ttl_ms];
        let now_ms = self.clock.unix_ms();
        let mut idle = self.idle.lock().await;
        if idle.is_some_and(|(idle_version, until_ms)| idle_version == version && now_ms < until_ms)
        {
            return Ok(());
        }
        // A scoped leaf shares its checkpoints with no other node.
        let is_scoped = self.store.identity().is_scoped();
        let is_chosen = |key: &str| is_scoped || is_chosen(key);
        let mut members = MemberList::new(self.store.clone()).read()?.incarnations();
        members.retain(|id| {
            Some(*id) == self.store.replica() || !(is_scoped || LeafId::is_scoped(*id))
        });
        let members: BTreeSet<_> = members.into_iter().map(Origin::from).collect();
        if retention != self.tombstone_retention.checkpoints {
            tracing::warn!(
                max_bytes = self.tombstone_retention.max_bytes,
                "deletions take more space than remember_deletions_mib allows; the oldest are forgotten, and older positions become invalid"
            );
        }
        let positions = Arc::clone(&self.positions);
        let rows = Arc::clone(&snapshot);
        let task = run_blocking(move || {
            let before = positions.horizon(&rows)?;
            let ours = positions.reader().writes(&state).clone();
            let plan = PrunePlan::new(&*rows, (&ours, &before), retention, &members, now_ms)?;
            Ok((plan, before))
        });
        let (plan, before) = task.await.unwrap_or(Err(StoreError::Closed))?;
        let has_work = !plan.obsolete.is_empty() || plan.horizon.is_some();
        *idle = (!has_work).then_some((version, plan.next_ms.unwrap_or(u64::MAX)));
        let is_ours = |id: &EntityId| {
            // The node that raises the horizon also deletes the preimages.
            let origin = Checkpoint::read_key(id.key()).map(|(origin, _)| origin);
            is_chosen(origin.unwrap_or(Horizon::KEYS[0]))
        };
        let obsolete: Vec<EntityId> = plan.obsolete.into_iter().filter(is_ours).collect();
        for ids in obsolete.chunks(WRITES_PER_COMMIT) {
            self.remove(ids.to_vec()).await?;
        }
        if let Some(horizon) = plan.horizon
            && is_chosen(Horizon::KEYS[0])
        {
            self.raise(&snapshot, &before, &horizon).await?;
        }
        Ok(())
    }

    /// How long a position is valid, and how long a repeated offline edit is recognized, in
    /// milliseconds.
    #[must_use]
    pub const fn position_ttl_ms(&self) -> u64 {
        self.tombstone_retention.checkpoints.position_ttl_ms
    }

    /// Returns what every valid position covers.
    pub fn horizon(&self) -> Result<Arc<Horizon>, StoreError> {
        self.positions.horizon(&self.store.snapshot())
    }

    /// Sets the size of the deletions that count for the limit of space. Those of users have their
    /// own limits. Before the first call, all deletions count.
    pub fn set_shared_bytes(&self, bytes: u64) {
        self.shared_bytes.store(bytes, Relaxed);
    }

    /// Returns how long to keep deletions: as long as the settings say, or shorter if they take too
    /// much space.
    pub fn effective_retention(&self, state: &State) -> CheckpointRetention {
        let TombstoneRetention {
            checkpoints: retention,
            max_bytes,
        } = self.tombstone_retention;
        let bytes = state
            .remembered_bytes()
            .min(self.shared_bytes.load(Relaxed));
        if bytes <= max_bytes {
            return retention;
        }
        let share =
            u128::from(retention.position_ttl_ms) * u128::from(max_bytes) / u128::from(bytes);
        CheckpointRetention {
            position_ttl_ms: u64::try_from(share).unwrap_or(0),
            ..retention
        }
    }

    /// Stores the new `horizon`. It has one part for each incarnation, and only the parts that
    /// differ from `before` are written. Their older copies in `snapshot` are deleted, so `before`
    /// must include these.
    async fn raise(
        &self,
        snapshot: &Snapshot,
        before: &Horizon,
        horizon: &Horizon,
    ) -> Result<(), StoreError> {
        let ours = self.replica().await?;
        let raised = Vec::from_iter(horizon.cut.differing_replicas(&before.cut));
        for replicas in raised.chunks(WRITES_PER_COMMIT) {
            let mut parts = Vec::new();
            let mut replaced = Vec::new();
            for replica in replicas {
                let [from, to] = Horizon::keys_of(*replica);
                let id = Horizon::id(*replica, ours);
                replaced.extend(
                    stored_ids(snapshot, &from, &to)?
                        .into_iter()
                        .filter(|other| *other != id),
                );
                parts.push((id, horizon.part(*replica)));
            }
            let written = self.store.write_batch(WriteMode::Background, move |batch| {
                parts.iter().try_for_each(|(id, part)| {
                    batch.write(id, |edit| Ok((vec![part.put(edit.dot, edit.time)], ())))
                })
            });
            written.await?.map_err(store_error)?;
            // The new parts are written before the old ones are deleted, by the same incarnation.
            // So a node that has received the deletions also has the new parts.
            self.remove(replaced).await?;
        }
        Ok(())
    }

    /// Deletes checkpoints or horizons, in one commit.
    async fn remove(&self, ids: Vec<EntityId>) -> Result<(), StoreError> {
        let remove = |edit: Edit<'_>| Ok((remove_checkpoint(edit.entity, edit.dot, edit.time), ()));
        let removed = self.store.write_batch(WriteMode::Background, move |batch| {
            ids.iter().try_for_each(|id| batch.write(id, remove))
        });
        removed.await?.map_err(store_error)
    }
}
