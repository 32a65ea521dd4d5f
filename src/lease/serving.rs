//! Answers the calls of other nodes.
//!
//! Invariants: at most [`MAX_LINES`] nodes are connected, and at most [`MAX_CALLS`] calls of one node are answered at the
//! same time. A call ends when its caller stops waiting.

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
    messages::{Answer, Envelope},
    peers::send,
};

/// The most nodes that are connected for leases.
pub const MAX_LINES: usize = 1_024;
/// The most calls of one node that are answered at the same time.
pub const MAX_CALLS: usize = 4_096;

/// The calls of one node that are being answered.
type Running = Arc<Mutex<BTreeMap<u64, AbortHandle>>>;

fn lock(running: &Running) -> MutexGuard<'_, BTreeMap<u64, AbortHandle>> {
    running.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Takes connections until the node stops.
pub(super) async fn run(leasing: Leasing, mut incoming: mpsc::Receiver<Link>) {
    let places = Arc::new(Semaphore::new(MAX_LINES));
    let stopping = leasing.0.stopping.clone();
    while let Some(Some(link)) = stopping.run_until_cancelled(incoming.recv()).await {
        let Ok(place) = places.clone().try_acquire_owned() else {
            link.sender.break_off();
            continue;
        };
        let leasing = leasing.clone();
        let tasks = leasing.0.tasks.clone();
        tasks.spawn(async move {
            serve(leasing, link).await;
            drop(place);
        });
    }
}

async fn serve(leasing: Leasing, mut link: Link) {
    let running = Running::default();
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
                    let busy = Answer::Failed("it answers too many calls already".to_owned());
                    let _ended = send(&link.sender, &Envelope::Answer(number, busy));
                    continue;
                }
                let (leasing, sender) = (leasing.clone(), link.sender.clone());
                let answered = running.clone();
                let answering = tokio::spawn(async move {
                    let answer = leasing.answer(call).await;
                    lock(&answered).remove(&number);
                    let _ended = send(&sender, &Envelope::Answer(number, answer));
                });
                calls.insert(number, answering.abort_handle());
            }
            Envelope::Answer(..) => break,
        }
    }
    for (_, running) in std::mem::take(&mut *lock(&running)) {
        running.abort();
    }
    link.sender.break_off();
}

fn read(received: &Received) -> Option<Envelope> {
    let Message::Lease { message } = &received.message else {
        return None;
    };
    codec::decode(message).ok()
}
