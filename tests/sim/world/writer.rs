//! The writer of each node: it takes jobs in batches, syncs them, publishes them, and sends the
//! completions.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_contacts::STORE_HOOKS;
use grapevine_crdt::raw::{Entity, FieldCell, Timestamp};
use grapevine_model::{Claim, EntityId, Op, Outcome, PartitionId, Transition};
use grapevine_store::{Changes, MemoryRows, State, Table, WalEntry, WriteBatch, read_entity};
use grapevine_sync::engine::Event;
use rand::RngExt;

use crate::{
    clients::{
        client::{Change, LocalEdit},
        records::join_counts,
    },
    invariants::Observation,
    reference::{history::is_local, partition_contents::PartitionContents},
    world::{
        SimEvent, World,
        fault::Fault,
        node::{Completion, Job, StagedCommit},
    },
};

const MAX_COMMIT_JOBS: usize = 8;

/// The state of the entities and partitions of a commit before the commit.
pub(crate) struct PriorState {
    pub(crate) state: State,
    pub(crate) entities: BTreeMap<EntityId, Entity>,
}

impl World {
    /// Gives a client's edit to a node's writer.
    pub(crate) fn write(&mut self, number: usize, id: EntityId, change: Change) {
        if self.nodes[number].up {
            self.nodes[number].jobs.push_back(Job::Write(id, change));
            self.kick(number);
        }
    }

    /// Makes a client's edit on a node and syncs it, for directed schedules.
    pub(crate) fn write_durably(&mut self, number: usize, id: &EntityId, change: Change) {
        self.write(number, id.clone(), change);
        self.sync(number);
    }

    /// Lets a node's writer finish all its jobs.
    pub(crate) fn sync(&mut self, number: usize) {
        while self.pick(|what| {
            matches!(what, SimEvent::Synced(node, _) | SimEvent::Completed(node, _, _)
                if *node == number)
        }) {}
    }

    /// Starts the writer's next commit, unless it is busy.
    pub(crate) fn kick(&mut self, number: usize) {
        if self.leaps(number) {
            self.new_incarnation(number);
            return;
        }
        let wall_ms = self.wall_ms(number);
        let size = self.rng.random_range(1..=MAX_COMMIT_JOBS);
        let node = &mut self.nodes[number];
        if !node.up || node.staged.is_some() || node.jobs.is_empty() {
            return;
        }
        let completions = node.stage(size, wall_ms, self.fault);
        for decided in std::mem::take(&mut self.nodes[number].decided) {
            let partition = decided.incoming.edit.target.partition();
            self.history.offline_edit.insert((partition, decided.dot));
            self.check(&Observation::DecidedEdit {
                node: number,
                decided: &decided,
            });
        }
        let node = &self.nodes[number];
        if let Some(staged) = &node.staged {
            let serial = staged.serial;
            let due_completions: Vec<Completion> = match self.fault {
                Some(Fault::AcksEarly) => staged.completions.clone(),
                _ => Vec::new(),
            };
            for completion in due_completions {
                self.acknowledge(number, &completion);
            }
            let delay = self.rng.random_range(1..=self.settings.max_sync_ms);
            self.after(delay, SimEvent::Synced(number, serial));
        } else {
            let run = self.nodes[number].run;
            self.after(0, SimEvent::Completed(number, run, completions));
        }
    }

    /// Returns true if a node that is about to write finds that the clock leapt. On a machine that
    /// never went back to a snapshot, a new incarnation would be harmless, and is left out.
    fn leaps(&mut self, number: usize) -> bool {
        let wall_ms = self.wall_ms(number);
        let node = &mut self.nodes[number];
        if !node.up || node.staged.is_some() || node.jobs.is_empty() {
            return false;
        }
        node.clock.sample(wall_ms, self.now_ms - node.behind_ms);
        node.clock.take_leap() && node.rolled_back && self.fault != Some(Fault::IgnoresLeaps)
    }

    pub(crate) fn synced(&mut self, number: usize, serial: u64) {
        let node = &mut self.nodes[number];
        let Some(staged) = node.staged.take_if(|staged| staged.serial == serial) else {
            return;
        };
        // Not in a directed schedule, which chooses its own faults.
        let by_chance = self.chaos && self.settings.chaos_ms > 0;
        if by_chance && self.rng.random_ratio(1, 200) {
            self.reopen(number, staged);
        } else {
            self.publish(number, staged);
            self.kick(number);
        }
    }

    /// The disk fails in the middle of a commit. No write is acknowledged, the store is opened
    /// again, and a new incarnation begins. The commit may be on the disk or not.
    fn reopen(&mut self, number: usize, staged: StagedCommit) {
        if self.rng.random_bool(0.5) {
            self.durable(number, &staged.commit, &staged.edits);
            self.nodes[number].disk.append(staged.commit);
        }
        self.nodes[number].read_disk(self.fault);
        self.fail(number, &staged.completions);
        self.new_incarnation(number);
    }

    /// A node goes on under a new replica id. Its connections belonged to the old one.
    pub(crate) fn new_incarnation(&mut self, number: usize) {
        let old = self.nodes[number].incarnation;
        let incarnation = self.mint(number);
        let node = &mut self.nodes[number];
        node.incarnation = incarnation;
        node.gives_up_incarnation = false;
        node.rolled_back = false;
        let seen: Vec<_> = node.sees.keys().copied().collect();
        for peer in seen {
            self.disconnect(number, peer);
        }
        for other in 0..self.nodes.len() {
            self.disconnect(other, old);
        }
        if let Some(staged) = self.nodes[number].staged.take() {
            self.fail(number, &staged.completions);
        }
        self.kick(number);
    }

    /// The disk refuses a commit.
    fn fail(&mut self, number: usize, completions: &[Completion]) {
        if completions
            .iter()
            .any(|completion| matches!(completion, Completion::Imported))
        {
            // Data that was not written must not be claimed.
            let jobs = &mut self.nodes[number].jobs;
            jobs.retain(|job| !matches!(job, Job::Import(..) | Job::ImportEnds(_)));
        }
        for completion in completions {
            match completion {
                Completion::Written(..)
                | Completion::DecidedEdit(..)
                | Completion::Imported
                | Completion::ImportEnded(_) => {}
                Completion::Applied(ticket, _) | Completion::Refused(ticket) => {
                    self.feed(number, Event::ApplyFailed(*ticket));
                }
                Completion::Collected(partition) => {
                    self.feed(number, Event::Collected(*partition, false));
                }
            }
        }
    }

    fn publish(&mut self, number: usize, staged: StagedCommit) {
        let StagedCommit {
            commit,
            mut changes,
            completions,
            edits,
            ..
        } = staged;
        let collects = |op: &Op| matches!(op.claim, Claim::Collect { .. });
        if commit.ops.iter().any(collects) && !self.knows_all(number) {
            // Two clusters that never met are about to meet, and each has collected garbage without
            // the other.
            self.disturbed = true;
        }
        let before = self.before(number, &commit);
        self.damage(number, &commit, &mut changes);
        self.durable(number, &commit, &edits);
        let watched = self.watched_at(number);
        self.nodes[number].publish(commit.clone(), changes);
        self.print_watched(number, &watched, &commit);
        self.remember_dropped(number, &before, &commit);
        self.check(&Observation::Published {
            node: number,
            before: &before,
            commit: &commit,
        });
        self.commits += 1;
        if self.commits.is_multiple_of(self.settings.full_check_period) {
            self.check(&Observation::Everything);
        }
        let records: Arc<[_]> = join_counts(self.nodes[number].records(&commit)).into();
        self.complete(number, completions);
        if !records.is_empty() {
            self.feed(number, Event::Committed(records));
        }
    }

    /// Records a commit that is on the disk, whether it is acknowledged or not.
    pub(crate) fn durable(&mut self, number: usize, commit: &WalEntry, edits: &[LocalEdit]) {
        self.check(&Observation::Durable {
            node: number,
            commit,
        });
        let incarnation = self.nodes[number].incarnation;
        let before = self.nodes[number].state.clone();
        self.history.remember(incarnation, &commit.ops, &before);
        self.remember_issued(number, commit);
        self.history.record_edits(edits);
        let times = commit.ops.iter().filter(|op| is_local(op, incarnation));
        let greatest = times
            .flat_map(|op| &op.entities)
            .flat_map(|entity| &entity.cells)
            .filter(|cell| cell.field.is_timed())
            .map(|cell| cell.cell.rank.time())
            .max();
        if let Some(greatest) = greatest {
            let time = self.history.times.entry(number).or_insert(Timestamp::ZERO);
            *time = (*time).max(greatest);
        }
    }

    /// Records what the rejoins of a commit wrote again. The operations do not say it, so they are
    /// applied once more.
    fn remember_issued(&mut self, number: usize, commit: &WalEntry) {
        let rejoins = commit.ops.iter().filter_map(|op| match &op.claim {
            Claim::Rejoin(rejoin) => Some((op.partition, rejoin.rewrite?.replica)),
            Claim::Nothing
            | Claim::Advance { .. }
            | Claim::Absorb { .. }
            | Claim::Repair
            | Claim::Restore
            | Claim::Index(_)
            | Claim::Collect { .. }
            | Claim::Transition(_) => None,
        });
        let rejoins: Vec<_> = rejoins.collect();
        if rejoins.is_empty() {
            return;
        }
        let node = &self.nodes[number];
        let mut write_batch = WriteBatch::new(&node.rows, node.state.clone(), STORE_HOOKS);
        let replayed = write_batch.replay(commit.clone());
        replayed.expect("rows in memory can be read");
        let (_, changes) = write_batch.finish(0);
        let mut rows = node.rows.clone();
        rows.apply(changes.rows);
        let mut greatest = self.history.times.get(&number).copied();
        for (partition, replica) in rejoins {
            let before = self.nodes[number]
                .state
                .partition(partition)
                .vector
                .get(replica);
            let context = changes.state.partition(partition).vector.clone();
            for (id, entity) in &PartitionContents::from_rows(&rows, partition).entities {
                let issued = entity
                    .cells()
                    .filter(|(_, cell)| cell.dot.replica == replica && cell.dot.seq > before);
                for (field, cell) in issued {
                    let cell = FieldCell {
                        field: field.clone(),
                        cell: cell.clone(),
                    };
                    if cell.field.is_timed() {
                        greatest = greatest.max(Some(cell.cell.rank.time()));
                    }
                    let under = (id, entity.fence());
                    self.history
                        .remember_issued(partition, under, &cell, &context);
                }
            }
        }
        if let Some(greatest) = greatest {
            self.history.times.insert(number, greatest);
        }
    }

    /// Records what the collections and the releases of a commit have dropped.
    fn remember_dropped(&mut self, number: usize, before: &PriorState, commit: &WalEntry) {
        for op in &commit.ops {
            if let Claim::Transition(Transition::Release(_)) = op.claim {
                let released = self.history.released_frontiers.entry(op.partition);
                let frontier = &before.state.partition(op.partition).frontier;
                released.or_default().join(&frontier.vector);
            }
            if let (Claim::Collect { ids, .. }, 1) = (&op.claim, commit.ops.len()) {
                for id in ids {
                    let mut gone = before.entities[id].dots();
                    let after = self.entity(number, id);
                    gone.retain(|dot| !after.has_dot(*dot));
                    (self.history.collected)
                        .extend(gone.into_iter().map(|dot| (op.partition, dot)));
                }
            }
        }
    }

    fn before(&self, number: usize, commit: &WalEntry) -> PriorState {
        let node = &self.nodes[number];
        let ids = commit.ops.iter().flat_map(|op| {
            let collected: &[EntityId] = match &op.claim {
                Claim::Collect { ids, .. } => ids,
                Claim::Nothing
                | Claim::Advance { .. }
                | Claim::Absorb { .. }
                | Claim::Repair
                | Claim::Restore
                | Claim::Index(_)
                | Claim::Rejoin(_)
                | Claim::Transition(_) => &[],
            };
            op.entities.iter().map(|entity| &entity.id).chain(collected)
        });
        let entities = ids.map(|id| {
            let stored = read_entity(&node.rows, id).expect("rows in memory can be read");
            (id.clone(), stored.unwrap_or_default())
        });
        PriorState {
            state: node.state.clone(),
            entities: entities.collect(),
        }
    }

    /// Applies the current fault to a commit.
    fn damage(&mut self, number: usize, commit: &WalEntry, changes: &mut Changes) {
        if self.fault == Some(Fault::TearsCommits) && self.rng.random_bool(0.1) {
            changes.rows.clear();
        }
        if self.fault == Some(Fault::Overwrites) {
            let incarnation = self.nodes[number].incarnation;
            for op in commit.ops.iter().filter(|op| !is_local(op, incarnation)) {
                let alone = MemoryRows::default();
                let mut write_batch = WriteBatch::new(&alone, State::default(), STORE_HOOKS);
                let op = Op {
                    claim: Claim::Nothing,
                    ..op.clone()
                };
                let outcome = write_batch.apply(op, Timestamp::ZERO);
                assert!(matches!(outcome, Ok(Outcome::Applied | Outcome::Covered)));
                let (_, overwritten) = write_batch.finish(0);
                let rows = overwritten.rows.into_iter();
                let rows = rows.filter(|((table, _), _)| *table == Table::Entities);
                changes.rows.extend(rows);
            }
        }
    }

    pub(crate) fn complete(&mut self, number: usize, completions: Vec<Completion>) {
        for completion in completions {
            self.acknowledge(number, &completion);
            match completion {
                Completion::Written(..) | Completion::Imported => {}
                Completion::ImportEnded(end) => self.end_import(number, *end),
                Completion::DecidedEdit(client, edit, fate) => self.tell(client, edit, &fate),
                Completion::Applied(ticket, outcome) => {
                    self.feed(number, Event::Applied(ticket, outcome));
                }
                Completion::Refused(ticket) => self.feed(number, Event::ApplyFailed(ticket)),
                Completion::Collected(partition) => {
                    self.feed(number, Event::Collected(partition, true));
                }
            }
        }
    }

    fn acknowledge(&mut self, number: usize, completion: &Completion) {
        if let Completion::Written(id, dot) = completion {
            let partition: PartitionId = id.partition();
            self.history.acknowledged.insert((partition, *dot));
            self.check(&Observation::Acknowledged {
                node: number,
                partition,
                dot: *dot,
            });
        }
    }
}
