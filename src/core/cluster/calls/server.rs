//! Responds to the calls of other nodes.
//!
//! Invariants: at most [`MAX_CONNECTIONS`] nodes are connected. At most [`MAX_CALLS`] calls of one
//! node run at the same time, and their requests have at most [`MAX_CALLS_BYTES`]. A call ends when
//! its caller stops waiting.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    sync::{Semaphore, mpsc},
    task::AbortHandle,
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::envelope::Envelope;
use crate::{
    mutex::lock,
    transport::{Frame, Link, LinkSender},
};

/// Maximum number of nodes that are connected on one channel.
pub const MAX_CONNECTIONS: usize = 1_024;
/// Maximum number of calls of one node that run at the same time.
pub const MAX_CALLS: usize = 4_096;
/// Maximum number of bytes of their requests. A larger request runs alone.
pub const MAX_CALLS_BYTES: usize = 64 * 1_024 * 1_024;

/// No call begins or responds while this many bytes wait to be sent. A connection takes more, so
/// the responses of calls that end at the same time still fit.
const MAX_QUEUED_BYTES: usize = 8 * 1_024 * 1_024;
const QUEUE_CHECK_PERIOD: Duration = Duration::from_millis(2);

/// Runs the calls of one channel.
#[async_trait::async_trait]
pub trait CallHandler: Send + Sync + 'static {
    /// Returns the response to `request`. The future is dropped if the caller stops waiting.
    async fn handle(&self, request: Bytes) -> Bytes;

    /// Returns the time that running calls have to finish when the node stops.
    fn drain_timeout(&self) -> Duration {
        Duration::ZERO
    }
}

/// The calls of one node that are running.
type InFlightCalls = Arc<Mutex<BTreeMap<u64, AbortHandle>>>;

/// Serves the connections of `incoming` until `stopping` is cancelled.
pub async fn serve(
    mut incoming: mpsc::Receiver<Link>,
    handler: Arc<dyn CallHandler>,
    stopping: CancellationToken,
) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let tasks = TaskTracker::new();
    while let Some(Some(link)) = stopping.run_until_cancelled(incoming.recv()).await {
        let Ok(permit) = permits.clone().try_acquire_owned() else {
            link.sender.abort();
            continue;
        };
        let handler = handler.clone();
        let stopping = stopping.clone();
        tasks.spawn(async move {
            serve_link(link, &handler, &stopping).await;
            drop(permit);
        });
    }
    tasks.close();
    tasks.wait().await;
}

/// Waits until the queue of the connection is empty, or has room for `bytes` more.
async fn wait_for_room(sender: &LinkSender, bytes: usize) {
    while let waiting @ 1.. = sender.waiting_bytes()
        && waiting + bytes > MAX_QUEUED_BYTES
    {
        sleep(QUEUE_CHECK_PERIOD).await;
    }
}

async fn serve_link(mut link: Link, handler: &Arc<dyn CallHandler>, stopping: &CancellationToken) {
    let running = InFlightCalls::default();
    let sender = link.sender.clone();
    let drained = async {
        stopping.cancelled().await;
        timeout(handler.drain_timeout(), drain(&running, &sender)).await
    };
    tokio::select! {
        () = receive_calls(&mut link, &running, handler, stopping) => {}
        _ = drained => {}
    }
    for (_, running) in std::mem::take(&mut *lock(&running)) {
        running.abort();
    }
    sender.abort();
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
    link: &mut Link,
    running: &InFlightCalls,
    handler: &Arc<dyn CallHandler>,
    stopping: &CancellationToken,
) {
    let memory = Arc::new(Semaphore::new(MAX_CALLS_BYTES));
    while let Ok(Some(received)) = link.receiver.receive().await {
        match Envelope::from_message(&received.message) {
            Some(Envelope::Cancel(number)) => {
                if let Some(cancelled) = lock(running).remove(&number) {
                    cancelled.abort();
                }
            }
            Some(Envelope::Probe) => {
                link.sender.send_control(Frame::keep_alive());
            }
            Some(Envelope::Request(number, request)) => {
                let bytes = u32::try_from(request.len().min(MAX_CALLS_BYTES)).unwrap_or(u32::MAX);
                let permit = memory.clone().try_acquire_many_owned(bytes).ok();
                let mut calls = lock(running);
                let Some(permit) =
                    permit.filter(|_| calls.len() < MAX_CALLS && !stopping.is_cancelled())
                else {
                    let _ended = Envelope::Busy(number).send(&link.sender);
                    continue;
                };
                let handler = handler.clone();
                let sender = link.sender.clone();
                let in_flight = running.clone();
                let task = tokio::spawn(async move {
                    wait_for_room(&sender, 0).await;
                    let response = handler.handle(request).await;
                    wait_for_room(&sender, response.len()).await;
                    drop(permit);
                    // The caller learns of a lost response from the end of the connection.
                    if Envelope::Response(number, response).send(&sender).is_err() {
                        sender.abort();
                    }
                    lock(&in_flight).remove(&number);
                });
                calls.insert(number, task.abort_handle());
            }
            Some(Envelope::Response(..) | Envelope::Busy(_) | Envelope::Closing) | None => {
                tracing::debug!(peer = link.remote, "a call cannot be read");
                break;
            }
        }
    }
}
