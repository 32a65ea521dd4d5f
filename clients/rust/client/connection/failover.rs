//! Chooses the node that gets the next request, and notices one that is frozen.
//!
//! A late response alone says nothing: the link may be slow, or the request may take long. So the
//! client pings. A node counts as frozen if it takes far longer for that than another node.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::select_all;
use grapevine_util::backoff::Backoff;
use hyper::Request;
use tokio::{
    runtime::Handle,
    time::{Instant, sleep, timeout},
};

use super::{address::NodeAddress, body::Body, transport::Transport};

/// The time that a node has for a ping before the others get one.
const HEAD_START: Duration = Duration::from_millis(750);
/// After that, it may take this many times as long as the fastest of the others.
const PATIENCE: u32 = 8;
/// The longest time of one check, and the longest pause between two.
const MAX_CHECK_TIME: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct Failover {
    pub(crate) transport: Transport,
    nodes: Vec<NodeAddress>,
    /// The index of the node with which the next request starts.
    preferred: AtomicUsize,
    is_checking_in_background: AtomicBool,
}

/// Checks a node in the background if a request to it is cancelled. Otherwise a caller whose own
/// timeout is short would never get away from a frozen node.
struct CancelGuard<'a>(&'a Arc<Failover>, Option<usize>);

impl Failover {
    pub(crate) fn new(transport: Transport, nodes: Vec<NodeAddress>) -> Arc<Self> {
        Arc::new(Self {
            transport,
            nodes,
            preferred: AtomicUsize::new(0),
            is_checking_in_background: AtomicBool::new(false),
        })
    }

    pub(crate) fn preferred(&self) -> usize {
        self.preferred.load(Relaxed)
    }

    pub(crate) fn prefer(&self, node: usize) {
        self.preferred.store(node, Relaxed);
    }

    /// Waits for `response` from `node`, and checks that node after `pause`. If it is frozen, later
    /// requests go elsewhere, and this returns `None` if `may_give_up`.
    pub(crate) async fn unless_frozen<F: Future>(
        self: &Arc<Self>,
        node: usize,
        pause: Duration,
        may_give_up: bool,
        response: F,
    ) -> Option<F::Output> {
        if self.nodes.len() == 1 {
            return Some(response.await);
        }
        let frozen = async {
            let mut backoff = Backoff::new(pause, MAX_CHECK_TIME);
            loop {
                sleep(backoff.next_delay()).await;
                if Box::pin(self.is_frozen(node)).await && may_give_up {
                    return;
                }
            }
        };
        let mut guard = CancelGuard(self, Some(node));
        let output = tokio::select! {
            biased;
            output = response => Some(output),
            () = frozen => None,
        };
        guard.1.take();
        output
    }

    async fn is_frozen(&self, node: usize) -> bool {
        let faster = timeout(MAX_CHECK_TIME, async {
            sleep(HEAD_START).await;
            let began = Instant::now();
            let others = (0..self.nodes.len()).filter(|other| *other != node);
            let (fastest, ..) = select_all(others.map(|other| Box::pin(self.ping(other)))).await;
            sleep(began.elapsed() * PATIENCE).await;
            fastest
        });
        tokio::select! {
            biased;
            _ = self.ping(node) => false,
            faster = faster => faster.map(|other| self.prefer(other)).is_ok(),
        }
    }

    /// Returns `node` when it responds. Never returns if it cannot be reached.
    async fn ping(&self, node: usize) -> usize {
        let mut request = Request::new(Body::default());
        *request.uri_mut() = self.nodes[node].uri("/ping").unwrap_or_default();
        if self.transport.send(request, true).await.is_err() {
            pending::<()>().await;
        }
        node
    }
}

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        if let Some(node) = self.1
            && let Ok(runtime) = Handle::try_current()
            && !self.0.is_checking_in_background.swap(true, Relaxed)
        {
            let failover = Arc::clone(self.0);
            runtime.spawn(async move {
                failover.is_frozen(node).await;
                sleep(HEAD_START).await;
                failover.is_checking_in_background.store(false, Relaxed);
            });
        }
    }
}
