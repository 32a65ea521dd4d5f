//! The wait queues of leases: first in, first out.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use grapevine_util::mutex::lock;
use tokio::sync::OwnedMutexGuard;

type Queue = Arc<tokio::sync::Mutex<()>>;

/// The queues, by the name of the lease. There is one while somebody waits.
#[derive(Debug, Default)]
pub(crate) struct WaitQueues(Mutex<BTreeMap<String, Queue>>);

/// The permit of the waiter at the head of a queue.
#[derive(Debug)]
pub(crate) struct QueuePermit<'a> {
    wait_queues: &'a WaitQueues,
    name: &'a str,
    guard: Option<OwnedMutexGuard<()>>,
}

impl WaitQueues {
    /// Waits until everybody who came earlier for the lease `name` has gone.
    pub(crate) async fn acquire<'a>(&'a self, name: &'a str) -> QueuePermit<'a> {
        let mut permit = QueuePermit {
            wait_queues: self,
            name,
            guard: None,
        };
        let queue = lock(&self.0).entry(name.to_owned()).or_default().clone();
        permit.guard = Some(queue.lock_owned().await);
        permit
    }
}

impl Drop for QueuePermit<'_> {
    fn drop(&mut self) {
        self.guard.take();
        let mut queues = lock(&self.wait_queues.0);
        if let Some(queue) = queues.get(self.name)
            && Arc::strong_count(queue) == 1
        {
            queues.remove(self.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_came_first_is_first_and_an_empty_queue_is_forgotten() {
        let wait_queues = WaitQueues::default();
        let first = wait_queues.acquire("report").await;
        let mut second = Box::pin(wait_queues.acquire("report"));
        let mut third = Box::pin(wait_queues.acquire("report"));
        tokio::select! {
            biased;
            _ = &mut second => panic!("the first one is not done"),
            _ = &mut third => panic!("the first one is not done"),
            () = std::future::ready(()) => {}
        }
        drop(first);
        let second = second.await;
        drop(third);
        drop(second);
        assert!(lock(&wait_queues.0).is_empty());
    }
}
