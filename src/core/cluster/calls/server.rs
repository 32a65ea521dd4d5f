//! Responds to the calls of other nodes.
//!
//! Invariants: at most [`MAX_CALLS`] calls of one link run at the same time, and their requests
//! have at most [`MAX_CALLS_BYTES`]. A call ends when its caller stops waiting. The driver limits
//! the number of links.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    task::AbortHandle,
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{
    CallLink, Endpoint,
    link::{EncodedResult, Envelope},
};
use crate::{
    mutex::lock,
    transport::{Frame, LinkSender},
};

/// Maximum number of calls of one node that run at the same time.
const MAX_CALLS: usize = 4_096;
/// Maximum number of bytes of their requests. A larger request runs alone.
const MAX_CALLS_BYTES: usize = 64 * 1_024 * 1_024;

/// No call begins or responds while this many bytes wait to be sent. A connection takes more, so
/// the responses of calls that end at the same time still fit.
const MAX_QUEUED_BYTES: usize = 8 * 1_024 * 1_024;
const QUEUE_CHECK_PERIOD: Duration = Duration::from_millis(2);

/// The calls of one node that are running.
type InFlightCalls = Arc<Mutex<BTreeMap<u64, AbortHandle>>>;

impl Endpoint {
    /// Serves `links` until `stopping` is cancelled. Running calls then have `drain_timeout` to
    /// finish.
    pub async fn serve(
        self,
        mut links: mpsc::Receiver<CallLink>,
        stopping: CancellationToken,
        drain_timeout: Duration,
    ) {
        let endpoint = Arc::new(self);
        let tasks = TaskTracker::new();
        while let Some(Some(link)) = stopping.run_until_cancelled(links.recv()).await {
            let endpoint = Arc::clone(&endpoint);
            tasks.spawn(serve_link(link, endpoint, stopping.clone(), drain_timeout));
        }
        tasks.close();
        tasks.wait().await;
    }

    /// Serves only the first request on `link`. So it runs once even if the network repeats it.
    pub async fn serve_once(&self, mut link: CallLink) {
        if let Some(Envelope::Request(number, name, request)) = link.receive().await {
            let result = self.run(link.leaf.clone(), &name, request).await;
            let _ended = Envelope::Response(number, result).send(&link.sender);
            // The caller closes the link when it has the response.
            link.receive().await;
        }
    }
}

/// Waits until the queue of the connection is empty, or has room for `bytes` more.
async fn wait_for_room(sender: &LinkSender, bytes: usize) {
    while let waiting @ 1.. = sender.waiting_bytes()
        && waiting + bytes > MAX_QUEUED_BYTES
    {
        sleep(QUEUE_CHECK_PERIOD).await;
    }
}

async fn serve_link(
    mut link: CallLink,
    endpoint: Arc<Endpoint>,
    stopping: CancellationToken,
    drain_timeout: Duration,
) {
    let running = InFlightCalls::default();
    let sender = link.sender.clone();
    let drained = async {
        stopping.cancelled().await;
        timeout(drain_timeout, drain(&running, &sender)).await
    };
    tokio::select! {
        () = receive_calls(&mut link, &running, &endpoint, &stopping) => {}
        _ = drained => {}
    }
    for (_, running) in std::mem::take(&mut *lock(&running)) {
        running.abort();
    }
}

/// Waits for the running calls, and then lets the caller close the connection. So the caller knows
/// of each request whether it has run, and can send the others to another node.
async fn drain(running: &InFlightCalls, sender: &LinkSender) {
    while !lock(running).is_empty() {
        sleep(QUEUE_CHECK_PERIOD).await;
    }
    let _ended = Envelope::Closing.send(sender);
    sender.ended().await;
}

async fn receive_calls(
    link: &mut CallLink,
    running: &InFlightCalls,
    endpoint: &Arc<Endpoint>,
    stopping: &CancellationToken,
) {
    let memory = Arc::new(Semaphore::new(MAX_CALLS_BYTES));
    while let Some(envelope) = link.receive().await {
        match envelope {
            Envelope::Cancel(number) => {
                if let Some(cancelled) = lock(running).remove(&number) {
                    cancelled.abort();
                }
            }
            Envelope::Probe => {
                link.sender.send_control(Frame::keep_alive());
            }
            Envelope::Request(number, name, request) => {
                let bytes = u32::try_from(request.len().min(MAX_CALLS_BYTES)).unwrap_or(u32::MAX);
                let permit = memory.clone().try_acquire_many_owned(bytes).ok();
                let mut calls = lock(running);
                let Some(permit) =
                    permit.filter(|_| calls.len() < MAX_CALLS && !stopping.is_cancelled())
                else {
                    let reason = "it stops, or runs too many calls already".to_owned();
                    let _ended = Envelope::Response(number, Err(reason)).send(&link.sender);
                    continue;
                };
                let endpoint = Arc::clone(endpoint);
                let sender = link.sender.clone();
                let is_shared = link.is_shared();
                let leaf = link.leaf.clone();
                let in_flight = running.clone();
                let task = tokio::spawn(async move {
                    let call = endpoint.run(leaf, &name, request);
                    if is_shared {
                        // The response must not wait for the pages of sync, or end their link.
                        let _lost = Envelope::Response(number, call.await).send(&sender);
                    } else {
                        respond(&sender, number, call, permit).await;
                    }
                    lock(&in_flight).remove(&number);
                });
                calls.insert(number, task.abort_handle());
            }
            Envelope::Response(..) | Envelope::Closing if link.is_shared() => {}
            Envelope::Response(..) | Envelope::Closing => break,
        }
    }
}

/// Runs `call` and sends its result, only as fast as the caller reads.
async fn respond(
    sender: &LinkSender,
    number: u64,
    call: impl Future<Output = EncodedResult>,
    memory: OwnedSemaphorePermit,
) {
    wait_for_room(sender, 0).await;
    let result = call.await;
    wait_for_room(sender, result.as_ref().map_or(0, Bytes::len)).await;
    drop(memory);
    // The caller learns of a lost response from the end of the connection.
    if Envelope::Response(number, result).send(sender).is_err() {
        sender.abort();
    }
}
