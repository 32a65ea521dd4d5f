//! Thins out and deletes old checkpoints, and raises the horizon.
//!
//! The horizon never passes what a member lacks, and it stands still while a member is absent. So
//! the deletions that a late edit can meet are still there when it arrives (invariant 46).
//!
//! A leaf with a scope shares no checkpoints. So in a cluster with such leaves, the horizon rises
//! only over causally stable writes.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use grapevine_cluster::{Absence, MemberList, MemberListError, MemberListSnapshot};
use grapevine_model::{
    Checkpoint, CheckpointRetention, Cut, EntityId, Horizon, LeafId, Origin, PartitionId,
    remove_checkpoint,
};
use grapevine_store::{Edit, Snapshot, State, StoreError, WriteMode, run_blocking};

use super::{Checkpoints, WRITES_PER_COMMIT, store_error};
use crate::{CutView, PrunePlan, TombstoneRetention, checkpoint_rows::stored_ids};

impl Checkpoints {
    /// Deletes the checkpoints that are no longer needed, and raises the horizon. The checkpoints
    /// of an incarnation, and the horizon, are handled only by the node for which `is_chosen`
    /// returns true.
    pub async fn prune(&self, is_chosen: impl Fn(&str) -> bool) -> Result<(), StoreError> {
        let view = self.positions.view();
        let retention = self.effective_retention(&view.state);
        let commit = view.snapshot.commit_number();
        let version = [commit, view.number, retention.position_ttl_ms];
        let now_ms = self.clock.unix_ms();
        let mut idle = self.idle.lock().await;
        if idle.is_some_and(|(idle_version, until_ms)| idle_version == version && now_ms < until_ms)
        {
            return Ok(());
        }
        // A scoped leaf shares its checkpoints with no other node.
        let is_chosen = |key: &str| self.store.identity().is_scoped() || is_chosen(key);
        if retention != self.tombstone_retention.checkpoints {
            tracing::warn!(
                max_bytes = self.tombstone_retention.max_bytes,
                "deletions take more space than remember_deletions_mib allows; the oldest are forgotten, and older positions become invalid"
            );
        }
        let list = MemberList::new(self.store.clone()).read()?;
        let (plan, before) = self.plan(&view, &list).await?;
        let has_work = !plan.obsolete.is_empty() || plan.horizon.is_some();
        *idle = (!has_work).then_some((version, plan.next_ms.unwrap_or(u64::MAX)));
        self.held_cut
            .send_replace(plan.held.map(|held| Arc::new(held.due.cut)));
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
            && self.scoped_leaves_have(&horizon.cut, &view.state, &list)
        {
            self.raise(&view.snapshot, &before, &horizon).await?;
            self.remove(Vec::from_iter(plan.basis)).await?;
        }
        Ok(())
    }

    /// While the horizon stands still for absent members, returns the cut that it would have
    /// without them, as of the last pruning.
    #[must_use]
    pub fn held_cut(&self) -> Option<Arc<Cut>> {
        self.held_cut.borrow().clone()
    }

    /// Frees some of the space that the hold takes. It raises the horizon as far as that harms no
    /// absent member. If the horizon is there already, it ends the hold of the member that left
    /// first.
    pub async fn relieve_hold(&self) -> Result<(), StoreError> {
        let mut idle = self.idle.lock().await;
        // The next pruning finds out what is still held.
        *idle = None;
        self.held_cut.send_replace(None);
        let view = self.positions.view();
        let member_list = MemberList::new(self.store.clone());
        let list = member_list.read()?;
        let (plan, before) = self.plan(&view, &list).await?;
        let Some((held, (_, first))) = plan.held.zip(member_list.holds(&list.absent).pop_first())
        else {
            return Ok(());
        };
        if let Some(horizon) = held.harmless
            && self.scoped_leaves_have(&horizon.cut, &view.state, &list)
        {
            return self.raise(&view.snapshot, &before, &horizon).await;
        }
        let absence = Absence {
            is_held: false,
            ..list.absent[&first].clone()
        };
        tracing::warn!(
            name = absence.member.name,
            "the deletions that stay for an absent member take too much space; its hold ends"
        );
        match member_list.set_absence(first, &absence).await {
            Err(MemberListError::Store(error)) => Err(error),
            Err(_) => Err(StoreError::Closed),
            Ok(()) => Ok(()),
        }
    }

    /// Returns what to do now, and the horizon before that.
    async fn plan(
        &self,
        view: &CutView,
        list: &MemberListSnapshot,
    ) -> Result<(PrunePlan, Arc<Horizon>), StoreError> {
        let is_scoped = self.store.identity().is_scoped();
        let mut members = list.incarnations();
        members.retain(|id| {
            Some(*id) == self.store.replica() || !(is_scoped || LeafId::is_scoped(*id))
        });
        let members: BTreeSet<_> = members.into_iter().map(Origin::from).collect();
        // A scoped leaf has a horizon of its own, and no member rejoins from it.
        let holds = MemberList::new(self.store.clone())
            .holds(&list.absent)
            .into_iter();
        let holds: BTreeSet<u64> = holds.filter(|_| !is_scoped).map(|(ms, _)| ms).collect();
        let retention = self.effective_retention(&view.state);
        let now_ms = self.clock.unix_ms();
        let positions = Arc::clone(&self.positions);
        let rows = Arc::clone(&view.snapshot);
        let state = view.state.clone();
        let task = run_blocking(move || {
            let before = positions.horizon(&rows)?;
            let ours = positions.reader().writes(&state).clone();
            let writes = (&ours, &*before);
            let plan = PrunePlan::new(&*rows, writes, retention, &members, &holds, now_ms)?;
            Ok((plan, before))
        });
        task.await.unwrap_or(Err(StoreError::Closed))
    }

    /// Returns true if the scoped leaves have the deletions in `cut` that concern them. Their
    /// checkpoints reach no hub, so only stability can show that.
    fn scoped_leaves_have(&self, cut: &Cut, state: &State, list: &MemberListSnapshot) -> bool {
        let has_scoped_leaves = list.incarnations().into_iter().any(LeafId::is_scoped)
            && !self.store.identity().is_scoped();
        let Some(stable) = self.stable.get().filter(|_| has_scoped_leaves) else {
            return true;
        };
        let stable = stable.borrow();
        PartitionId::user_partitions().all(|id| {
            state.partition(id).remembered == 0
                || (stable.get(&id)).is_some_and(|stable| stable.includes(cut.vector(id)))
        })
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
