//! Commits the requests of many clients together, so that they can share the writes of
//! [hot keys](super::hot_keys).
//!
//! One task gathers the requests that have arrived. Each request still has its own limits, and
//! nothing comes between its writes.

use std::sync::{Arc, OnceLock};

use grapevine_access::Account;
use grapevine_data::{CommitContext, CommitResult, HotKeys, ServiceError, WriteList, run_all};
use grapevine_store::{BatchWriter, Store, StoreError, WriteMode};
use tokio::sync::{mpsc, oneshot};

/// The maximum number of requests in a commit, and in the queue. Further clients wait.
const MAX_REQUESTS: usize = 1_024;
/// A commit takes no more requests once it has read and written about this many bytes, or has run
/// this many writes.
const MAX_BYTES: usize = 4 * 1_024 * 1_024;
const MAX_WRITES: usize = 4_096;
/// A commit of more writes goes to the writer thread, so that this thread can read the next ones
/// meanwhile.
const MAX_OWN_WRITES: usize = 256;
/// How often the connections may read more requests before a commit.
const MAX_GATHER_ROUNDS: usize = 16;

/// The commands that one client has sent together.
struct Request {
    writes: WriteList,
    context: CommitContext,
    account: Option<Arc<Account>>,
}

type Client = oneshot::Sender<Result<CommitResult, ServiceError>>;

/// The task that commits. It starts on the runtime of the first request, and ends when this is
/// dropped.
pub struct SharedCommits {
    store: Store,
    mode: WriteMode,
    queue: OnceLock<mpsc::Sender<(Request, Client)>>,
}

impl SharedCommits {
    /// Hands its commits to the writer thread of `store`.
    #[must_use]
    pub const fn new(store: Store) -> Self {
        Self {
            store,
            mode: WriteMode::Queued,
            queue: OnceLock::new(),
        }
    }

    /// Lets the task make small commits on its own thread, which then waits for the disk
    /// (`docs/design/requests.md`).
    #[must_use]
    pub const fn on_own_thread(mut self) -> Self {
        self.mode = WriteMode::Inline;
        self
    }

    /// Starts the task, and returns its queue.
    fn start(&self) -> mpsc::Sender<(Request, Client)> {
        let (sender, queue) = mpsc::channel(MAX_REQUESTS);
        tokio::spawn(keep_committing(self.store.clone(), self.mode, queue));
        sender
    }

    /// Makes as many writes as fit in one commit, and returns when they are durable.
    pub(crate) async fn commit(
        &self,
        writes: WriteList,
        context: CommitContext,
        account: Option<Arc<Account>>,
    ) -> Result<CommitResult, ServiceError> {
        let (client, receiver) = oneshot::channel();
        let queue = self.queue.get_or_init(|| self.start());
        let sent = queue
            .send((
                Request {
                    writes,
                    context,
                    account,
                },
                client,
            ))
            .await;
        sent.map_err(|_ended| StoreError::Closed)?;
        receiver.await.map_err(|_ended| StoreError::Closed)?
    }
}

async fn keep_committing(
    store: Store,
    mode: WriteMode,
    mut queue: mpsc::Receiver<(Request, Client)>,
) {
    let mut waiting = Vec::new();
    while !waiting.is_empty() || queue.recv_many(&mut waiting, MAX_REQUESTS).await > 0 {
        let is_small = gather(&mut queue, &mut waiting).await;
        let mode = if is_small { mode } else { WriteMode::Queued };
        let (requests, clients): (Vec<_>, Vec<_>) = waiting.drain(..).unzip();
        let mut clients = clients.into_iter();
        match store.write_batch(mode, |batch| run(requests, batch)).await {
            Ok((results, rest)) => {
                for (result, client) in results.into_iter().zip(clients.by_ref()) {
                    let _gone = client.send(Ok(result));
                }
                waiting.extend(rest.into_iter().zip(clients));
            }
            Err(error) => {
                let error = ServiceError::from(error);
                for client in clients {
                    let _gone = client.send(Err(error.clone()));
                }
            }
        }
    }
}

/// Lets the connections run as long as they bring more requests. Returns true if their commit is
/// small.
async fn gather(
    queue: &mut mpsc::Receiver<(Request, Client)>,
    waiting: &mut Vec<(Request, Client)>,
) -> bool {
    for _ in 0..MAX_GATHER_ROUNDS {
        tokio::task::yield_now().await;
        let before = waiting.len();
        waiting.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(MAX_REQUESTS - before));
        let writes = waiting.iter().map(|(request, _)| request.writes.len());
        if writes.sum::<usize>() > MAX_OWN_WRITES {
            return false;
        }
        if waiting.len() == before {
            break;
        }
    }
    true
}

/// Runs requests until the commit is large enough. Returns their results, and the other requests.
fn run(
    mut requests: Vec<Request>,
    batch: &mut BatchWriter<'_, '_>,
) -> (Vec<CommitResult>, Vec<Request>) {
    let mut all: Vec<CommitResult> = Vec::with_capacity(requests.len());
    // All requests run at the same time, so no key expires between two commands that share a write.
    let now_ms = requests
        .iter()
        .map(|request| request.context.request.now_ms)
        .fold(0, u64::max);

    let mut hot_keys = HotKeys::default();
    let mut bytes = 0;
    let mut count = 0;
    for Request {
        writes,
        context,
        account,
    } in &mut requests
    {
        context.request.now_ms = now_ms;
        let context = &*context;
        // A long pipeline lets other clients write between its commands.
        let result = run_all(
            std::mem::take(writes),
            batch,
            MAX_BYTES,
            account.as_deref(),
            |index, write, batch, read_bytes| {
                hot_keys.run((all.len(), index), write, context, batch, read_bytes)
            },
        );
        bytes += result.bytes + batch.take_size();
        count += result.replies.len();
        all.push(result);
        if bytes >= MAX_BYTES || count >= MAX_WRITES {
            break;
        }
    }
    hot_keys.finish(batch, &mut all);
    requests.drain(..all.len());
    (all, requests)
}
