//! Reads one counter, or waits until it reaches a value.
//!
//! A counter can have thousands of slots. So it is read with a command, and its replica adds them.

use std::{sync::Arc, time::Duration};

use futures_util::StreamExt as _;
use grapevine_access::{FairSemaphore, LimitKind};
use grapevine_api::Counter;
use grapevine_data::{Caller, CounterCommand, Reply, ServiceError, Write};
use grapevine_model::EntityId;
use grapevine_store::RequiredWrites;
use tokio::time::{Instant, timeout_at};

use super::shares::check_shares;
use crate::{LocalNode, ReadQueue, Reads, Session};

/// The maximum number of reads that wait for counters at once.
const MAX_WAITING_FOR_COUNTERS: usize = 2_048;

/// Reads single counters.
pub struct CounterReads {
    local: Arc<LocalNode>,
    reads: Arc<Reads>,
    waiting: FairSemaphore,
}

impl CounterReads {
    /// Begins with all permits for waiting requests free.
    #[must_use]
    pub fn new(local: Arc<LocalNode>, reads: Arc<Reads>) -> Self {
        Self {
            waiting: FairSemaphore::new(MAX_WAITING_FOR_COUNTERS),
            local,
            reads,
        }
    }

    /// Returns a counter. One that was never changed stands at 0.
    pub async fn get(
        &self,
        caller: &Caller,
        session: &Session,
        id: &EntityId,
    ) -> Result<Counter, ServiceError> {
        let counter = self.read(caller, session, id).await?;
        caller.audit().begin_read("get").with_entity(id).end_read(1);
        Ok(counter)
    }

    async fn read(
        &self,
        caller: &Caller,
        session: &Session,
        id: &EntityId,
    ) -> Result<Counter, ServiceError> {
        let needs = self
            .reads
            .begin_reading(caller, session, id.partition().into())
            .await?;
        // Hundreds of requests may have waited for the same write, and the counter may be large.
        let _turn = match &caller.account {
            Some(account) => Some(Box::pin(account.handlers.acquire()).await),
            None => None,
        };
        self.run(caller, &needs, id, CounterCommand::Read).await
    }

    /// Waits until a counter stands at `expected` or higher, at most for `wait`, and returns it.
    ///
    /// A request that two nodes have accepted counts once. The wait is not in the audit log,
    /// because it follows a [`Self::get`], which orders it after the session.
    pub async fn wait_for(
        &self,
        caller: &Caller,
        id: &EntityId,
        expected: i128,
        wait: Duration,
    ) -> Result<Counter, ServiceError> {
        let deadline = Instant::now() + wait;
        let Some(permit) = self.waiting.try_acquire(&caller.principal, caller.source()) else {
            let detail = "too many requests wait for counters of this node; try again";
            let error = ServiceError::Overloaded(detail.to_owned());
            return Err(caller.limits().refuse_share(LimitKind::Waits, error));
        };
        let watch = || self.reads.replicas.current().watch(id.partition());
        let mut changes = watch();
        let mut can_wait = !wait.is_zero();
        loop {
            let mut counter = self.read(caller, &Session::default(), id).await?;
            if counter.value >= expected {
                let needs = RequiredWrites::default();
                counter = self
                    .run(caller, &needs, id, CounterCommand::ReadCorrected)
                    .await?;
            }
            check_shares(self.reads.replicas.current(), caller).await?;
            if counter.value >= expected {
                return Ok(counter);
            }
            if !can_wait {
                let value = counter.value;
                return Err(ServiceError::NotReached { value, expected });
            }
            let waiting = timeout_at(deadline, async {
                permit.pause().await;
                if changes.next().await.is_none() {
                    changes = watch();
                }
            });
            can_wait =
                self.local.unless_closing(waiting).await?.is_ok() && Instant::now() < deadline;
        }
    }

    async fn run(
        &self,
        caller: &Caller,
        needs: &RequiredWrites,
        id: &EntityId,
        command: CounterCommand,
    ) -> Result<Counter, ServiceError> {
        // A refused client must not learn which partitions are reachable.
        caller.rights().check(id)?;
        let mut reads = ReadQueue::from([Ok(Write::new(id.clone(), command))]);
        let replicas = self.reads.replicas.current();
        let (mut replies, _) = replicas
            .run_reads(caller, needs, &mut reads, usize::MAX)
            .await?;
        match replies.pop().transpose()? {
            Some(Reply::Counter(counter)) => Ok(counter),
            _ => Err(ServiceError::internal("the replica has sent no counter")),
        }
    }
}
