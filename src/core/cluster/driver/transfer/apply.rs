//! Passes the operations from peers to the store, in order, so that the event loop need not wait
//! for it.

use std::{collections::VecDeque, sync::Arc};

use grapevine_crdt::raw::Timestamp;
use grapevine_model::{Claim, Op, Outcome};
use grapevine_store::StoreError;
use grapevine_sync::engine::{Event, Ticket};
use grapevine_telemetry::traces::ApplySpans;
use grapevine_util::future::boxed;
use tokio::sync::mpsc::{self, error::SendError};

use crate::driver::{links::inbound::MemoryPermits, shared::Shared};

/// Maximum number of operations that wait for the store's queue. If there are more, the event loop
/// stops reading from the links.
const MAX_QUEUED_OPS: usize = 1_024;

/// Maximum number of operations in the store's queue or being committed.
const MAX_COMMITTING_OPS: usize = 1_024;

/// An operation for the store.
#[derive(Debug)]
pub(crate) struct PendingOp {
    pub(crate) ticket: Ticket,
    pub(crate) op: Op,
    pub(crate) announced: Timestamp,
    /// The memory reservation of the message that it came in.
    pub(crate) memory: Option<MemoryPermits>,
}

/// The queue of the task that applies the operations.
pub(crate) struct ApplyQueue {
    sender: mpsc::Sender<PendingOp>,
    /// Operations that did not fit into the channel. While there are any, the event loop reads no
    /// messages. So this holds at most the operations of one message and of the running pulls.
    backlog: VecDeque<PendingOp>,
}

impl ApplyQueue {
    /// Starts the task, which sends the outcomes to `results`.
    pub(crate) fn start(shared: &Arc<Shared>, results: mpsc::Sender<Event>) -> Self {
        let (sender, queue) = mpsc::channel(MAX_QUEUED_OPS);
        let task = run(Arc::clone(shared), queue, results);
        shared.tasks.spawn(boxed(task));
        let backlog = VecDeque::new();
        Self { sender, backlog }
    }

    /// Passes an operation to the store. It waits behind the backlog, so the order is kept.
    pub(crate) fn push(&mut self, op: PendingOp) {
        if self.backlog.is_empty()
            && let Ok(permit) = self.sender.try_reserve()
        {
            permit.send(op);
        } else {
            self.backlog.push_back(op);
        }
    }

    pub(crate) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Waits for room, and passes on one operation of the backlog. Cancel safe.
    pub(crate) async fn advance(&mut self) -> Result<(), SendError<()>> {
        let permit = self.sender.reserve().await?;
        if let Some(op) = self.backlog.pop_front() {
            permit.send(op);
        }
        Ok(())
    }
}

/// Checks the vector of a peer before `op` joins it with ours.
fn check_for_reused_dots(shared: &Shared, op: &Op) {
    let store = &shared.store;
    if let Claim::Absorb { vector, .. } = &op.claim
        && let Err(error) = store
            .reused_dots()
            .check_peer(&store.snapshot(), op.partition, vector)
    {
        shared.warn(&format!(
            "cannot list the writes whose dots were used twice: {error}"
        ));
    }
}

/// The operations that arrive during a commit wait for its end, and then share the next one.
async fn run(
    shared: Arc<Shared>,
    mut queue: mpsc::Receiver<PendingOp>,
    results: mpsc::Sender<Event>,
) {
    let mut ops = Vec::new();
    while queue.recv_many(&mut ops, MAX_COMMITTING_OPS).await > 0 {
        let mut commits = Vec::with_capacity(ops.len());
        for pending in ops.drain(..) {
            check_for_reused_dots(&shared, &pending.op);
            let spans = ApplySpans::begin(&pending.op);
            let queued = shared.store.enqueue(pending.op, pending.announced).await;
            commits.push((pending.ticket, queued, pending.memory, spans));
        }
        for (ticket, queued, memory, spans) in commits {
            let outcome = match queued {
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
            if results.send(event).await.is_err() {
                return;
            }
        }
    }
}
