//! Sends the calls of the service.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use grapevine_cluster::calls::MAX_CLOCK_AHEAD_MS;
use grapevine_crdt::raw::Timestamp;
use grapevine_model::PartitionSet;
use tokio::time::Instant;
use uuid::Uuid;

use super::request::{Request, ServiceCall, UnknownVector};
use crate::{CallError, Handler, Service, ServiceError, cbor::Cbor, sharding::Attempts};

/// The time that a replica has for a call, after it has the writes that the call needs. The
/// connection to a node that is cut off ends much earlier.
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

impl Service {
    /// Runs `call` on the member with this store, which may be this node. Waits at most `within`
    /// for another node. Works without a layout too.
    pub async fn call<C: ServiceCall>(
        &self,
        store: Uuid,
        call: C,
        within: Duration,
    ) -> Result<C::Response, CallError<ServiceError>>
    where
        Self: Handler<C>,
    {
        if store == self.store.identity().store_id {
            let result = Box::pin(self.handle(call)).await;
            return Ok(result.map_err(|error| self.error_for_caller(error))?);
        }
        Box::pin(self.call_member(store, call, within)).await
    }

    /// Like [`Self::call`], for another node only. Its handler need not be the service.
    pub async fn call_member<C: ServiceCall>(
        &self,
        store: Uuid,
        call: C,
        within: Duration,
    ) -> Result<C::Response, CallError<ServiceError>> {
        let known = if self.is_sharded() {
            self.router.known.state().0
        } else {
            self.store.snapshot().state().clone()
        };
        let (mut request, long_vectors) = Request::new(call, self.store.clock(), &known);
        drop(known);
        let mut response = self.router.send(store, &request, within).await;
        if matches!(response, Err(CallError::Failed(UnknownVector))) {
            request.restore(long_vectors);
            response = self.router.send(store, &request, within).await;
        }
        let (clock, result) = response.map_err(|error| self.router.describe(store, error))?;
        // The call has run, so its result counts also if the clock of the replica is wrong.
        let _too_far_ahead = self.observe_time(clock);
        result.map_err(|Cbor(error)| error.into())
    }

    /// Runs the call that `for_partitions` returns once for each of `partitions`: here, or with a
    /// layout on some replicas. Returns all responses.
    pub async fn call_for_partitions<C: ServiceCall>(
        &self,
        partitions: PartitionSet,
        for_partitions: impl Fn(PartitionSet) -> C,
    ) -> Result<Vec<C::Response>, ServiceError>
    where
        Self: Handler<C>,
    {
        if !self.is_sharded() {
            return Ok(vec![self.handle(for_partitions(partitions)).await?]);
        }
        self.call_replicas(partitions, for_partitions).await
    }

    /// Like [`Self::call_for_partitions`], in a cluster with a layout.
    pub(crate) async fn call_replicas<C: ServiceCall>(
        &self,
        mut left: PartitionSet,
        for_partitions: impl Fn(PartitionSet) -> C,
    ) -> Result<Vec<C::Response>, ServiceError>
    where
        Self: Handler<C>,
    {
        let mut attempts = Attempts::new(&self.router);
        let mut responses = Vec::new();
        while !left.is_empty() {
            let (routes, unreachable) = attempts.plan(left).await;
            if let Some(partition) = unreachable.iter().next() {
                return Err(attempts.into_error(partition));
            }
            let began = Instant::now();
            let mut calls = Vec::new();
            for (store, partitions) in routes {
                let call = self.call(store, for_partitions(partitions), self.call_timeout());
                calls.push(async move { (store, partitions, call.await, began.elapsed()) });
            }
            for (store, partitions, result, duration) in join_all(calls).await {
                match result {
                    Ok(response) => {
                        responses.push(response);
                        left = left.difference(partitions);
                    }
                    // Another replica may have intact data, or an index that is ready.
                    Err(CallError::Failed(
                        error @ (ServiceError::Damaged(_) | ServiceError::Overloaded(_)),
                    )) => {
                        attempts.refused_with(store, partitions, error);
                    }
                    Err(CallError::Failed(error)) => return Err(error),
                    Err(CallError::NotRun(_) | CallError::NoResponse(_)) => {
                        attempts.failed(store, partitions, duration);
                    }
                }
            }
        }
        Ok(responses)
    }

    /// Returns the time after which a coordinator gives up a read or a write.
    pub(crate) fn call_timeout(&self) -> Duration {
        self.settings.token_wait + CALL_TIMEOUT
    }

    /// Returns the error of a handler as its caller should see it.
    pub(super) fn error_for_caller(&self, error: ServiceError) -> ServiceError {
        match error {
            // The stop has ended a wait before the call could write. Another replica can run it.
            ServiceError::Unavailable(detail) if self.closing.is_cancelled() => {
                ServiceError::NotReplica(detail)
            }
            error => error,
        }
    }

    /// Returns the service for work that outlives a request; `None` unless the node serves calls.
    pub(crate) fn shared(&self) -> Option<Arc<Self>> {
        self.this.get()?.upgrade()
    }

    /// Moves the clock of this node forward to that of another node, so that later writes here get
    /// later times.
    pub(super) fn observe_time(&self, time: Timestamp) -> Result<(), ServiceError> {
        if time.unix_ms().saturating_sub(self.now_ms()) > MAX_CLOCK_AHEAD_MS {
            let detail = "the clocks of two nodes differ too much; set them right";
            return Err(ServiceError::ClockOff(detail.to_owned()));
        }
        self.store.observe(time);
        Ok(())
    }
}

impl From<CallError<Self>> for ServiceError {
    fn from(error: CallError<Self>) -> Self {
        match error {
            CallError::NotRun(detail) => Self::NoReplica(detail),
            CallError::NoResponse(detail) => Self::Timeout(detail),
            CallError::Failed(error) => error,
        }
    }
}

impl From<ServiceError> for CallError<ServiceError> {
    fn from(error: ServiceError) -> Self {
        match error {
            ServiceError::NotReplica(detail) => Self::NotRun(detail),
            error => Self::Failed(error),
        }
    }
}
