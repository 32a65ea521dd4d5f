//! Passes the operations from peers to the store, in order, so that the event loop need not wait
//! for it.

use std::sync::Arc;

use grapevine_crdt::raw::Timestamp;
use grapevine_model::{Op, Outcome};
use grapevine_store::StoreError;
use grapevine_sync::engine::{Event, Ticket};
use grapevine_telemetry::traces::ApplySpans;
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::TaskTracker;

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
pub(super) fn start(
    shared: &Arc<Shared>,
    tasks: &TaskTracker,
) -> (mpsc::Sender<PendingOp>, mpsc::Receiver<Event>) {
    let (op_tx, op_rx) = mpsc::channel(MAX_QUEUED_OPS);
    let (commit_tx, commit_rx) = mpsc::channel(MAX_COMMITTING_OPS);
    let (event_tx, event_rx) = mpsc::channel(MAX_COMMITTING_OPS);
    tasks.spawn(enqueue(Arc::clone(shared), op_rx, commit_tx));
    tasks.spawn(report_outcomes(Arc::clone(shared), commit_rx, event_tx));
    (op_tx, event_rx)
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
    while let Some(PendingCommit {
        ticket,
        outcome,
        memory,
        spans,
    }) = commit_rx.recv().await
    {
        let outcome = match outcome {
            Ok(outcome) => outcome.await.unwrap_or(Err(StoreError::Closed)),
            Err(error) => Err(error),
        };
        drop(memory);
        let event = match outcome {
            Ok(outcome) => {
                shared.counters().steps_applied += 1;
                if outcome == Outcome::Applied {
                    spans.applied();
                }
                Event::Applied(ticket, outcome)
            }
            Err(error) => {
                shared.counters().steps_failed += 1;
                shared.warn(&format!("cannot store data from a peer: {error}"));
                Event::ApplyFailed(ticket)
            }
        };
        if event_tx.send(event).await.is_err() {
            return;
        }
    }
}
