//! Checkpoints in the stores of nodes, and the positions that nodes give to clients.

use std::{collections::BTreeSet, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{
    Checkpoint, CheckpointKey, CheckpointRetention, Cut, EntityId, Horizon, Moment, Origin,
    PartitionId, Position, StoredWrites,
};
use grapevine_positions::{
    Activity, CheckpointReader, PositionError, PrunePlan, horizon, missing_preimages,
};
use grapevine_store::read_entity;
use grapevine_sync::engine::Event;
use rand::RngExt;

use crate::{
    clients::client::Change,
    world::{SimEvent, World, fault::Fault},
};

/// How long positions are valid: long compared with messages and disks, short compared with a run.
pub(crate) const RETENTION: CheckpointRetention = CheckpointRetention {
    position_ttl_ms: 4_000,
    period_ms: 1_000,
};

/// How long writes of an earlier incarnation may still be in transit.
const ACTIVE_FOR_MS: u64 = 4_000;

/// The state of a node's last checkpoint.
#[derive(Clone, Debug, Default)]
pub(crate) struct CheckpointState {
    incarnation: Option<ReplicaId>,
    users: Cut,
    activity: Activity,
    /// The first checkpoint of this incarnation, until it is held.
    awaited: Option<EntityId>,
    last: Option<EntityId>,
    last_ms: u64,
    /// The horizon that the node's engine knows, and the contents of its partition at that time.
    horizon: Horizon,
    change_count: u64,
}

impl CheckpointState {
    pub(crate) fn known_horizon(&self) -> Horizon {
        self.horizon.clone()
    }
}

impl World {
    /// Writes a checkpoint if something changed, and removes old ones.
    pub(crate) fn keep_checkpoints(&mut self, number: usize) {
        let next = self
            .rng
            .random_range(RETENTION.period_ms / 2..=RETENTION.period_ms);
        self.after(next, SimEvent::Checkpoints(number));
        if !self.nodes[number].up {
            return;
        }
        if self.is_sharded() {
            return self.raise_horizon(number);
        }
        self.publish_checkpoint(number);
        let checkpoints = self.nodes[number]
            .state
            .partition(PartitionId::checkpoints());
        let change_count = checkpoints.change_count;
        if self.nodes[number].checkpointed.change_count != change_count {
            self.nodes[number].checkpointed.change_count = change_count;
            self.nodes[number].checkpointed.horizon = self.horizon(number);
            self.feed(number, Event::HorizonAdvanced);
        }
        // Nodes that see each other choose one for this. During faults, each may be the chosen one.
        let nodes = u32::try_from(self.nodes.len()).expect("few nodes");
        let is_chosen = if self.now_ms < self.settings.chaos_ms {
            !self.rng.random_ratio(nodes, nodes + 1)
        } else {
            number == 0
        };
        if !is_chosen {
            return;
        }
        let node = &self.nodes[number];
        let members: BTreeSet<Origin> = self
            .members(number)
            .into_iter()
            .map(|(incarnation, _)| Origin::from(incarnation))
            .collect();
        let now_ms = self.true_ms();
        let writes = StoredWrites::from_cut(&node.state.cut());
        let before = self.horizon(number);
        let has_hold = !matches!(
            self.fault,
            Some(Fault::HoldsNothing | Fault::RaisesLateEdits)
        );
        let is_held = has_hold && !self.evictions(number).is_empty();
        let holds = BTreeSet::from_iter(self.last_contact_ms.filter(|_| is_held));
        let writes = (&writes, &before);
        let due = PrunePlan::new(&node.rows, writes, RETENTION, &members, &holds, now_ms);
        let due = due.expect("rows in memory can be read");
        let ours = node.incarnation;
        for id in due.obsolete {
            self.write(number, id, Change::Forget);
        }
        if let Some(raised) = due.horizon {
            for replica in raised.cut.differing_replicas(&before.cut) {
                self.write(
                    number,
                    Horizon::id(replica, ours),
                    Change::Horizon(Arc::new(raised.part(replica))),
                );
            }
            if let Some(id) = due.basis {
                self.write(number, id, Change::Forget);
            }
        }
    }

    /// With a layout, no client has a position. So a node raises the horizon to what it has. It
    /// also replaces a checkpoint, so that this partition has garbage too.
    fn raise_horizon(&mut self, number: usize) {
        let mut horizon = self.horizon(number);
        let unix_ms = self.true_ms();
        let node = &mut self.nodes[number];
        let has_risen = horizon != node.checkpointed.horizon;
        node.checkpointed.horizon = horizon.clone();
        let vectors =
            PartitionId::user_partitions().map(|id| (id, &node.state.partition(id).vector));
        let ours = Cut::from_vectors(vectors);
        let origin = Origin::from(node.incarnation);
        if node.layout_id().is_some() && !horizon.cut.includes(&ours) {
            horizon.cut.join(&ours);
            let id = Checkpoint::id(origin, CheckpointKey { commit: 0, unix_ms });
            if let Some(last) = node.checkpointed.last.replace(id.clone()) {
                self.write(number, last, Change::Forget);
            }
            let checkpoint = Checkpoint::default();
            let writer = self.nodes[number].incarnation;
            self.write(number, id, Change::Checkpoint(Arc::new(checkpoint)));
            self.write(
                number,
                Horizon::id(writer, writer),
                Change::Horizon(Arc::new(horizon)),
            );
        }
        if has_risen {
            self.feed(number, Event::HorizonAdvanced);
        }
    }

    /// Writes a checkpoint for a position that a node has given, if its last one is old.
    pub(crate) fn renew_checkpoint(&mut self, number: usize) {
        if self.true_ms() >= self.nodes[number].checkpointed.last_ms + RETENTION.max_age_ms() {
            self.write_checkpoint(number, true);
        }
    }

    pub(crate) fn publish_checkpoint(&mut self, number: usize) {
        self.write_checkpoint(number, false);
    }

    fn write_checkpoint(&mut self, number: usize, is_renewal: bool) {
        let members: BTreeSet<ReplicaId> = self
            .members(number)
            .into_iter()
            .map(|(incarnation, _)| incarnation)
            .collect();
        let now_ms = self.true_ms();
        let node = &mut self.nodes[number];
        let current = node.state.cut();
        let users =
            PartitionId::user_partitions().map(|partition| (partition, current.vector(partition)));
        let users = Cut::from_vectors(users);
        let last = node.checkpointed.last.as_ref();
        let last = last.and_then(|id| read_entity(&node.rows, id).expect("rows can be read"));
        // A node that believes that this incarnation is over removes the checkpoints of this
        // incarnation.
        let is_stored = last.map(|last| Checkpoint::read(&last).is_some());
        let is_ours = node.checkpointed.incarnation == Some(node.incarnation);
        if is_ours && is_stored == Some(true) {
            node.checkpointed.awaited = None;
        }
        if is_ours && is_stored != Some(false) && node.checkpointed.users == users && !is_renewal {
            return;
        }
        let activity = &mut node.checkpointed.activity;
        activity.record(&node.state, now_ms, ACTIVE_FOR_MS);
        let is_active = |replica| members.contains(&replica) || activity.includes(replica);
        let writes = StoredWrites::from_cut(&current);
        let checkpoint = Checkpoint::new(&writes, is_active);
        let horizon = &node.checkpointed.horizon;
        let preimages = missing_preimages(&node.rows, &writes, horizon, checkpoint.hashes());
        let replica = node.incarnation;
        let key = CheckpointKey {
            commit: node.disk.number(),
            unix_ms: now_ms,
        };
        let id = Checkpoint::id(Origin::from(node.incarnation), key);
        let checkpointed = &mut node.checkpointed;
        if !is_ours || is_stored == Some(false) || checkpointed.awaited.is_some() {
            checkpointed.awaited = Some(id.clone());
        }
        checkpointed.last = Some(id.clone());
        checkpointed.last_ms = now_ms;
        checkpointed.incarnation = Some(node.incarnation);
        checkpointed.users = users;
        if self.fault != Some(Fault::OmitsPreimages) {
            for (hash, preimage) in preimages.expect("rows can be read") {
                let change = Change::Checkpoint(Arc::new(preimage));
                self.write(number, Checkpoint::preimage_id(hash, replica), change);
            }
        }
        self.write(number, id, Change::Checkpoint(Arc::new(checkpoint)));
    }

    /// The deletions that a node may forget.
    pub(crate) fn horizon(&self, number: usize) -> Horizon {
        horizon(&self.nodes[number].rows).expect("rows in memory can be read")
    }

    /// Returns the position of a client that has received everything on a node. Returns `None` if
    /// the node has no checkpoint yet.
    pub(crate) fn position(&self, number: usize) -> Option<Position> {
        let node = &self.nodes[number];
        let moment = Moment {
            origin: Origin::from(node.incarnation),
            commit: node.disk.number(),
        };
        let is_ours = node.checkpointed.incarnation == Some(node.incarnation);
        let read = |id| read_entity(&node.rows, id).expect("rows can be read");
        let awaited = node.checkpointed.awaited.as_ref();
        let has_begun = awaited.is_none_or(|id| read(id).is_some());
        let last = node.checkpointed.last.as_ref().and_then(read);
        let is_taken_away = last.is_some_and(|last| Checkpoint::read(&last).is_none());
        let checkpoints = node.state.partition(PartitionId::checkpoints());
        (is_ours && has_begun && !is_taken_away).then(|| Position {
            moment,
            own_writes: node.state.cut().writes_of(node.incarnation),
            own_checkpoints: checkpoints.vector.get(node.incarnation).get(),
        })
    }

    /// Returns what was held at a moment, or a little earlier, as a node knows it.
    pub(crate) fn cut_at(&self, number: usize, moment: Moment) -> Result<Cut, PositionError> {
        let node = &self.nodes[number];
        if self.fault == Some(Fault::TakesPositionsForNew) {
            return Ok(node.state.cut());
        }
        let horizon = self.horizon(number);
        let cut = CheckpointReader::default().cut_at(&node.rows, &node.state, moment, &horizon);
        cut.expect("rows in memory can be read")
            .ok_or(PositionError::Gone)
    }
}

/// Returns true if clients receive changes of this entity.
pub(crate) fn is_sent_to_clients(id: &EntityId) -> bool {
    id.collection().is_of_users() && !grapevine_model::file::is_part(id)
}
