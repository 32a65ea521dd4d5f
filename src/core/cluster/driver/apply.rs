//! Passes the operations from peers to the store, in order, so that the event loop need not wait
//! for it.

use std::sync::Arc;

use grapevine_crdt::raw::Timestamp;
use grapevine_model::{Op, Outcome};
use grapevine_store::StoreError;
use grapevine_sync::engine::{Event, Ticket};
use grapevine_telemetry::traces::ApplySpans;
use grapevine_util::future::boxed;
use tokio::sync::{mpsc, oneshot};

use super::shared::{MemoryPermits, Shared};

/// Maximum number of operations that wait for the store's queue. If there are more, the event loop
/// stops reading from the links.
const MAX_QUEUED_OPS: usize = 1_024;

/// Maximum number of operations in the store's queue or being committed.
const MAX_COMMITTING_OPS: usize = 1_024;

/// An operation for the store.
#[derive(Debug)]
pub(super) struct PendingOp {
    pub(super) ticket: Ticket,
    pub(super) op: Op,
    pub(super) announced: Timestamp,
    /// The memory reservation of the message that it came in.
    pub(super) memory: Option<MemoryPermits>,
}

/// An operation in the store's queue, or the error that kept it out.
struct PendingCommit {
    ticket: Ticket,
    outcome: Result<oneshot::Receiver<Result<Outcome, StoreError>>, StoreError>,
    memory: Option<MemoryPermits>,
    spans: ApplySpans,
}

/// Starts two tasks: one queues the operations, the other waits for their results and reports them.
pub(super) fn start(shared: &Arc<Shared>, results: mpsc::Sender<Event>) -> mpsc::Sender<PendingOp> {
    let (op_tx, op_rx) = mpsc::channel(MAX_QUEUED_OPS);
    let (commit_tx, commit_rx) = mpsc::channel(MAX_COMMITTING_OPS);
    let tasks = &shared.tasks;
    tasks.spawn(boxed(enqueue(Arc::clone(shared), op_rx, commit_tx)));
    tasks.spawn(boxed(report_outcomes(
        Arc::clone(shared),
        commit_rx,
        results,
    )));
    op_tx
}

async fn enqueue(
    shared: Arc<Shared>,
    mut op_rx: mpsc::Receiver<PendingOp>,
    commit_tx: mpsc::Sender<PendingCommit>,
) {
    while let Some(pending) = op_rx.recv().await {
        let commit = PendingCommit {
            spans: ApplySpans::begin(&pending.op),
            ticket: pending.ticket,
            outcome: shared.store.enqueue(pending.op, pending.announced).await,
            memory: pending.memory,
        };
        if commit_tx.send(commit).await.is_err() {
            return;
        }
    }
}

async fn report_outcomes(
    shared: Arc<Shared>,
    mut commit_rx: mpsc::Receiver<PendingCommit>,
    event_tx: mpsc::Sender<Event>,
) {
    while let Some(commit) = commit_rx.recv().await {
        let outcome = match commit.outcome {
            Ok(outcome) => outcome.await.unwrap_or(Err(StoreError::Closed)),
            Err(error) => Err(error),
        };
        drop(commit.memory);
        let event = match outcome {
            Ok(outcome) => {
                shared.counters().steps_applied += 1;
                if outcome == Outcome::Applied {
                    commit.spans.applied();
                }
                Event::Applied(commit.ticket, outcome)
            }
            Err(error) => {
                shared.counters().steps_failed += 1;
                shared.warn(&format!("cannot store data from a peer: {error}"));
                Event::ApplyFailed(commit.ticket)
            }
        };
        if event_tx.send(event).await.is_err() {
            return;
        }
    }
}
