//! The layout that this node follows, and which partitions it has.
//!
//! A *transition* is an operation of the store that changes the presence of a partition, for
//! example from absent to bootstrapping.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::Timestamp;
use grapevine_model::{
    Claim, Inventory, LayoutId, Op, PartitionId, PartitionSet, StoredLayout, Transition,
};
use uuid::Uuid;

use crate::{
    ShardStatus,
    engine::{Now, apply_queue::Purpose, step::Step},
};

/// No bootstrap or purge begins for this long after the store refused one, in milliseconds.
const MOVE_RETRY_MS: u64 = 5_000;

/// This node's side of the layout.
#[derive(Debug, Default)]
pub(crate) struct Shards {
    layout: Option<Arc<StoredLayout>>,
    /// The partitions of each store that owns any.
    owned: BTreeMap<Uuid, PartitionSet>,
    inventory: Inventory,
    /// True if the store had no layout at the last step.
    was_unsharded: bool,
    /// True if a move may be able to go on.
    is_due: bool,
    /// Counts the changes of the statuses and of the peers.
    version: u64,
    /// The partitions with a transition that waits for the store.
    committing: PartitionSet,
    /// No bootstrap or purge begins before this time.
    retry_ms: u64,
    /// The partitions with a running release. This node takes no data of them.
    releasing: PartitionSet,
}

impl Shards {
    pub(crate) const fn layout(&self) -> Option<&Arc<StoredLayout>> {
        self.layout.as_ref()
    }

    pub(crate) const fn owned(&self) -> &BTreeMap<Uuid, PartitionSet> {
        &self.owned
    }

    pub(crate) const fn inventory(&self) -> Inventory {
        self.inventory
    }

    pub(crate) const fn releasing(&self) -> PartitionSet {
        self.releasing
    }

    pub(crate) const fn committing(&self) -> PartitionSet {
        self.committing
    }

    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    pub(crate) const fn was_unsharded(&self) -> bool {
        self.was_unsharded
    }

    /// Returns true during the pause of [`Self::delay_moves`].
    pub(super) const fn is_delayed(&self, now: Now) -> bool {
        now.monotonic_ms < self.retry_ms
    }

    pub(crate) fn layout_id(&self) -> Option<LayoutId> {
        self.layout.as_ref().map(|stored| stored.id)
    }

    /// Returns the status of this node; `None` without a layout.
    pub(crate) fn status(&self) -> Option<ShardStatus> {
        let layout = self.layout_id()?;
        Some(ShardStatus::new(layout, self.inventory, self.releasing))
    }

    /// Returns true if a layout decides which nodes have the partition.
    pub(crate) const fn is_sharded(&self, partition: PartitionId) -> bool {
        self.layout.is_some() && PartitionSet::USER.contains(partition)
    }

    pub(crate) fn owned_by(&self, store: Uuid) -> PartitionSet {
        self.owned.get(&store).copied().unwrap_or_default()
    }

    pub(crate) const fn is_bootstrapping(&self, partition: PartitionId) -> bool {
        self.inventory.bootstrapping.contains(partition)
    }

    /// Lets the moves go on at the end of this step.
    pub(crate) const fn wake(&mut self) {
        self.is_due = true;
    }

    pub(crate) const fn record_change(&mut self) {
        self.version += 1;
        self.is_due = true;
    }

    /// Returns true if a move may be able to go on since the last call.
    pub(super) fn take_due(&mut self) -> bool {
        std::mem::take(&mut self.is_due)
    }

    pub(super) fn set_layout(&mut self, stored: Option<Arc<StoredLayout>>) {
        self.owned.clear();
        for partition in PartitionSet::USER.iter() {
            for owner in stored
                .iter()
                .flat_map(|stored| stored.layout.owners(partition))
            {
                self.owned.entry(owner.store).or_default().insert(partition);
            }
        }
        self.layout = stored;
        self.record_change();
    }

    /// Records for the next step whether this one has a layout.
    pub(crate) const fn remember_layout(&mut self) {
        self.was_unsharded = self.layout.is_none();
    }

    pub(crate) const fn set_inventory(&mut self, inventory: Inventory) {
        self.inventory = inventory;
        self.record_change();
    }

    pub(super) const fn set_releasing(&mut self, releasing: PartitionSet) {
        self.releasing = releasing;
        self.version += 1;
    }

    pub(super) fn commit_transition(
        &mut self,
        step: &mut Step<'_>,
        partition: PartitionId,
        transition: Transition,
    ) {
        self.committing.insert(partition);
        let op = Op::from_claim(partition, Claim::Transition(transition));
        step.apply(Purpose::Transition, op, Timestamp::ZERO);
    }

    pub(super) fn end_transition(&mut self, partition: PartitionId) {
        self.committing.remove(partition);
        self.wake();
    }

    /// Pauses the moves after the store refused a step of one.
    pub(crate) const fn delay_moves(&mut self, step: &Step<'_>) {
        self.retry_ms = step.now.monotonic_ms.saturating_add(MOVE_RETRY_MS);
    }

    /// Deletes more rows of a released partition, one operation at a time. A partition that waits
    /// for its bootstrap goes first.
    pub(super) fn purge(&mut self, step: &mut Step<'_>, us: Uuid) {
        let deleting = self.inventory.deleting;
        let is_running = !deleting.intersection(self.committing).is_empty();
        if deleting.is_empty() || is_running || self.is_delayed(step.now) {
            return;
        }
        let urgent = deleting.intersection(self.owned_by(us));
        if let Some(partition) = urgent.iter().chain(deleting.iter()).next() {
            self.commit_transition(step, partition, Transition::Purge);
        }
    }
}
