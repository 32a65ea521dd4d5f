//! A simulated node: the real engine, the real kernel, and a writer that shares commits.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    convert::Infallible,
};

use grapevine_contacts::STORE_HOOKS;
use grapevine_crdt::raw::{Dot, ReplicaId, Timestamp, VersionVector};
use grapevine_model::{
    CellRewrite, Claim, CommitRecord, Cut, EditOutcome, EntityId, Inventory, Mutation, Op, Outcome,
    PartitionId, PartitionSet, PartitionState, PartitionSummary, Rejoin, RewriteKind, Root,
    StoredLayout,
};
use grapevine_store::{
    Changes, ClockWatch, MemoryRows, State, StoreError, Table, WalEntry, WriteBatch, indexed,
};
use grapevine_sync::engine::{BundleRepairs, Engine, EvictionId, Ticket, View};
use uuid::Uuid;

use crate::{
    bundles::ImportEnd,
    clients::{
        client::{Change, LocalEdit},
        offline_client::{DecidedEdit, IncomingEdit},
        records,
    },
    reference::{history::is_local, writer_context::WriterContext},
    world::{disk::Disk, fault::Fault, member_list::entry_id, positions::CheckpointState},
};

/// A job that waits for the writer.
#[derive(Clone, Debug)]
pub(crate) enum Job {
    Write(EntityId, Change),
    Bring(Box<IncomingEdit>),
    Apply(Ticket, Op, Timestamp),
    Collect(PartitionId, VersionVector, Cut),
    /// An operation of a bundle.
    Import(Op, Timestamp),
    ImportEnds(Box<ImportEnd>),
}

/// A completion to send once a commit is durable.
#[derive(Clone, Debug)]
pub(crate) enum Completion {
    Written(EntityId, Dot),
    DecidedEdit(usize, Uuid, EditOutcome),
    Applied(Ticket, Outcome),
    /// The kernel refused the operation.
    Refused(Ticket),
    Collected(PartitionId),
    /// An operation of a bundle was applied.
    Imported,
    ImportEnded(Box<ImportEnd>),
}

/// A commit on its way to the disk.
#[derive(Debug)]
pub(crate) struct StagedCommit {
    /// A number that no other commit has.
    pub(crate) serial: u64,
    pub(crate) commit: WalEntry,
    pub(crate) changes: Changes,
    pub(crate) completions: Vec<Completion>,
    /// The local edits in the commit.
    pub(crate) edits: Vec<LocalEdit>,
}

/// A snapshot of a running machine, as a hypervisor makes it: memory, disk and clocks.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    pub(crate) disk: Disk,
    pub(crate) incarnation: ReplicaId,
    pub(crate) clock: ClockWatch,
    pub(crate) monotonic_ms: u64,
    /// The time of the snapshot.
    pub(crate) taken_ms: u64,
    /// The number of the store.
    pub(crate) store: u32,
    /// The offset of the wall clock.
    pub(crate) skew_ms: i64,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "these flags are independent")]
pub(crate) struct Node {
    pub(crate) incarnation: ReplicaId,
    /// The number of the store, the same for all its incarnations. Copies of a directory share it.
    pub(crate) store: u32,
    /// How often the node was started.
    pub(crate) run: u64,
    pub(crate) up: bool,
    pub(crate) engine: Engine,
    pub(crate) rows: MemoryRows,
    pub(crate) state: State,
    pub(crate) disk: Disk,
    /// They have a file of their own.
    pub(crate) bundle_repairs: BundleRepairs,
    /// A snapshot of its machine.
    pub(crate) machine: Option<Machine>,
    /// An old copy of the disk, with the incarnation that it belongs to.
    pub(crate) copy: Option<(Disk, ReplicaId)>,
    pub(crate) jobs: VecDeque<Job>,
    pub(crate) staged: Option<StagedCommit>,
    /// The offline edits that the current commit has decided.
    pub(crate) decided: Vec<DecidedEdit>,
    /// How often the disk was read.
    pub(crate) opened: u64,
    /// How many commits were staged.
    pub(crate) serial: u64,
    /// Compares the time of day with the monotonic clock.
    pub(crate) clock: ClockWatch,
    /// How far the monotonic clock is behind the world's, because the machine went back to a
    /// snapshot.
    pub(crate) behind_ms: u64,
    /// The offset of the wall clock.
    pub(crate) skew_ms: i64,
    /// The peers that the node believes to be up, with their numbers.
    pub(crate) sees: BTreeMap<ReplicaId, usize>,
    /// Whether the node goes on from an earlier moment, under the incarnation of that moment.
    pub(crate) rolled_back: bool,
    /// True after a clean stop, until the node continues its incarnation.
    pub(crate) is_suspended: bool,
    /// The number of clean stops.
    pub(crate) suspensions: u64,
    /// The original of a rejoin that a fault changed.
    pub(crate) rejoin: Option<Rejoin>,
    /// Whether the node restarted from an older copy of its disk.
    pub(crate) restored: bool,
    /// The stores that evicted this node, once its engine reports that the rejoin is complete.
    pub(crate) returned: BTreeSet<EvictionId>,
    /// Whether the node was told to begin a new incarnation.
    pub(crate) gives_up_incarnation: bool,
    /// The state of its last checkpoint.
    pub(crate) checkpointed: CheckpointState,
    /// True if its engine knows that its store is evicted.
    pub(crate) is_evicted: bool,
    /// True if its engine knows that the disk has space.
    pub(crate) has_space: bool,
}

/// The latest published state, as the engine sees it, whether a bundle is being imported, and
/// whether the disk has space.
pub(crate) struct NodeView<'a>(
    pub(crate) &'a State,
    pub(crate) ReplicaId,
    pub(crate) bool,
    pub(crate) bool,
);

impl View for NodeView<'_> {
    fn root(&self) -> Root {
        self.0.root()
    }

    fn summary(&self, partition: PartitionId) -> PartitionSummary {
        self.0.partition(partition).summary()
    }

    fn partition(&self, partition: PartitionId) -> std::sync::Arc<PartitionState> {
        self.0.partition(partition).clone()
    }

    fn replica(&self) -> Option<ReplicaId> {
        Some(self.1)
    }

    fn is_importing(&self) -> bool {
        self.2
    }

    fn layout(&self) -> Option<&std::sync::Arc<StoredLayout>> {
        self.0.layout()
    }

    fn inventory(&self) -> Inventory {
        self.0.inventory()
    }

    fn damaged(&self) -> PartitionSet {
        self.0.damaged().iter().map(EntityId::partition).collect()
    }

    fn has_space(&self) -> bool {
        self.3
    }
}

impl Node {
    pub(crate) fn new(incarnation: ReplicaId, store: u32, engine: Engine, disk: Disk) -> Self {
        Self {
            incarnation,
            store,
            run: 0,
            up: true,
            engine,
            rows: MemoryRows::default(),
            state: disk.state.clone(),
            disk,
            bundle_repairs: BundleRepairs::default(),
            machine: None,
            copy: None,
            jobs: VecDeque::new(),
            staged: None,
            decided: Vec::new(),
            opened: 0,
            serial: 0,
            clock: ClockWatch::default(),
            behind_ms: 0,
            skew_ms: 0,
            sees: BTreeMap::new(),
            rolled_back: false,
            is_suspended: false,
            suspensions: 0,
            rejoin: None,
            restored: false,
            returned: BTreeSet::new(),
            gives_up_incarnation: false,
            checkpointed: CheckpointState::default(),
            is_evicted: false,
            has_space: true,
        }
    }

    /// Decides the next commit on top of the published state. If the commit needs a sync, it is
    /// staged. Returns the completions that need no sync.
    #[expect(
        clippy::too_many_lines,
        reason = "there is one arm for each kind of job"
    )]
    pub(crate) fn stage(
        &mut self,
        size: usize,
        wall_ms: u64,
        fault: Option<Fault>,
    ) -> Vec<Completion> {
        let mut write_batch = WriteBatch::new(&self.rows, self.state.clone(), STORE_HOOKS);
        let mut completions = Vec::new();
        let mut edits = Vec::new();
        let size = size.min(self.jobs.len());
        let jobs: Vec<Job> = self.jobs.drain(..size).collect();
        for job in jobs {
            let earlier = edits.len();
            match job {
                Job::Write(id, change)
                    if records::is_retry(&write_batch, &id, change.count().as_ref()) => {}
                Job::Bring(upload)
                    if records::is_retry(
                        &write_batch,
                        &upload.edit.target,
                        upload.count.as_ref(),
                    ) =>
                {
                    completions.push(Completion::DecidedEdit(
                        upload.client,
                        upload.edit.id,
                        EditOutcome::AlreadyThere,
                    ));
                }
                Job::Write(id, _) if write_batch.entity(&id).is_err() => {}
                Job::Write(id, change) => {
                    let vector = write_batch.state().partition(id.partition()).vector.clone();
                    let mut seen = WriterContext::default();
                    let fence = change.fence();
                    let state = write_batch.state().clone();
                    let written = write_batch.write(&id, self.incarnation, wall_ms, |edit| {
                        seen = WriterContext::new(vector, edit.entity);
                        if matches!(change, Change::Correct) {
                            let write = (edit.dot, edit.time);
                            return Ok(records::correction(edit.rows, &state, &id, write).into());
                        }
                        let cells = change.decide(&edit, fault);
                        cells.map(|cells| Mutation::from(cells).under(fence))
                    });
                    if matches!(written, Err(StoreError::OutOfScope(_))) {
                        continue;
                    }
                    let written = written.expect("rows in memory can be read");
                    if let Ok(Some(dot)) = written {
                        completions.push(Completion::Written(id.clone(), dot));
                        edits.push(LocalEdit {
                            id,
                            count: change.count(),
                            offline_edit: None,
                            dot,
                            seen,
                        });
                    }
                }
                Job::Bring(incoming) => {
                    let id = incoming.edit.target.clone();
                    let vector = write_batch.state().partition(id.partition()).vector.clone();
                    let seen = WriterContext::covering(incoming.read.seen.clone());
                    let mut decided = None;
                    let forgotten = self.checkpointed.known_horizon().forgotten(id.partition());
                    let written = write_batch
                        .write(&id, self.incarnation, wall_ms, |edit| {
                            let met = incoming.apply(&edit, vector, &forgotten, fault);
                            let cells = met.cells.clone();
                            decided = Some(met);
                            Ok::<_, Infallible>(cells)
                        })
                        .expect("rows in memory can be read");
                    let decided = decided.expect("the edit was decided");
                    let edit = decided.incoming.edit.id;
                    let count = decided.incoming.count.clone();
                    let client = decided.incoming.client;
                    let fate = decided.fate.clone();
                    completions.push(Completion::DecidedEdit(client, edit, fate));
                    self.decided.push(decided);
                    if let Ok(Some(dot)) = written {
                        completions.push(Completion::Written(id.clone(), dot));
                        edits.push(LocalEdit {
                            id,
                            count,
                            offline_edit: Some(edit),
                            dot,
                            seen,
                        });
                    }
                }
                Job::Apply(ticket, op, announced) => {
                    let outcome = if fault == Some(Fault::IgnoresLateEdits) {
                        write_batch.apply(without_late_edits(op, self.incarnation), announced)
                    } else if fault == Some(Fault::RaisesLateEdits) {
                        let op = raising_late_edits(op, self.incarnation, write_batch.state());
                        write_batch.apply(op, announced)
                    } else {
                        write_batch.apply_as(op, announced, || self.incarnation)
                    };
                    completions.push(applied(ticket, outcome));
                }
                Job::Import(op, announced) => {
                    import(&mut write_batch, op, announced, self.incarnation);
                    completions.push(Completion::Imported);
                }
                Job::ImportEnds(end) => completions.push(Completion::ImportEnded(end)),
                Job::Collect(partition, stable, known) => {
                    let within = stable.meet(known.vector(partition));
                    for (table, stable) in [(Table::Garbage, stable), (Table::Remembered, within)] {
                        collect(&mut write_batch, &self.rows, table, partition, stable);
                    }
                    completions.push(Completion::Collected(partition));
                }
            }
            if let Some(LocalEdit { id, count, dot, .. }) = edits.get(earlier)
                && fault != Some(Fault::CountsRetries)
                && let Some((id, dot)) = records::write(&mut write_batch, id, count.as_ref(), *dot)
            {
                edits.push(LocalEdit {
                    id,
                    count: None,
                    offline_edit: None,
                    dot,
                    seen: WriterContext::default(),
                });
            }
        }
        if write_batch.is_empty() {
            return completions;
        }
        let (commit, changes) = write_batch.finish(self.disk.number() + 1);
        self.serial += 1;
        self.staged = Some(StagedCommit {
            serial: self.serial,
            commit,
            changes,
            completions,
            edits,
        });
        Vec::new()
    }

    pub(crate) fn view(&self) -> NodeView<'_> {
        NodeView(
            &self.state,
            self.incarnation,
            self.is_importing(),
            self.has_space,
        )
    }

    pub(crate) fn is_importing(&self) -> bool {
        let mut staged = self.staged.iter().flat_map(|staged| &staged.completions);
        self.jobs
            .iter()
            .any(|job| matches!(job, Job::ImportEnds(_)))
            || staged.any(|completion| matches!(completion, Completion::ImportEnded(_)))
    }

    /// Returns true if the node is about to add itself to the member list.
    pub(crate) fn entering(&self) -> bool {
        let id = entry_id(self.incarnation);
        let waits = |job: &Job| matches!(job, Job::Write(written, _) if *written == id);
        let staged = self.staged.iter().flat_map(|staged| &staged.edits);
        self.jobs.iter().any(waits) || staged.clone().any(|edit| edit.id == id)
    }

    /// Makes a staged, durable commit visible.
    pub(crate) fn publish(&mut self, commit: WalEntry, changes: Changes) {
        self.disk.append(commit);
        self.disk.checkpoint_when_long();
        self.rows.apply(changes.rows);
        self.state = changes.state;
    }

    /// The writes of this incarnation in the commit, as pushes carry them.
    pub(crate) fn records(&self, commit: &WalEntry) -> Vec<CommitRecord> {
        let local = commit
            .ops
            .iter()
            .filter(|op| is_local(op, self.incarnation));
        local
            .filter_map(|op| match &op.claim {
                Claim::Advance {
                    replica,
                    after,
                    upto,
                    needs,
                } => Some(CommitRecord {
                    partition: op.partition,
                    replica: *replica,
                    after: *after,
                    upto: *upto,
                    needs: needs.clone(),
                    entities: op.entities.clone(),
                }),
                Claim::Nothing
                | Claim::Absorb { .. }
                | Claim::Repair
                | Claim::Restore
                | Claim::Index(_)
                | Claim::Collect { .. }
                | Claim::Rejoin(_)
                | Claim::Transition(_) => None,
            })
            .collect()
    }

    /// Loses everything that is not on the disk.
    pub(crate) fn crash(&mut self) {
        self.up = false;
        self.staged = None;
        self.jobs.clear();
        self.sees.clear();
        self.returned.clear();
        self.is_evicted = false;
    }

    /// Starts on the old disk.
    pub(crate) fn restart(&mut self, incarnation: ReplicaId, engine: Engine, fault: Option<Fault>) {
        self.up = true;
        self.run += 1;
        self.engine = engine;
        self.incarnation = incarnation;
        if fault == Some(Fault::ForgetsBundleRepairs) {
            self.bundle_repairs = BundleRepairs::default();
        }
        if fault == Some(Fault::ReusesIncarnation)
            && let Some((disk, incarnation)) = self.copy.take()
        {
            self.disk = disk;
            self.incarnation = incarnation;
        }
        if std::mem::take(&mut self.is_suspended) {
            // The fingerprint has shown that the disk has exactly the last state.
            self.opened += 1;
            self.checkpointed = CheckpointState::default();
        } else {
            self.read_disk(fault);
        }
    }

    /// Publishes the state on the disk.
    pub(crate) fn read_disk(&mut self, fault: Option<Fault>) {
        self.opened += 1;
        if self.state.layout().is_some() {
            self.checkpointed = CheckpointState::default();
        }
        let (rows, replayed) = self.disk.replay();
        self.rows = rows;
        let mut state = State::default();
        let has_layout = replayed.layout().is_some();
        if fault != Some(Fault::ForgetsClock) {
            state.observe(replayed.clock());
        }
        for (partition, replayed) in replayed.partitions() {
            // Only a release needs the count of operations to survive a failed commit: it may wait
            // in the queue meanwhile. The real store always keeps the count.
            let restored = PartitionState {
                change_count: if has_layout { replayed.change_count } else { 0 },
                ..PartitionState::clone(replayed)
            };
            state.set(partition, restored);
        }
        self.state = state;
    }
}

fn applied(ticket: Ticket, outcome: Result<Outcome, StoreError>) -> Completion {
    match outcome {
        Err(
            StoreError::BelowFrontier { .. } | StoreError::NotReplica(_) | StoreError::Damaged(_),
        ) => Completion::Refused(ticket),
        outcome => Completion::Applied(ticket, outcome.expect("rows in memory can be read")),
    }
}

/// Applies an operation of a bundle, unless garbage was collected since the bundle was checked.
fn import(write_batch: &mut WriteBatch<'_>, op: Op, announced: Timestamp, us: ReplicaId) {
    match write_batch.apply_as(op, announced, || us) {
        Err(StoreError::BelowFrontier { .. }) => {}
        outcome => {
            outcome.expect("rows in memory can be read");
        }
    }
}

/// Collects what is causally stable in a partition.
fn collect(
    write_batch: &mut WriteBatch<'_>,
    rows: &MemoryRows,
    table: Table,
    partition: PartitionId,
    stable: VersionVector,
) {
    let ids = indexed(rows, table, partition, None, usize::MAX);
    let ids = ids.expect("rows in memory can be read");
    let op = Op {
        partition,
        entities: Vec::new(),
        claim: Claim::Collect { stable, ids },
    };
    let outcome = write_batch.apply(op, Timestamp::ZERO);
    outcome.expect("rows in memory can be read");
}

/// Changes a rejoin so that it takes no edit for older than the GC frontier.
fn without_late_edits(mut op: Op, replica: ReplicaId) -> Op {
    if let Claim::Rejoin(rejoin) = &mut op.claim {
        let time = Timestamp::from_unix_ms(1);
        rejoin.rewrite = Some(CellRewrite {
            replica,
            time,
            kind: RewriteKind::Rejoin { now: time },
        });
    }
    op
}

/// Changes a rejoin so that no edit stays older than the GC frontiers.
fn raising_late_edits(mut op: Op, replica: ReplicaId, state: &State) -> Op {
    if let Claim::Rejoin(rejoin) = &mut op.claim {
        let ours = state.partition(op.partition).frontier.rank;
        let time = Timestamp::from_u64(ours.max(rejoin.frontier.rank).get() + 1);
        rejoin.rewrite = Some(CellRewrite {
            replica,
            time,
            kind: RewriteKind::RaisingRejoin { now: time },
        });
    }
    op
}
