//! Thins out and deletes old checkpoints, and raises the horizon.

use std::sync::Arc;

use grapevine_cluster::MemberList;
use grapevine_model::{
    Checkpoint, CheckpointRetention, EntityId, Horizon, Origin, remove_checkpoint,
};
use grapevine_store::{Edit, Snapshot, State, StoreError};

use super::{Checkpoints, store_error};
use crate::{CutView, PrunePlan, TombstoneRetention, checkpoint_rows::horizons};

/// The maximum number of checkpoints that one commit deletes.
const MAX_REMOVALS: usize = 256;

impl Checkpoints {
    /// Deletes the checkpoints that are no longer needed, and raises the horizon. The checkpoints
    /// of an incarnation, and the horizon, are handled only by the node for which `is_chosen`
    /// returns true.
    pub async fn tidy(&self, is_chosen: impl Fn(&str) -> bool) -> Result<(), StoreError> {
        let CutView {
            snapshot, state, ..
        } = self.positions.view();
        let members = MemberList::new(self.store.clone()).read()?.incarnations();
        let members = members.into_iter().map(Origin::from).collect();
        let (state, now_ms) = (&state, self.clock.unix_ms());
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
    pub const fn good_for_ms(&self) -> u64 {
        self.tombstone_retention.keeping.good_for_ms
    }

    /// Returns what every valid position covers.
    pub fn horizon(&self) -> Result<Arc<Horizon>, StoreError> {
        self.positions.horizon(&self.store.snapshot())
    }

    /// Returns how long to keep deletions: as long as the settings say, or shorter if they take too
    /// much space.
    pub fn keeping(&self, state: &State) -> CheckpointRetention {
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
}
