//! Answers the calls of other nodes.
//!
//! Invariants: at most [`MAX_CONNECTIONS`] nodes are connected, and at most [`MAX_CALLS`] calls of
//! one node are answered at the same time. A call ends when its caller stops waiting.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use grapevine_cluster::transport::{Link, Received};
use grapevine_sync::Message;
use grapevine_util::codec;
use tokio::{
    sync::{Semaphore, mpsc},
    task::AbortHandle,
};

use super::{
    Leasing,
    messages::{Envelope, Response},
    peers::send,
};

/// Maximum number of nodes that are connected for leases.
pub const MAX_CONNECTIONS: usize = 1_024;
/// Maximum number of calls of one node that are answered at the same time.
pub const MAX_CALLS: usize = 4_096;

/// The calls of one node that are being answered.
type InFlightCalls = Arc<Mutex<BTreeMap<u64, AbortHandle>>>;

fn lock(running: &InFlightCalls) -> MutexGuard<'_, BTreeMap<u64, AbortHandle>> {
    running.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Takes connections until the node stops.
pub(super) async fn run(leasing: Leasing, mut incoming: mpsc::Receiver<Link>) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let stopping = leasing.0.stopping.clone();
    while let Some(Some(link)) = stopping.run_until_cancelled(incoming.recv()).await {
        let Ok(permit) = permits.clone().try_acquire_owned() else {
            link.sender.abort();
            continue;
        };
        let leasing = leasing.clone();
        let tasks = leasing.0.tasks.clone();
        tasks.spawn(async move {
            serve(leasing, link).await;
            drop(permit);
        });
    }
}

async fn serve(leasing: Leasing, mut link: Link) {
    let running = InFlightCalls::default();
    let stopping = leasing.0.stopping.clone();
    while let Some(Ok(Some(received))) = stopping.run_until_cancelled(link.receiver.receive()).await
    {
        let Some(envelope) = read(&received) else {
            tracing::debug!(peer = link.remote, "a message about leases cannot be read");
            break;
        };
        match envelope {
            Envelope::Cancel(number) => {
                if let Some(cancelled) = lock(&running).remove(&number) {
                    cancelled.abort();
                }
            }
            Envelope::Call(number, call) => {
                let mut calls = lock(&running);
                if calls.len() >= MAX_CALLS {
                    drop(calls);
                    let busy = Response::Failed("it answers too many calls already".to_owned());
                    let _ended = send(&link.sender, &Envelope::Response(number, busy));
                    continue;
                }
                let (leasing, sender) = (leasing.clone(), link.sender.clone());
                let in_flight = running.clone();
                let task = tokio::spawn(async move {
                    let response = leasing.handle_call(call).await;
                    lock(&in_flight).remove(&number);
                    let _ended = send(&sender, &Envelope::Response(number, response));
                });
                calls.insert(number, task.abort_handle());
            }
            Envelope::Response(..) => break,
        }
    }
    for (_, running) in std::mem::take(&mut *lock(&running)) {
        running.abort();
    }
    link.sender.abort();
}

fn read(received: &Received) -> Option<Envelope> {
    let Message::Lease { message } = &received.message else {
        return None;
    };
    codec::decode(message).ok()
}
