//! Sends the calls of the service.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use grapevine_cluster::calls::MAX_CLOCK_AHEAD_MS;
use grapevine_crdt::raw::Timestamp;
use grapevine_model::PartitionSet;
use tokio::time::Instant;
use uuid::Uuid;

use super::request::{Request, ServiceCall, UnknownVector};
use crate::{
    CallError, Handler, LocalNode, ServiceError, calls::Router, cbor::Cbor, sharding::Attempts,
};

/// The time that a replica has for a call, after it has the writes that the call needs. The
/// connection to a node that is cut off ends much earlier.
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

/// Calls other nodes, and keeps the logical clocks of both sides in order.
pub struct Calls {
    pub(super) local: Arc<LocalNode>,
    pub(crate) router: Arc<Router>,
    /// After this time, a coordinator gives up a read or a write.
    pub(crate) timeout: Duration,
}

impl Calls {
    pub(crate) fn new(local: Arc<LocalNode>, router: Arc<Router>, token_wait: Duration) -> Self {
        Self {
            timeout: token_wait + CALL_TIMEOUT,
            local,
            router,
        }
    }

    /// Runs `call` on the member with this store, and waits at most `within`. If that is this node,
    /// `handler` runs it. Works without a layout too.
    pub async fn call<C: ServiceCall>(
        &self,
        handler: &impl Handler<C>,
        store: Uuid,
        call: C,
        within: Duration,
    ) -> Result<C::Response, CallError<ServiceError>> {
        if store == self.local.store.identity().store_id {
            let result = Box::pin(handler.handle(call)).await;
            return Ok(result.map_err(|error| self.error_for_caller(error))?);
        }
        Box::pin(self.call_member(store, call, within)).await
    }

    /// Like [`Self::call`], for another node only.
    pub async fn call_member<C: ServiceCall>(
        &self,
        store: Uuid,
        call: C,
        within: Duration,
    ) -> Result<C::Response, CallError<ServiceError>> {
        let known = if self.router.is_sharded() {
            self.router.known.state().0
        } else {
            self.local.store.snapshot().state().clone()
        };
        let (mut request, long_vectors) = Request::new(call, self.local.store.clock(), &known);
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
        handler: &impl Handler<C>,
        partitions: PartitionSet,
        for_partitions: impl Fn(PartitionSet) -> C,
    ) -> Result<Vec<C::Response>, ServiceError> {
        if !self.router.is_sharded() {
            return Ok(vec![handler.handle(for_partitions(partitions)).await?]);
        }
        self.call_replicas(handler, partitions, for_partitions)
            .await
    }

    /// Like [`Self::call_for_partitions`], in a cluster with a layout.
    pub(crate) async fn call_replicas<C: ServiceCall>(
        &self,
        handler: &impl Handler<C>,
        mut left: PartitionSet,
        for_partitions: impl Fn(PartitionSet) -> C,
    ) -> Result<Vec<C::Response>, ServiceError> {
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
                let call = self.call(handler, store, for_partitions(partitions), self.timeout);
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

    /// Returns the error of a handler as its caller should see it.
    pub(super) fn error_for_caller(&self, error: ServiceError) -> ServiceError {
        match error {
            // The stop has ended a wait before the call could write. Another replica can run it.
            ServiceError::Unavailable(detail) if self.local.closing.is_cancelled() => {
                ServiceError::NotReplica(detail)
            }
            error => error,
        }
    }

    /// Moves the clock of this node forward to that of another node, so that later writes here get
    /// later times.
    pub(super) fn observe_time(&self, time: Timestamp) -> Result<(), ServiceError> {
        if time.unix_ms().saturating_sub(self.local.now_ms()) > MAX_CLOCK_AHEAD_MS {
            let detail = "the clocks of two nodes differ too much; set them right";
            return Err(ServiceError::ClockOff(detail.to_owned()));
        }
        self.local.store.observe(time);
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
