//! Background tasks of the engine that read the store: garbage collection, and comparing a peer's
//! listing with our entities.
//!
//! Invariants: one task runs at a time. Garbage collection handles at most [`MAX_IDS_A_STEP`]
//! entities in one step, and each step is durable before the next one reads. So clients and peers
//! can write between two steps.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arc_swap::ArcSwap;
use grapevine_crdt::raw::VersionVector;
use grapevine_model::{Claim, EntityId, Horizon, Op, Outcome, PartitionId};
use grapevine_store::{StoreError, Table, compare_listing, indexed};
use grapevine_sync::engine::{Comparison, Event, EvictionId};
use grapevine_util::future::boxed;
use tokio::sync::{mpsc, watch};

use super::shared::Shared;

/// Maximum number of entities that one step of garbage collection reads.
pub const MAX_IDS_A_STEP: usize = 1_000;

/// Maximum number of tasks that wait. The engine starts one of each kind at a time, but can start a
/// repair before an abandoned one has ended.
const MAX_TASKS_WAITING: usize = 64;

/// The input and the results of garbage collection that the layers above set and read.
#[derive(Default)]
pub(super) struct GcState {
    /// Which deletions by users can be garbage-collected.
    pub(super) horizon: ArcSwap<Horizon>,
    /// For each partition, the writes that were causally stable at its last garbage collection.
    pub(super) stable: watch::Sender<BTreeMap<PartitionId, VersionVector>>,
    /// The evictions of this store after which it has rejoined every partition.
    pub(super) returned: watch::Sender<BTreeSet<EvictionId>>,
}

/// A background task.
#[derive(Debug)]
pub(super) enum Task {
    Collect {
        partition: PartitionId,
        stable: VersionVector,
    },
    Compare(Comparison),
}

/// The queue of tasks, with the results of those that did not fit.
#[derive(Debug)]
pub(super) struct TaskQueue {
    tasks: mpsc::Sender<Task>,
    deferred: Vec<Event>,
}

impl TaskQueue {
    /// Queues `task`. Returns false if the queue is full. [`Self::take_deferred`] then reports the
    /// task to the engine as failed, and the engine starts it again when it is due.
    pub(super) fn submit(&mut self, task: Task) -> bool {
        let Err(refused) = self.tasks.try_send(task) else {
            return true;
        };
        self.deferred.push(match refused.into_inner() {
            Task::Collect { partition, .. } => Event::Collected(partition, false),
            Task::Compare(comparison) => Event::Compared(comparison.repair, Vec::new()),
        });
        false
    }

    /// Returns the results of the tasks that did not fit since the last call.
    pub(super) fn take_deferred(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.deferred)
    }
}

/// Starts the task that does the work.
pub(super) fn start(
    shared: &Arc<Shared>,
    gc: Arc<GcState>,
    results: mpsc::Sender<Event>,
) -> TaskQueue {
    let (tasks, waiting) = mpsc::channel(MAX_TASKS_WAITING);
    shared
        .tasks
        .spawn(boxed(run(Arc::clone(shared), gc, waiting, results)));
    let deferred = Vec::new();
    TaskQueue { tasks, deferred }
}

async fn run(
    shared: Arc<Shared>,
    gc: Arc<GcState>,
    mut waiting: mpsc::Receiver<Task>,
    done: mpsc::Sender<Event>,
) {
    let mut collected_to = BTreeMap::new();
    while let Some(Some(task)) = shared.stopping.run_until_cancelled(waiting.recv()).await {
        let result = match task {
            Task::Collect { partition, stable } => {
                let collected = collect(&shared, &gc, partition, &stable, &mut collected_to).await;
                if let Err(error) = &collected {
                    shared.warn(&format!("cannot collect partition {partition}: {error}"));
                }
                Event::Collected(partition, collected.is_ok())
            }
            Task::Compare(comparison) => compare(&shared, comparison).await,
        };
        if done.send(result).await.is_err() {
            return;
        }
    }
}

/// Garbage-collects a partition: remembered deletions inside the horizon, the others at once.
async fn collect(
    shared: &Arc<Shared>,
    gc: &GcState,
    partition: PartitionId,
    stable: &VersionVector,
    collected_to: &mut BTreeMap<PartitionId, VersionVector>,
) -> Result<(), StoreError> {
    collect_from(shared, partition, stable, Table::Garbage).await?;
    if shared
        .store
        .snapshot()
        .state()
        .partition(partition)
        .remembered
        == 0
    {
        return Ok(());
    }
    let collectable = stable.meet(gc.horizon.load().cut.vector(partition));
    if !collectable.is_empty() && collected_to.get(&partition) != Some(&collectable) {
        collect_from(shared, partition, &collectable, Table::Remembered).await?;
        collected_to.insert(partition, collectable);
    }
    Ok(())
}

async fn collect_from(
    shared: &Arc<Shared>,
    partition: PartitionId,
    stable: &VersionVector,
    table: Table,
) -> Result<(), StoreError> {
    let mut after: Option<EntityId> = None;
    while !shared.stopping.is_cancelled() {
        let read = shared.read(move |snapshot| {
            indexed(snapshot, table, partition, after.as_ref(), MAX_IDS_A_STEP)
        });
        let ids = read.await?;
        let Some(last) = ids.last().cloned() else {
            return Ok(());
        };
        after = Some(last);
        let stable = stable.clone();
        let op = Op::from_claim(partition, Claim::Collect { stable, ids });
        // The operation has no timestamp that is later than those in the store.
        let announced = shared.store.snapshot().state().clock();
        let outcome = shared.store.enqueue(op, announced).await?;
        match outcome.await.unwrap_or(Err(StoreError::Closed))? {
            Outcome::Applied => shared.counters().collections += 1,
            Outcome::Covered | Outcome::Gap | Outcome::Partial => {}
        }
    }
    Ok(())
}

async fn compare(shared: &Shared, comparison: Comparison) -> Event {
    let repair = comparison.repair;
    let partition = comparison.partition;
    let compared = shared.read(move |snapshot| {
        let after = comparison.after.as_ref();
        let upto = comparison.upto.as_ref();
        compare_listing(snapshot, partition, after, upto, &comparison.theirs)
    });
    let warn = |error: &StoreError| shared.warn(&format!("cannot repair a partition: {error}"));
    Event::Compared(repair, compared.await.inspect_err(warn).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_that_does_not_fit_is_reported_as_failed() {
        let (tasks, mut waiting) = mpsc::channel(1);
        let deferred = Vec::new();
        let mut queue = TaskQueue { tasks, deferred };
        let partition = PartitionId::new(3);
        let collect = || Task::Collect {
            partition,
            stable: VersionVector::default(),
        };
        let compare = || {
            Task::Compare(Comparison {
                repair: 7,
                partition,
                after: None,
                upto: None,
                theirs: Vec::new(),
            })
        };
        assert!(queue.submit(collect()));
        assert!(!queue.submit(collect()));
        assert!(!queue.submit(compare()));
        let deferred = queue.take_deferred();
        assert!(matches!(deferred[0], Event::Collected(of, false) if of == partition));
        assert!(matches!(&deferred[1], Event::Compared(7, ids) if ids.is_empty()));
        assert!(queue.take_deferred().is_empty());
        waiting.try_recv().expect("the first task was queued");
        assert!(queue.submit(compare()));
    }
}
