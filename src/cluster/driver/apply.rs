//! Passes the operations from peers to the store, in order, so that the event loop need not wait
//! for it.

use std::sync::Arc;

use grapevine_crdt::Timestamp;
use grapevine_model::{Op, Outcome};
use grapevine_store::StoreError;
use grapevine_sync::engine::{Event, Ticket};
use grapevine_telemetry::traces::ApplySpans;
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::TaskTracker;

use super::shared::{MemoryPermits, Shared};

/// Maximum number of operations that wait for the store's queue. If there are more, the event loop
/// stops reading from the links.
const MAX_STEPS_WAITING: usize = 1_024;

/// Maximum number of operations in the store's queue or being committed.
const MAX_STEPS_COMMITTING: usize = 1_024;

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
    let (steps, waiting) = mpsc::channel(MAX_STEPS_WAITING);
    let (entered, committing) = mpsc::channel(MAX_STEPS_COMMITTING);
    let (applied, outcomes) = mpsc::channel(MAX_STEPS_COMMITTING);
    tasks.spawn(enqueue(Arc::clone(shared), waiting, entered));
    tasks.spawn(collect(Arc::clone(shared), committing, applied));
    (steps, outcomes)
}

async fn enqueue(
    shared: Arc<Shared>,
    mut waiting: mpsc::Receiver<PendingOp>,
    entered: mpsc::Sender<PendingCommit>,
) {
    while let Some(step) = waiting.recv().await {
        let committing = PendingCommit {
            spans: ApplySpans::begin(&step.op),
            ticket: step.ticket,
            outcome: shared.store.enqueue(step.op, step.announced).await,
            memory: step.memory,
        };
        if entered.send(committing).await.is_err() {
            return;
        }
    }
}

async fn collect(
    shared: Arc<Shared>,
    mut committing: mpsc::Receiver<PendingCommit>,
    applied: mpsc::Sender<Event>,
) {
    while let Some(PendingCommit {
        ticket,
        outcome,
        memory,
        spans,
    }) = committing.recv().await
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
        if applied.send(event).await.is_err() {
            return;
        }
    }
}
